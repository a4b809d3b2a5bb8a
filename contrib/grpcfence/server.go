package grpcfence

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"

	"github.com/godistlock/distlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Key returns the lock key for a call. It must derive the key from the resource being accessed
// rather than trust other client input. An empty key is rejected.
//
// method is the full method name, such as "/shop.Stock/Deduct". req is the request message, which
// must not be modified, or nil for client-streaming and bidirectional calls.
type Key func(ctx context.Context, method string, req any) string

// RequireFence returns server interceptors that accept a call only if g admits its fencing token:
//
//   - Unary calls are checked before the handler runs.
//   - So are server-streaming calls, because generated code receives the request first. With a
//     handwritten grpc.ServiceDesc, the handler must call RecvMsg before doing anything else.
//   - Client-streaming and bidirectional calls can outlive their lock, so they are checked before
//     the handler runs and again before each message or io.EOF is delivered. The key must be
//     derivable from the context and method. If it is in the messages, exempt the method with
//     Except and call Admit in the handler after each message and after io.EOF.
//
// Rejections carry one of the following codes, plus a google.rpc.ErrorInfo with Domain and a
// reason. Clients can decode them with Error.
//
//   - FailedPrecondition: the token is missing. The client must acquire a lock before retrying.
//   - InvalidArgument: the token is malformed or appears more than once, or the key is invalid.
//   - Aborted: the token is stale (gRPC defines this code for "sequencer check failures"). The
//     client must reacquire the lock and restart its work.
//   - Unavailable: g failed, and the client may retry. Once a stream has delivered a message to the
//     handler, the code is Internal instead, because a retry would redeliver it.
//
// As with distlock.RequireFence, an earlier handler may still be running when a newer call is
// admitted. RequireFence panics if g or key is nil.
func RequireFence(g distlock.Guard, key Key, opts ...Option) (grpc.UnaryServerInterceptor, grpc.StreamServerInterceptor) {
	if g == nil || key == nil {
		panic("grpcfence: RequireFence needs a guard and a key") // fail at startup, not on a call
	}
	s := &server{guard: g, key: key, free: make(map[string]bool)}
	for _, o := range opts {
		o(s)
	}
	return s.unary, s.stream
}

// Option configures RequireFence.
type Option func(*server)

// Except exempts methods ("/shop.Stock/Watch") or entire services ("/grpc.health.v1.Health/") from
// the check. Every other method, even an unknown one, requires a fencing token.
func Except(methods ...string) Option {
	return func(s *server) {
		for _, m := range methods {
			s.free[m] = true
		}
	}
}

// server is the immutable state that both interceptors share.
type server struct {
	guard distlock.Guard
	key   Key
	free  map[string]bool // methods and services that don't require a token
}

func (s *server) isFree(method string) bool {
	return s.free[method] || s.free[method[:strings.LastIndexByte(method, '/')+1]]
}

func (s *server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if s.isFree(info.FullMethod) {
		return handle(ctx, req)
	}
	fence, err := require(ctx)
	if err != nil {
		return nil, err
	}
	if err := admit(ctx, s.guard, s.key(ctx, info.FullMethod, req), fence); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

func (s *server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if s.isFree(info.FullMethod) {
		return handle(srv, ss)
	}
	ctx := ss.Context()
	fence, err := require(ctx)
	if err != nil {
		return err
	}
	guarded := &guardedStream{ServerStream: ss, server: s, method: info.FullMethod, fence: fence}
	if info.IsClientStream {
		guarded.key, guarded.keyKnown = s.key(ctx, info.FullMethod, nil), true
		if err := admit(ctx, s.guard, guarded.key, fence); err != nil {
			return err
		}
	}
	err = handle(srv, guarded)
	if refused := guarded.refused.Load(); refused != nil { // overrides the handler's result
		return *refused
	}
	return err
}

// guardedStream rechecks the fencing token before delivering each message to the handler.
type guardedStream struct {
	grpc.ServerStream
	server    *server
	method    string
	fence     distlock.Fence
	key       string // only RecvMsg uses key, keyKnown and delivered, never concurrently
	keyKnown  bool
	delivered bool // the handler has received a message
	refused   atomic.Pointer[error]
}

// RecvMsg implements grpc.ServerStream.
func (s *guardedStream) RecvMsg(m any) error {
	if refused := s.refused.Load(); refused != nil {
		return *refused
	}
	end := s.ServerStream.RecvMsg(m)
	if end != nil && (!errors.Is(end, io.EOF) || !s.keyKnown) {
		return end
	}
	if !s.keyKnown {
		s.key, s.keyKnown = s.server.key(s.Context(), s.method, m), true
	}
	if err := admit(s.Context(), s.server.guard, s.key, s.fence); err != nil {
		if s.delivered && status.Code(err) == unchecked.code {
			err = errInterrupted
		}
		refused := err // a copy, so that err does not escape to the heap for admitted messages
		s.refused.Store(&refused)
		return err
	}
	s.delivered = true
	return end
}

// FenceOf returns an incoming call's fencing token and reports whether FenceKey is present. The
// error matches distlock.ErrInvalid if the token is malformed or appears more than once.
func FenceOf(ctx context.Context) (fence distlock.Fence, ok bool, err error) {
	switch values := metadata.ValueFromIncomingContext(ctx, FenceKey); len(values) {
	case 0:
		return 0, false, nil
	case 1:
		fence, err = distlock.ParseFence(values[0])
		return fence, true, err
	default:
		return 0, true, errSeveral
	}
}

// Admit returns nil if g admits the call's fencing token for key, or else a status error for the
// handler to return. Use it in handlers that access multiple keys or don't know the key up front.
func Admit(ctx context.Context, g distlock.Guard, key string) error {
	fence, err := require(ctx)
	if err != nil {
		return err
	}
	return admit(ctx, g, key, fence)
}

func require(ctx context.Context) (distlock.Fence, error) {
	fence, ok, err := FenceOf(ctx)
	switch {
	case !ok:
		return 0, errMissing
	case err != nil:
		return 0, refusal(malformed, err.Error())
	}
	return fence, nil
}

func admit(ctx context.Context, g distlock.Guard, key string, fence distlock.Fence) error {
	switch err := g.Admit(ctx, key, fence); {
	case err == nil:
		return nil
	case errors.Is(err, distlock.ErrStaleFence):
		return refusal(stale, err.Error())
	case errors.Is(err, distlock.ErrInvalid), errors.Is(err, distlock.ErrLimit):
		return refusal(malformed, err.Error())
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	default:
		return errUnchecked // the cause may contain internal details
	}
}
