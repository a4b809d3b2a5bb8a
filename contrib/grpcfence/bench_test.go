package grpcfence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type silent struct {
	grpc.ServerStream
	ctx context.Context
}

func (s silent) Context() context.Context { return s.ctx }
func (s silent) RecvMsg(any) error        { return nil }

// An admitted call allocates metadata's copy of the token, two objects for its context, and one
// each to track the call and its key. So does a stream, whose messages allocate nothing.
func TestAllocations(t *testing.T) {
	unary, stream := RequireFence(distlock.NewGuard(), keyOf)
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(FenceKey, "7"))
	var req any = wrapperspb.String("sku-42")
	info := &grpc.UnaryServerInfo{FullMethod: "/shop.Stock/Deduct"}
	handle := func(context.Context, any) (any, error) { return nil, nil }
	if n := testing.AllocsPerRun(100, func() { _, _ = unary(ctx, req, info, handle) }); n > 5 {
		t.Errorf("a call: %.0f allocations", n)
	}
	var ss grpc.ServerStream = silent{ctx: ctx}
	for name, about := range map[string]*grpc.StreamServerInfo{
		"one request": {FullMethod: "/shop.Stock/Watch", IsServerStream: true}, "many": {FullMethod: "/shop.Stock/Both", IsServerStream: true, IsClientStream: true},
	} {
		messages := func(n int) float64 {
			return testing.AllocsPerRun(100, func() {
				_ = stream(nil, ss, about, func(_ any, ss grpc.ServerStream) error {
					for range n {
						if err := ss.RecvMsg(req); err != nil {
							t.Error(err)
						}
					}
					return nil
				})
			})
		}
		// The test's handler allocates once.
		if few, many := messages(1), messages(100); few > 6 || many > few {
			t.Errorf("a stream of %s: %.0f allocations with a message, %.0f with 100", name, few, many)
		}
	}
}

// sizes are the lengths of a small and a large message.
var sizes = map[string]int{"small": 8, "large": 1 << 20}

// compare runs a benchmark over an in-memory connection, with RequireFence and with interceptors
// that do nothing, for each size of message.
func compare(b *testing.B, run func(ctx context.Context, b *testing.B, conn *grpc.ClientConn, message *text)) {
	ctx := metadata.AppendToOutgoingContext(b.Context(), FenceKey, "1795400835142333")
	for _, size := range []string{"small", "large"} {
		for _, mode := range []string{"plain", "fenced"} {
			b.Run(size+"/"+mode, func(b *testing.B) {
				var opts []Option
				if mode == "plain" {
					opts = append(opts, Except("/shop.Stock/"))
				}
				unary, stream := RequireFence(distlock.NewGuard(), func(context.Context, string, any) string { return "sku-42" }, opts...)
				service := newStock()
				go func() { // until the cleanup closes the channel
					for range service.done {
					}
				}()
				b.Cleanup(func() { close(service.done) })
				b.ReportAllocs()
				run(ctx, b, serve(b, service, unary, stream), wrapperspb.String(strings.Repeat("x", sizes[size])))
			})
		}
	}
}

func BenchmarkCall(b *testing.B) {
	compare(b, func(ctx context.Context, b *testing.B, conn *grpc.ClientConn, message *text) {
		for b.Loop() {
			if err := call(ctx, conn, "Deduct", message.Value); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkStreamMessage(b *testing.B) {
	compare(b, func(ctx context.Context, b *testing.B, conn *grpc.ClientConn, message *text) {
		s, err := conn.NewStream(ctx, &desc.Streams[2], "/shop.Stock/Both")
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if err := errors.Join(s.SendMsg(message), s.RecvMsg(new(text))); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// The benchmarks below time the interceptors alone, without gRPC's transport.

func BenchmarkServerInterceptors(b *testing.B) {
	unary, stream := RequireFence(distlock.NewGuard(), keyOf)
	var req any = wrapperspb.String("sku-42")
	info := &grpc.UnaryServerInfo{FullMethod: "/shop.Stock/Deduct"}
	handle := func(context.Context, any) (any, error) { return nil, nil }
	withToken := func(fence string) context.Context {
		return metadata.NewIncomingContext(b.Context(), metadata.Pairs(FenceKey, fence))
	}
	current, older := withToken("7"), withToken("6")
	_, _ = unary(current, req, info, handle)
	for name, ctx := range map[string]context.Context{"admitted call": current, "stale call": older} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = unary(ctx, req, info, handle)
			}
		})
	}
	b.Run("stream message", func(b *testing.B) {
		b.ReportAllocs()
		_ = stream(nil, silent{ctx: current}, &grpc.StreamServerInfo{IsClientStream: true}, func(_ any, s grpc.ServerStream) error {
			for b.Loop() {
				_ = s.RecvMsg(req)
			}
			return nil
		})
	})
}

func BenchmarkClientInterceptor(b *testing.B) {
	lock, err := distlocktest.NewLocker(b).Lock(b.Context(), "sku-42")
	if err != nil {
		b.Fatal(err)
	}
	held := lock.Context(b.Context())
	for _, headers := range []int{0, 4, 64} {
		b.Run(fmt.Sprint(headers, " headers"), func(b *testing.B) {
			md := metadata.MD{}
			for i := range headers {
				md.Set(fmt.Sprint("x-header-", i), "value")
			}
			ctx := metadata.NewOutgoingContext(held, md)
			b.ReportAllocs()
			for b.Loop() {
				withFence(ctx)
			}
		})
	}
}
