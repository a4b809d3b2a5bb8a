// Package grpcfence carries distlock's fences over gRPC. Client interceptors add the fence of the
// call's lock. Server interceptors reject the calls that a distlock.Guard does not admit.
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
// See distlock.Guard for the limits of a guard. If a write depends on a read, send the fence with
// the read too. Authenticate clients first: a client can lock out others with a large fence.
//
// Make each call with the context of Do or Lock.Context. A client detects a stale fence with
// errors.Is(grpcfence.Error(err), distlock.ErrStaleFence).
//
// A stream can outlive its lock. The server checks each received message and the end of the stream,
// but does not undo earlier messages, and does not check those that it sends. With StoredGuard,
// each check costs a call to the store. Hold no mutex or transaction during Recv, or a paused
// client blocks newer holders. To write all messages or none, receive until io.EOF, and only then
// write.
//
// If you call Admit yourself, do not return its Unavailable after a first write: a client may
// replay the stream.
//
// A handler can be paused too, between the check and its write. So pass FenceOf on to the database.
package grpcfence

import (
	"context"
	"strconv"

	"github.com/godistlock/distlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// FenceKey is the metadata key of a call's fence, a bare decimal number as in distlock.FenceHeader.
const FenceKey = "distlock-fence"

var (
	_ grpc.UnaryClientInterceptor  = UnaryClient
	_ grpc.StreamClientInterceptor = StreamClient
)

// UnaryClient adds the fence of the call's context (see distlock.FenceFrom) to its metadata. It
// adds nothing if the metadata already has a fence, or the context has none. A retry by gRPC has
// the same fence and is admitted again.
func UnaryClient(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	return invoke(withFence(ctx), method, req, reply, conn, opts...)
}

// StreamClient is UnaryClient for streams. It sends the fence once, when the stream opens. A stream
// that uses a lock's context ends with the lock.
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
	if sent, _ := metadata.FromOutgoingContext(ctx); len(sent.Get(FenceKey)) > 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, FenceKey, strconv.FormatUint(uint64(fence), 10))
}
