package witness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// Store mirrors the public distlock.Witness interface.
type Store interface {
	Load(ctx context.Context, group string) (record []byte, version string, err error)
	Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error)
}

// Client wraps a Store, which is user code, and turns its hangs and panics into errors. It is safe
// for concurrent use.
type Client struct {
	Store   Store
	Group   string
	Spawner *base.Spawner
	Logger  *slog.Logger // may be nil

	calls     callList
	clock     atomic.Pointer[storeClock] // nil until the Store has reported its time
	restricts chan struct{}              // signalled if the Store only allows listed names; may be nil
	pacer     pacer                      // enabled for such a Store

	mu   sync.Mutex // guards risk
	risk string
}

// Reply is the result of one call.
type Reply struct {
	Record record.Record // the stored record after the call
	Data   []byte        // instead of Record, if the call has loaded a page
	// Version is "" if a Load found no record, or if a Swap found a different version.
	Version string
	Err     error // if set, a Swap may or may not have been applied
}

// Load starts reading the record. The context passed to the Store expires after the given lifetime.
// The callback receives the Reply on another goroutine, unless the Store never returns.
func (c *Client) Load(ctx context.Context, lifetime time.Duration, done func(Reply)) {
	c.load(&call{ctx: ctx, limits: record.Limits{Lifetime: lifetime}}, done)
}

func (c *Client) load(cl *call, done func(Reply)) {
	c.begin(cl, "Load", done, func(ctx context.Context) Reply {
		ctx = base.WithRestrictionReport(ctx, func() {
			c.pacer.enable()
			base.Wake(c.restricts)
		})
		data, version, err := c.Store.Load(ctx, c.Group)
		switch {
		case err != nil:
			return Reply{Err: fmt.Errorf("Load failed: %w", err)}
		case version == "" && len(data) > 0:
			return Reply{Err: errors.New("Load returned a record without a version")}
		case version == "":
			return Reply{}
		}
		r, err := record.Decode(data)
		return Reply{Record: r, Version: version, Err: err}
	})
}

// Swap starts writing r, on the condition that the stored record still has the given version. The
// context passed to the Store expires after the given lifetime. The callback receives the Reply on
// another goroutine, unless the Store never returns.
func (c *Client) Swap(ctx context.Context, lifetime time.Duration, version string, r record.Record, done func(Reply)) {
	c.swap(&call{isSwap: true, ctx: ctx, limits: record.Limits{Lifetime: lifetime}}, version, r, done)
}

func (c *Client) swap(cl *call, version string, r record.Record, done func(Reply)) {
	c.begin(cl, "Swap", done, func(ctx context.Context) Reply {
		data, err := r.Encode()
		if err != nil {
			return Reply{Err: err}
		}
		ctx = base.WithNamesakeReport(ctx, c.warnOfNamesake)
		risk := c.Risk()
		c.pacer.count(len(data))
		next, swapped, err := c.Store.Swap(base.WithRiskReport(ctx, func(text string) { risk = text }), c.Group, version, data)
		isRefused := err == nil && !swapped
		// A store can report that its settings risk losing writes, which we log as a warning. Ignore that
		// report if the swap was rejected. Otherwise every new process would log the warning, because it
		// tests its write access with a swap that is meant to be rejected.
		if !isRefused {
			c.recordRisk(risk)
		}
		switch {
		case err != nil:
			return Reply{Err: fmt.Errorf("Swap failed: %w", err)}
		case !swapped:
			return Reply{}
		case next == "" || next == version:
			return Reply{Err: errors.New("Swap did not return a new version")}
		}
		return Reply{Record: r, Version: next}
	})
}

// begin runs a Store call on its own goroutine. Close doesn't wait for that goroutine, because the
// Store may never return.
func (c *Client) begin(cl *call, name string, done func(Reply), invoke func(context.Context) Reply) {
	ok := c.calls.enter(cl)
	if !ok {
		c.Spawner.Go(func() { // exits promptly
			done(Reply{Err: errTooManyHang})
		})
		return
	}
	lifetime := cl.limits.Lifetime
	ctx, cancel := context.WithTimeout(base.WithEarlierCalls(cl.ctx, func() int { return c.calls.earlier(cl) }), lifetime)
	began := time.Now()
	ctx = base.WithTimeReport(ctx, func(shown time.Time, resolution time.Duration) {
		c.clock.Store(&storeClock{shown: shown, resolution: resolution, began: began})
	})
	c.Spawner.Go(func() { // exits when ctx is done, if the Store honors its contract
		var reply Reply
		guard(name, func() error {
			reply = invoke(ctx)
			// Invariant: a swap that returns after its context is done confers no lease. PostgreSQL reports
			// success for a commit that was cancelled while waiting for its replicas, and a failover could
			// still lose that write.
			if reply.Err == nil && ctx.Err() != nil {
				return fmt.Errorf("%s has not returned within %v", name, lifetime)
			}
			return reply.Err
		}, func(err error) {
			if err != nil {
				reply = Reply{Err: err}
			}
			cancel()
			c.calls.leave(cl)
			done(reply)
		})
	})
}
