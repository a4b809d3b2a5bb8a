// Package inflight keeps a server's handlers with different fencing tokens from overlapping.
//
// A guard only checks a request when it arrives. Its handler can then outlast the client, which
// times out and unlocks, and overwrite what the next holder has written. So a request with a newer
// token cancels the older handlers of its key, and starts only after they have returned.
//
// Invariant: the running handlers of a key all have the same token. Starting or finishing one
// therefore takes constant time, however many there are.
//
// Frozen: published versions of grpcfence use this package's exported names.
package inflight

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

const (
	// maxWait is how long a request waits for older handlers. Both RequireFence functions document it.
	maxWait = 10 * time.Second
	// patience is how long a cancelled handler has to return before it is overdue.
	patience = time.Second
)

// ErrStillRunning means that a request has given up on an older handler. It is safe to send to the
// client.
var ErrStillRunning = errors.New("a request with an older fence is still running for this key, although it was cancelled")

// Tracker knows the requests in flight behind one guard. It stores nothing about a key without
// requests. The zero value is ready to use.
type Tracker struct {
	mu   sync.Mutex // guards keys, and keyState.requests
	keys map[string]*keyState
}

// TrackerOf returns the Tracker that guard embeds, or a new one if it embeds none.
func TrackerOf(guard any) *Tracker {
	if g, ok := guard.(interface{ tracker() *Tracker }); ok {
		return g.tracker()
	}
	return new(Tracker)
}

func (t *Tracker) tracker() *Tracker { return t }

// retain returns key's state, which exists until the matching release.
func (t *Tracker) retain(key string) *keyState {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.keys[key]
	if k == nil {
		if t.keys == nil {
			t.keys = make(map[string]*keyState)
		}
		k = &keyState{tracker: t, key: key}
		t.keys[key] = k
	}
	k.requests++
	return k
}

func (t *Tracker) release(k *keyState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k.requests--
	if k.requests == 0 {
		delete(t.keys, k.key)
	}
}

// Connection frees a handler that is waiting for its client, which cancelling a context doesn't do.
// Its methods must not block. They are called on other requests' goroutines, one at a time, and
// never after Request.Leave has returned.
type Connection interface {
	// StopReceiving is called once, right after the handler's context is cancelled.
	StopReceiving()
	// Disconnect is called about once a second while an overdue handler delays a newer request.
	Disconnect()
}

// Request is one request's passage through a Tracker. Call Init, Enter at most once, and Leave.
type Request struct {
	ctx        context.Context
	cancel     context.CancelCauseFunc
	connection Connection
	overtaken  atomic.Pointer[base.OvertakenError]

	key   *keyState // nil before Enter
	fence uint64

	isRunning      bool // guarded by key.mu, like the links
	previous, next *Request
}

// Init returns the context for the request's handler. If a newer token cancels it, its cause
// matches base.ErrStaleFence.
func (r *Request) Init(ctx context.Context, connection Connection) context.Context {
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	r.connection = connection
	return r.ctx
}

// Enter calls admit, which must check fence with the guard. It then blocks until the older handlers
// of key have returned. If it returns nil, the handler may run until Leave.
//
// The error is that of admit or the context, or ErrStillRunning. It matches base.ErrStaleFence if a
// newer token was admitted in the meantime.
func (r *Request) Enter(t *Tracker, key string, fence uint64, admit func() error) error {
	// Retain the key first. Otherwise a newer request could come and go unnoticed while the guard's
	// reply is on its way.
	r.key = t.retain(key)
	r.fence = fence
	if err := admit(); err != nil {
		return err
	}
	changed, err := r.key.tryStart(r)
	if changed == nil {
		return err
	}
	for deadline := time.Now().Add(maxWait); changed != nil; changed, err = r.key.tryStart(r) {
		left := time.Until(deadline)
		if left <= 0 {
			return ErrStillRunning
		}
		if err := base.Sleep(r.ctx, min(left, patience), changed); err != nil {
			return err
		}
	}
	return err
}

// Overtaken returns an error matching base.ErrStaleFence if a newer token has cancelled the
// handler, and nil otherwise. It is safe for concurrent use.
func (r *Request) Overtaken() error {
	if err := r.overtaken.Load(); err != nil {
		return err
	}
	return nil
}

// Leave ends the request and cancels its context. Call it once, even if Enter has failed.
func (r *Request) Leave() {
	if k := r.key; k != nil {
		k.finish(r)
		k.tracker.release(k)
	}
	r.cancel(nil)
}
