package grpcfence

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/godistlock/distlock"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// A holder makes calls of all four kinds and is paused before a random step. A newer holder must
// succeed during the pause, and the old holder's next step must not reach the handler.
func TestPausedHolderIsRejected(t *testing.T) {
	random := pauseRand(t)
	service := newStock()
	unary, stream := RequireFence(distlock.NewGuard(), keyOf)
	conn := serve(t, service, unary, stream)
	for round := range 1000 {
		old := &holder{ctx: fences(t, strconv.Itoa(2*round+1)), conn: conn, service: service}
		steps := old.steps(random)
		pause := random.IntN(len(steps))
		for _, step := range steps[:pause] {
			checkError(t, "before the pause", step(), codes.OK, nil)
		}
		newer := fences(t, strconv.Itoa(2*round+2))
		checkError(t, "the newer holder's read", call(newer, conn, "Read", "all"), codes.OK, nil)
		service.acted()
		checkError(t, "after the pause", steps[pause](), codes.Aborted, distlock.ErrStaleFence)
		checkError(t, "the newer holder's write", call(newer, conn, "Deduct", "all"), codes.OK, nil)
		if acted := service.acted(); len(acted) != 1 || t.Failed() {
			t.Fatalf("round %d, paused before step %d: the handlers wrote %q", round, pause, acted)
		}
	}
}

// holder is a client whose steps return when the server has handled or rejected them.
type holder struct {
	ctx     context.Context
	conn    *grpc.ClientConn
	service *stock
	stream  grpc.ClientStream
	ended   chan error // receives the status of stream
}

// steps returns a unary read, the steps of a random kind of stream, and a unary write.
func (h *holder) steps(random *rand.Rand) []func() error {
	kind := &desc.Streams[random.IntN(len(desc.Streams))]
	steps := []func() error{func() error { return call(h.ctx, h.conn, "Read", "all") }}
	if kind.ClientStreams {
		steps = append(steps, func() error { return h.open(kind) })
		steps = append(steps, slices.Repeat([]func() error{h.send}, random.IntN(4))...)
		steps = append(steps, func() error { h.stream.CloseSend(); return <-h.ended })
	} else {
		steps = append(steps, func() error { return ask(h.ctx, h.conn, "all") })
	}
	return append(steps, func() error { return call(h.ctx, h.conn, "Deduct", "all") })
}

// open opens a stream and sends the first message.
func (h *holder) open(kind *grpc.StreamDesc) (err error) {
	for len(h.service.open) > 0 {
		<-h.service.open
	}
	if h.stream, err = h.conn.NewStream(h.ctx, kind, "/shop.Stock/"+kind.StreamName); err != nil {
		return err
	}
	h.ended = make(chan error, 1)
	go func() { // ends with the stream; the step that ends the stream waits for h.ended
		var err error
		for err == nil {
			err = h.stream.RecvMsg(new(text))
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		h.ended <- err
	}()
	return h.send()
}

func (h *holder) send() error {
	h.service.acted()
	h.stream.SendMsg(wrapperspb.String("all")) // RecvMsg reports the error
	select {
	case <-h.service.done:
		return nil
	case err := <-h.ended:
		return err
	}
}

// pauseRand returns the source of the random pauses. DISTLOCK_SEED chooses others.
func pauseRand(t *testing.T) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("DISTLOCK_SEED"), 10, 64)
	if err != nil {
		seed = 1
	}
	t.Logf("DISTLOCK_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}
