package grpcfence

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/inflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// guardedStream rechecks the fencing token before delivering each message to the handler, and ends
// the stream if its handler delays a newer call.
type guardedStream struct {
	grpc.ServerStream
	ctx    context.Context // the handler's context
	server *server
	method string
	fence  distlock.Fence

	// mu orders enter and leave, because a handler may leave a goroutine behind in RecvMsg.
	mu      sync.Mutex
	hasLeft bool
	request inflight.Request

	key       string // only RecvMsg uses key, keyKnown and delivered, never concurrently
	keyKnown  bool
	delivered bool // the handler has received a message

	refused     atomic.Pointer[error]
	isReceiving atomic.Bool

	isEnding bool // only Disconnect uses it, never concurrently
	ending   sync.WaitGroup
}

// Context implements grpc.ServerStream.
func (s *guardedStream) Context() context.Context { return s.ctx }

// enter determines the key from req, which may be nil, and blocks until the handler may use it.
func (s *guardedStream) enter(req any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasLeft {
		return status.FromContextError(s.ctx.Err()).Err()
	}
	s.key, s.keyKnown = s.server.key(s.ctx, s.method, req), true
	return s.server.enter(s.ctx, &s.request, s.key, s.fence)
}

func (s *guardedStream) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasLeft = true
	s.request.Leave()
	s.ending.Wait()
}

// RecvMsg implements grpc.ServerStream.
func (s *guardedStream) RecvMsg(m any) error {
	if refused := s.refused.Load(); refused != nil {
		return *refused
	}
	end := s.receive(m)
	var err error
	switch {
	case end == nil && !s.keyKnown:
		err = s.enter(m)
	case s.keyKnown && (end == nil || errors.Is(end, io.EOF)):
		err = statusOf(s.ctx, s.server.guard.Admit(s.ctx, s.key, s.fence))
	case s.request.Overtaken() == nil:
		return end
	}
	// A newer token is also the cause if the stream has ended or the check was cancelled.
	if overtaken := s.request.Overtaken(); overtaken != nil {
		err = refusal(stale, overtaken.Error())
	}
	if err != nil {
		return s.refuse(err)
	}
	s.delivered = true
	return end
}

// receive waits for the next message, unless a newer token has cancelled the handler.
func (s *guardedStream) receive(m any) error {
	// Set the flag first, so that either StopReceiving sees it or we see the cancellation.
	s.isReceiving.Store(true)
	defer s.isReceiving.Store(false)
	if err := s.request.Overtaken(); err != nil {
		return err
	}
	return s.ServerStream.RecvMsg(m)
}

// refuse makes err the result of the stream and of every later RecvMsg.
func (s *guardedStream) refuse(err error) error {
	if s.delivered && status.Code(err) == unchecked.code {
		err = errInterrupted
	}
	s.refused.Store(&err)
	return err
}

// StopReceiving implements inflight.Connection.
func (s *guardedStream) StopReceiving() {
	if s.isReceiving.Load() {
		s.Disconnect()
	}
}

// Disconnect implements inflight.Connection. RecvMsg and SendMsg ignore the handler's context, and
// only return early once the stream has its status. gRPC's transport has a method for that, but
// doesn't promise it. Without it, newer calls are rejected until the handler returns, which is
// safe.
//
// The alternatives are worse. Calling RecvMsg and SendMsg on another goroutine would let them use a
// message that the handler has taken back. Running the handler on one would hide its panics from
// the application's recovery interceptor.
func (s *guardedStream) Disconnect() {
	transport, ok := grpc.ServerTransportStreamFromContext(s.ctx).(interface{ WriteStatus(*status.Status) error })
	if !ok || s.isEnding {
		return
	}
	s.isEnding = true
	s.ending.Go(func() { // under grpc.Server.ServeHTTP, this can block on a paused client
		_ = transport.WriteStatus(status.Convert(refusal(stale, s.request.Overtaken().Error())))
	})
}
