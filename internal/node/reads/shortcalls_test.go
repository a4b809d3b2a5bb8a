package reads

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// echoLeader answers each call with its own body, a second later.
type echoLeader struct {
	answers func(body []byte) bool // whether a batch answers this call
	err     error                  // the result of a batch

	running, peak, batches atomic.Int64
}

func (l *echoLeader) send(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	defer l.running.Add(-1)
	if running := l.running.Add(1); running > l.peak.Load() {
		l.peak.Store(running)
	}
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if kind != wire.CallBatch {
		return body, nil
	}
	l.batches.Add(1)
	batch, err := wire.DecodeBatch(body)
	var replies wire.BatchReply
	for _, c := range batch {
		replies = append(replies, wire.BatchedReply{})
		if l.answers == nil || l.answers(c.Body) {
			replies[len(replies)-1] = wire.BatchedReply{IsAnswered: true, Body: c.Body}
		}
	}
	return replies.Encode(), errors.Join(err, l.err)
}

// callAll makes n concurrent calls, and returns how many got their own body back.
func (l *echoLeader) callAll(t *testing.T, n int, kind uint8, ctxOf func(i int) context.Context) int {
	var goroutines sync.WaitGroup
	spawn := func(f func()) bool { goroutines.Go(f); return true }
	s := newShortCalls(t.Context(), spawn, l.send)
	var answered atomic.Int64
	for i := range n {
		goroutines.Go(func() {
			want := fmt.Sprint(i)
			got, err := s.call(ctxOf(i), wire.BatchedCall{Kind: kind, Body: []byte(want)})
			switch {
			case err == nil && string(got) != want:
				t.Errorf("call %s got the reply %q", want, got)
			case err == nil:
				answered.Add(1)
			}
		})
		// Keep the callers in order, and free one slot at a time. Callers that get their slots together
		// split the queue in any way.
		synctest.Sleep(time.Millisecond)
	}
	goroutines.Wait()
	if peak := l.peak.Load(); peak > maxShortCalls || len(s.slots) > 0 {
		t.Errorf("%d calls ran at once and %d slots remain taken, want at most %d and 0", peak, len(s.slots), maxShortCalls)
	}
	return int(answered.Load())
}

func TestShortCalls(t *testing.T) {
	const n = 10 * maxShortCalls
	const fullBatches = (n - maxShortCalls + wire.MaxBatchCalls - 1) / wire.MaxBatchCalls
	for name, c := range map[string]struct {
		leader            *echoLeader
		kind              uint8
		answered, batches int
	}{
		"waiting calls share a slot":           {new(echoLeader), wire.CallHolders, n, fullBatches},
		"a call with a long reply stays alone": {new(echoLeader), wire.CallJobs, n, 0},
		"an unanswered call is repeated": {
			&echoLeader{answers: func(body []byte) bool { return body[len(body)-1] != '7' }}, wire.CallHolders, n, fullBatches,
		},
		"a failed batch fails its calls": {&echoLeader{err: errors.New("lost")}, wire.CallHolders, maxShortCalls, fullBatches},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				answered := c.leader.callAll(t, n, c.kind, func(int) context.Context { return t.Context() })
				if batches := int(c.leader.batches.Load()); answered != c.answered || batches != c.batches {
					t.Errorf("%d calls were answered with %d batches, want %d with %d", answered, batches, c.answered, c.batches)
				}
			})
		})
	}
}

// The first caller that has to wait gets the next slot, and starts the batch for the others.
func TestACallerCannotCancelItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = maxShortCalls + wire.MaxBatchCalls
		impatient, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		answered := new(echoLeader).callAll(t, n, wire.CallQuery, func(i int) context.Context {
			if i == maxShortCalls {
				return impatient
			}
			return t.Context()
		})
		if answered != n-1 {
			t.Errorf("%d calls were answered, want %d", answered, n-1)
		}
	})
}
