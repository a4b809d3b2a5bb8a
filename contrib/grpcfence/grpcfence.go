// Package grpcfence propagates fencing tokens over gRPC. Client interceptors attach the current
// lock's token to each call, and server interceptors check it against a distlock.Guard.
//
//	conn, err := grpc.NewClient(target, …,
//		grpc.WithUnaryInterceptor(grpcfence.UnaryClient),
//		grpc.WithStreamInterceptor(grpcfence.StreamClient))
//
//	unary, stream := grpcfence.RequireFence(distlock.NewGuard(), key)
//	server := grpc.NewServer(
//		grpc.ChainUnaryInterceptor(authenticate, unary),
//		grpc.ChainStreamInterceptor(authenticateStream, stream))
//
// See distlock.Guard for a guard's limitations. If a write depends on a read, send the token with
// both. Authenticate clients first, because one that sends a very high token locks out the others.
//
// Make every call with the context from Do or Lock.Context. Clients can detect a stale token with
// errors.Is(grpcfence.Error(err), distlock.ErrStaleFence).
//
// A stream can outlive its lock, so the server rechecks the token on every incoming message and at
// EOF. It does not roll back earlier messages or check outgoing ones. With StoredGuard, each check
// is a call to the store. Don't hold a mutex or transaction across Recv, or a paused client will
// block other keys and processes. For all-or-nothing writes, receive until io.EOF before you write.
//
// If you call Admit yourself, don't return its Unavailable error once you have written something,
// because the client may replay the stream.
//
// A newer call only waits for the older handlers in its own process, so pass the token from FenceOf
// on to the database.
package grpcfence

import (
	"context"
	"strconv"

	"github.com/godistlock/distlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// FenceKey is the metadata key for the fencing token, in plain decimal like distlock.FenceHeader.
const FenceKey = "distlock-fence"

var (
	_ grpc.UnaryClientInterceptor  = UnaryClient
	_ grpc.StreamClientInterceptor = StreamClient
)

// UnaryClient copies the fencing token from ctx (see distlock.FenceFrom) into the outgoing
// metadata. It does nothing if ctx has no token or the metadata already has one. gRPC retries carry
// the same token and are admitted again.
func UnaryClient(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	return invoke(withFence(ctx), method, req, reply, conn, opts...)
}

// StreamClient is like UnaryClient, but for streams. It sends the token once, when the stream
// opens. A stream that uses a lock's context is cancelled when the lock is released or lost.
func StreamClient(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(withFence(ctx), desc, conn, method, opts...)
}

func withFence(ctx context.Context) context.Context {
	fence, ok := distlock.FenceFrom(ctx)
	if !ok {
		return ctx
	}
	if len(metadata.ValueFromOutgoingContext(ctx, FenceKey)) > 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, FenceKey, strconv.FormatUint(uint64(fence), 10))
}
