package grpcfence

import (
	"errors"
	"fmt"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/inflight"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Domain is the google.rpc.ErrorInfo domain attached to rejections. It distinguishes them from
// handler errors with the same status code.
const Domain = "github.com/godistlock/distlock"

// Values of ErrorInfo.Reason in a rejection.
const (
	ReasonMissing   = "FENCE_MISSING"
	ReasonMalformed = "FENCE_MALFORMED"
	ReasonStale     = "FENCE_STALE"
	ReasonUnchecked = "FENCE_UNCHECKED"
)

// ErrMissing indicates that a call lacked a required fencing token. Either it was not made with a
// lock's context, or the client interceptor is not installed.
var ErrMissing = errors.New("a fence is required")

// kind describes how one type of rejection is represented in gRPC and in Go.
type kind struct {
	code   codes.Code
	reason string
	is     error // the sentinel that Error's result matches
}

var (
	missing   = kind{codes.FailedPrecondition, ReasonMissing, ErrMissing}
	malformed = kind{codes.InvalidArgument, ReasonMalformed, distlock.ErrInvalid}
	stale     = kind{codes.Aborted, ReasonStale, distlock.ErrStaleFence}
	unchecked = kind{codes.Unavailable, ReasonUnchecked, nil}
)

var (
	errSeveral   = fmt.Errorf("%w %s: it appears more than once", distlock.ErrInvalid, FenceKey)
	errMissing   = refusal(missing, "a fence is required in "+FenceKey)
	errUnchecked = refusal(unchecked, "the fence could not be checked")

	errStillRunning = refusal(unchecked, inflight.ErrStillRunning.Error())
	errInterrupted  = refusal(kind{codes.Internal, ReasonUnchecked, nil}, "the fence could not be checked in the middle of the stream")
)

func refusal(k kind, message string) error {
	s := status.New(k.code, message)
	if with, err := s.WithDetails(&errdetails.ErrorInfo{Reason: k.reason, Domain: Domain}); err == nil {
		s = with
	}
	return s.Err()
}

// Error wraps a RequireFence rejection so that it matches distlock.ErrStaleFence, ErrMissing or
// distlock.ErrInvalid. The result still matches err and keeps its gRPC status. Any other error,
// including nil, is returned unchanged.
func Error(err error) error {
	if err == nil {
		return nil
	}
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == Domain {
			for _, k := range []kind{missing, malformed, stale} {
				if info.GetReason() == k.reason {
					return refused{err, k.is}
				}
			}
		}
	}
	return err
}

// refused wraps an error so that it also matches a sentinel.
type refused struct{ err, is error }

func (r refused) Error() string              { return r.err.Error() }
func (r refused) Unwrap() []error            { return []error{r.is, r.err} }
func (r refused) GRPCStatus() *status.Status { return status.Convert(r.err) }
