package witnessio

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// Store is distlock.Witness.
type Store interface {
	Load(ctx context.Context, group string) (record []byte, version string, err error)
	Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error)
}

// Client calls a Store, which is the user's code. A Store that hangs or panics only causes an
// error. Client is safe for concurrent use.
type Client struct {
	Store   Store
	Group   string
	Spawner *base.Spawner
	Logger  *slog.Logger // may be nil

	calls callList

	mu   sync.Mutex // guards risk
	risk string
}

// Reply is the end of one call.
type Reply struct {
	Record witness.Record // as the Store has it after the call
	// Version is "" if a Load has found no record, or if a Swap has found another version.
	Version string
	Err     error // the outcome of a Swap is unknown then
}

// Load begins to read the record. The Store's context ends after lifetime. done gets the Reply on
// another goroutine, unless the Store never returns.
func (c *Client) Load(ctx context.Context, lifetime time.Duration, done func(Reply)) {
	c.load(&call{ctx: ctx, limits: witness.Limits{Lifetime: lifetime}}, done)
}

func (c *Client) load(cl *call, done func(Reply)) {
	c.begin(cl, "Load", done, func(ctx context.Context) Reply {
		data, version, err := c.Store.Load(ctx, c.Group)
		switch {
		case err != nil:
			return Reply{Err: fmt.Errorf("its Load has failed: %w", err)}
		case version == "" && len(data) > 0:
			return Reply{Err: errors.New("its Load returns a record without a version")}
		case version == "":
			return Reply{}
		}
		r, err := witness.Decode(data)
		return Reply{Record: r, Version: version, Err: err}
	})
}

// Swap begins to store r if the stored version is still version. It is like Load otherwise.
func (c *Client) Swap(ctx context.Context, lifetime time.Duration, version string, r witness.Record, done func(Reply)) {
	c.swap(&call{isSwap: true, ctx: ctx, limits: witness.Limits{Lifetime: lifetime}}, version, r, done)
}

func (c *Client) swap(cl *call, version string, r witness.Record, done func(Reply)) {
	c.begin(cl, "Swap", done, func(ctx context.Context) Reply {
		data, err := r.Encode()
		if err != nil {
			return Reply{Err: err}
		}
		risk := c.Risk()
		next, swapped, err := c.Store.Swap(base.WithRiskReport(ctx, func(text string) { risk = text }), c.Group, version, data)
		isRefused := err == nil && !swapped
		if !isRefused { // or each new process would warn
			c.noteRisk(risk)
		}
		switch {
		case err != nil:
			return Reply{Err: fmt.Errorf("its Swap has failed: %w", err)}
		case !swapped:
			return Reply{}
		case next == "" || next == version:
			return Reply{Err: errors.New("its Swap returns no new version")}
		}
		return Reply{Record: r, Version: next}
	})
}

// begin runs invoke on a goroutine of its own. Close does not wait for it, because it may never
// return.
func (c *Client) begin(cl *call, name string, done func(Reply), invoke func(context.Context) Reply) {
	ok := c.calls.enter(cl)
	if !ok {
		c.Spawner.Go(func() { // ends at once
			done(Reply{Err: errTooManyHang})
		})
		return
	}
	lifetime := cl.limits.Lifetime
	ctx, cancel := context.WithTimeout(base.WithEarlierCalls(cl.ctx, func() int { return c.calls.earlier(cl) }), lifetime)
	c.Spawner.Go(func() { // ends with ctx, if the Store keeps its contract
		var reply Reply
		guard(name, func() error {
			reply = invoke(ctx)
			// PostgreSQL answers a commit that is cancelled while it waits for the replicas as a success.
			if reply.Err == nil && ctx.Err() != nil {
				return fmt.Errorf("its %s has not returned within %v", name, lifetime)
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
