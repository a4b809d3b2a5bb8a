package grpcfence

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// serveOld serves the test service behind g. Calls with the token 1 go to the given handlers
// instead.
func serveOld(t *testing.T, g distlock.Guard, service *stock, oldUnary grpc.UnaryHandler, oldStream grpc.StreamHandler) *grpc.ClientConn {
	isOld := func(ctx context.Context) bool {
		fence, _, _ := FenceOf(ctx)
		return fence == 1
	}
	unary, stream := RequireFence(g, keyOf)
	return serve(t, service,
		func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if isOld(ctx) {
				handle = oldUnary
			}
			return unary(ctx, req, info, handle)
		},
		func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if isOld(ss.Context()) {
				handle = oldStream
			}
			return stream(srv, ss, info, handle)
		})
}

// callOld starts a unary call with the token 1, and returns its result when it has one.
func callOld(t *testing.T, conn *grpc.ClientConn) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call(fences(t, "1"), conn, "Deduct", "all") }()
	synctest.Wait()
	return result
}

func TestAnOlderHandlerNeverWritesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := newStock()
		conn := serveOld(t, distlock.NewGuard(), service, func(_ context.Context, req any) (any, error) {
			time.Sleep(15 * time.Second)
			service.done <- "old"
			return req, nil
		}, nil)
		old, began := callOld(t, conn), time.Now()

		err := call(fences(t, "2"), conn, "Deduct", "all")
		checkError(t, "the newer call", err, codes.Unavailable, nil)
		if took := time.Since(began); took != 10*time.Second || !strings.Contains(status.Convert(err).Message(), "still running") {
			t.Errorf("got %v after %v, want the reason after 10s", err, took)
		}
		checkError(t, "its retry as a stream", ask(fences(t, "2"), conn, "all"), codes.OK, nil)
		checkError(t, "the older call, which has finished its work", <-old, codes.OK, nil)
		if got, want := service.acted(), []string{"old", "all"}; !slices.Equal(got, want) {
			t.Errorf("got the writes %q, want %q", got, want)
		}
	})
}

func TestHTTPAndGRPCShareAGuardsHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := distlock.NewGuard()
		old := callOld(t, serveOld(t, g, newStock(), func(ctx context.Context, _ any) (any, error) {
			<-ctx.Done()
			return nil, status.FromContextError(ctx.Err()).Err()
		}, nil))
		r := httptest.NewRequest(http.MethodPut, "/", nil)
		r.Header.Set(distlock.FenceHeader, "2")
		distlock.RequireFence(g, func(*http.Request) string { return "all" }, http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
		checkError(t, "the cancelled call", <-old, codes.Aborted, distlock.ErrStaleFence)
	})
}

// The older client opens a stream, sends one message, and is paused. Its handler repeats next
// until that fails, and hides the error.
func TestAPausedClientsStreamIsInterrupted(t *testing.T) {
	for name, c := range map[string]struct {
		stream int
		next   func(grpc.ServerStream) error
		delay  time.Duration
	}{
		"a slow upload":           {1, func(s grpc.ServerStream) error { return s.RecvMsg(new(text)) }, 0},
		"an idle two-way stream":  {2, func(s grpc.ServerStream) error { return s.RecvMsg(new(text)) }, 0},
		"an unread response":      {0, func(s grpc.ServerStream) error { return s.SendMsg(&text{Value: strings.Repeat("x", 1<<16)}) }, time.Second},
		"a watch without updates": {0, func(s grpc.ServerStream) error { <-s.Context().Done(); return s.Context().Err() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := serveOld(t, distlock.NewGuard(), newStock(), nil, func(_ any, s grpc.ServerStream) error {
					for err := s.RecvMsg(new(text)); err == nil; {
						err = c.next(s)
					}
					return nil
				})
				kind := &desc.Streams[c.stream]
				old, err := conn.NewStream(fences(t, "1"), kind, "/shop.Stock/"+kind.StreamName)
				if err = errors.Join(err, old.SendMsg(&text{Value: "all"})); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()

				began := time.Now()
				checkError(t, "the newer call", call(fences(t, "2"), conn, "Deduct", "all"), codes.OK, nil)
				if took := time.Since(began); took != c.delay {
					t.Errorf("the newer call took %v, want %v", took, c.delay)
				}
				for err == nil {
					err = old.RecvMsg(new(text))
				}
				checkError(t, "the older stream", err, codes.Aborted, distlock.ErrStaleFence)
			})
		})
	}
}

// The handler has all messages and is committing them when the newer call arrives.
func TestAFinishedUploadKeepsItsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := serveOld(t, distlock.NewGuard(), newStock(), nil, func(_ any, s grpc.ServerStream) error {
			for s.RecvMsg(new(text)) == nil {
			}
			time.Sleep(time.Second / 2)
			return s.SendMsg(new(text))
		})
		old, err := conn.NewStream(fences(t, "1"), &desc.Streams[1], "/shop.Stock/Load")
		if err = errors.Join(err, old.CloseSend()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		checkError(t, "the newer call", call(fences(t, "2"), conn, "Deduct", "all"), codes.OK, nil)
		checkError(t, "the older stream", old.RecvMsg(new(text)), codes.OK, nil)
	})
}
