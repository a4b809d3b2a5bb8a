package grpcfence

import (
	"context"
	"errors"
	"strings"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/inflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Key returns the lock key for a call. It must derive the key from the resource being accessed
// rather than trust other client input. An empty key is rejected.
//
// method is the full method name, such as "/shop.Stock/Deduct". req is the request message, which
// must not be modified, or nil for client-streaming and bidirectional calls.
type Key func(ctx context.Context, method string, req any) string

// RequireFence returns server interceptors that accept a call only if g admits its fencing token.
// Within this process, they first cancel the key's handlers with older tokens, and wait until those
// have returned. A write to a store outside this process can still land after its handler has
// returned, so that store needs its own check of the token from FenceOf.
//
// When a call is checked depends on its kind:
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
//   - Unavailable: g failed, or an older handler still runs after 10 seconds. The client may retry.
//     Once a stream has delivered a message to the handler, the code is Internal instead, because a
//     retry would redeliver it.
//
// A cancelled handler's context has a cause that matches distlock.ErrStaleFence. Its client gets
// Aborted if the handler fails because of that or streams its response, so the work may be partly
// done. A stream is ended immediately if its handler is receiving, and otherwise after a second.
//
// Calls with the same token run concurrently. Interceptors and distlock.RequireFence handlers wait
// for each other if they share a guard from distlock.NewGuard or distlock.StoredGuard. With your
// own Guard, only the two interceptors that one call returns do.
//
// RequireFence panics if g or key is nil.
func RequireFence(g distlock.Guard, key Key, opts ...Option) (grpc.UnaryServerInterceptor, grpc.StreamServerInterceptor) {
	if g == nil || key == nil {
		panic("grpcfence: RequireFence needs a guard and a key") // fail at startup, not on a call
	}
	s := &server{guard: g, tracker: inflight.TrackerOf(g), key: key, free: make(map[string]bool)}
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

// server is the state that both interceptors share.
type server struct {
	guard   distlock.Guard
	tracker *inflight.Tracker
	key     Key
	free    map[string]bool // methods and services that don't require a token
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
	key := s.key(ctx, info.FullMethod, req)
	var request inflight.Request
	ctx = request.Init(ctx, unaryConnection{})
	defer request.Leave()
	if err := s.enter(ctx, &request, key, fence); err != nil {
		return nil, err
	}
	reply, err := handle(ctx, req)
	return reply, explainCancellation(&request, err)
}

// unaryConnection has nothing to interrupt, because a unary handler never waits for its client.
type unaryConnection struct{}

func (unaryConnection) StopReceiving() {}
func (unaryConnection) Disconnect()    {}

func (s *server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if s.isFree(info.FullMethod) {
		return handle(srv, ss)
	}
	fence, err := require(ss.Context())
	if err != nil {
		return err
	}
	guarded := &guardedStream{ServerStream: ss, server: s, method: info.FullMethod, fence: fence}
	guarded.ctx = guarded.request.Init(ss.Context(), guarded)
	defer guarded.leave()
	if info.IsClientStream {
		if err := guarded.enter(nil); err != nil {
			return err
		}
	}
	err = handle(srv, guarded)
	if refused := guarded.refused.Load(); refused != nil { // overrides the handler's result
		return *refused
	}
	// A cancelled handler may return nil, which would tell the client that it has all messages.
	if overtaken := guarded.request.Overtaken(); overtaken != nil && info.IsServerStream {
		return refusal(stale, overtaken.Error())
	}
	return explainCancellation(&guarded.request, err)
}

// enter blocks until the request's handler may run, or returns the status error that rejects it.
func (s *server) enter(ctx context.Context, request *inflight.Request, key string, fence distlock.Fence) error {
	admit := func() error { return s.guard.Admit(ctx, key, fence) }
	return statusOf(ctx, request.Enter(s.tracker, key, uint64(fence), admit))
}

// explainCancellation replaces a handler's error with the rejection of its token, if the handler
// failed because a newer token cancelled it.
func explainCancellation(request *inflight.Request, err error) error {
	overtaken := request.Overtaken()
	if overtaken == nil {
		return err
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, overtaken) || status.Code(err) == codes.Canceled {
		return refusal(stale, overtaken.Error())
	}
	return err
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
// Unlike RequireFence, it neither cancels older handlers nor waits for them.
func Admit(ctx context.Context, g distlock.Guard, key string) error {
	fence, err := require(ctx)
	if err != nil {
		return err
	}
	return statusOf(ctx, g.Admit(ctx, key, fence))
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

// statusOf converts the result of checking a token to a status error, or nil.
func statusOf(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, distlock.ErrStaleFence):
		return refusal(stale, err.Error())
	case errors.Is(err, distlock.ErrInvalid), errors.Is(err, distlock.ErrLimit):
		return refusal(malformed, err.Error())
	case errors.Is(err, inflight.ErrStillRunning):
		return errStillRunning
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	default:
		return errUnchecked // the cause may contain internal details
	}
}
