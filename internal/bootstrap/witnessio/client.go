package witnessio

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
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

	mu    sync.Mutex // guards the fields below
	begun uint64     // numbers the calls
	open  []uint64   // the calls that run, in ascending order
	risk  string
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
	c.begin(ctx, "Load", lifetime, done, func(ctx context.Context) Reply {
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
	c.begin(ctx, "Swap", lifetime, done, func(ctx context.Context) Reply {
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

// begin runs call on a goroutine of its own. Close does not wait for it, because it may never
// return.
func (c *Client) begin(ctx context.Context, name string, lifetime time.Duration, done func(Reply), call func(context.Context) Reply) {
	number, ok := c.enter()
	if !ok {
		c.Spawner.Go(func() { // ends at once
			done(Reply{Err: errTooManyHang})
		})
		return
	}
	ctx, cancel := context.WithTimeout(base.WithEarlierCalls(ctx, func() int { return c.earlier(number) }), lifetime)
	c.Spawner.Go(func() { // ends with ctx, if the Store keeps its contract
		var reply Reply
		guard(name, func() error {
			reply = call(ctx)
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
			c.leave(number)
			done(reply)
		})
	})
}

// enter numbers a call, unless too many run.
func (c *Client) enter() (number uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open) >= maxHanging {
		return 0, false
	}
	c.begun++
	c.open = append(c.open, c.begun)
	return c.begun, true
}

func (c *Client) leave(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = slices.DeleteFunc(c.open, func(n uint64) bool { return n == number })
}

// earlier counts the calls that run, and have begun before the call number.
func (c *Client) earlier(number uint64) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, _ := slices.BinarySearch(c.open, number)
	return count
}
