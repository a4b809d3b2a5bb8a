package reads

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Reads and Cluster.Extend share the session's connection. Each call in flight costs the leader a
// goroutine and a reply of up to wire.MaxShortReply, so a process only has a few of them. More
// slots would multiply that memory by the size of the fleet. Instead, the callers that are waiting
// for a slot share the next one, as a wire.Batch with the same limit on its reply.

// maxShortCalls bounds the concurrent short calls to a remote leader. A batch counts as one.
const maxShortCalls = 32

// shortCalls sends short calls to a remote leader, in batches when there are many.
type shortCalls struct {
	ctx   context.Context // cancelled when the node stops
	spawn func(func()) bool
	send  func(ctx context.Context, kind uint8, body []byte) ([]byte, error)

	slots base.Semaphore
	// waiting is unbuffered, so the callers themselves form the queue, and one that gives up leaves
	// nothing behind. A caller that gets a slot receives from it.
	waiting chan waitingCall
}

// waitingCall is a call that is ready to join a batch.
type waitingCall struct {
	wire.BatchedCall
	result chan batchResult // cap 1
}

// batchResult is one call's share of the reply to a batch.
type batchResult struct {
	wire.BatchedReply
	err error
}

func newShortCalls(ctx context.Context, spawn func(func()) bool, send func(context.Context, uint8, []byte) ([]byte, error)) *shortCalls {
	return &shortCalls{
		ctx: ctx, spawn: spawn, send: send,
		slots: make(base.Semaphore, maxShortCalls), waiting: make(chan waitingCall),
	}
}

// call makes one attempt at c. It blocks until the reply arrives or ctx is done.
func (s *shortCalls) call(ctx context.Context, c wire.BatchedCall) ([]byte, error) {
	if !wire.CanBatch(c.Kind) {
		return s.callAlone(ctx, c)
	}
	self := waitingCall{c, make(chan batchResult, 1)}
	select {
	case s.slots <- struct{}{}:
		batch := s.gather(self)
		if len(batch) == 1 {
			defer s.slots.Release()
			return s.send(ctx, c.Kind, c.Body)
		}
		s.startBatch(batch)
	case s.waiting <- self:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case r := <-self.result:
		if r.err == nil && !r.IsAnswered {
			return s.callAlone(ctx, c)
		}
		return r.Body, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// callAlone makes c in a slot of its own.
func (s *shortCalls) callAlone(ctx context.Context, c wire.BatchedCall) ([]byte, error) {
	return base.InSlot(ctx, s.slots, func() ([]byte, error) { return s.send(ctx, c.Kind, c.Body) })
}

// gather returns first and as many of the waiting calls as may join it.
func (s *shortCalls) gather(first waitingCall) []waitingCall {
	batch := []waitingCall{first}
	for len(batch) < wire.MaxBatchCalls {
		select {
		case next := <-s.waiting:
			batch = append(batch, next)
		default:
			return batch
		}
	}
	return batch
}

// startBatch sends batch in the background, so that no caller's context can cancel it for the
// others. It then frees the caller's slot.
func (s *shortCalls) startBatch(batch []waitingCall) {
	finish := func(replies wire.BatchReply, err error) {
		s.slots.Release()
		for i, c := range batch {
			if err != nil {
				c.result <- batchResult{err: err}
			} else {
				c.result <- batchResult{BatchedReply: replies[i]}
			}
		}
	}
	// The goroutine exits when the leader replies, or the connection breaks.
	if !s.spawn(func() { finish(s.sendBatch(batch)) }) {
		finish(nil, base.ErrClosed)
	}
}

func (s *shortCalls) sendBatch(batch []waitingCall) (wire.BatchReply, error) {
	calls := make(wire.Batch, len(batch))
	for i, c := range batch {
		calls[i] = c.BatchedCall
	}
	body, err := s.send(s.ctx, wire.CallBatch, calls.Encode())
	if err != nil {
		return nil, err
	}
	replies, err := wire.DecodeBatchReply(body)
	if err == nil && len(replies) != len(calls) {
		err = fmt.Errorf("%w: %d replies to %d calls", wire.ErrMalformed, len(replies), len(calls))
	}
	return replies, err
}
