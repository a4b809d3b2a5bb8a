//go:build long && linux

package containers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// These limits come from "What a failure costs" in docs/guarantees.md.
const (
	anElection = 8 * time.Second  // while a majority stays together
	aResume    = 15 * time.Second // after voters come back with their DataDir
	aTakeover  = 35 * time.Second // after most voters are lost, with a database as the witness
)

// tokens are the fencing tokens of all orders of a scenario.
type tokens struct {
	mu   sync.Mutex
	seen []uint64 // guarded by mu
}

func (t *tokens) highest() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.seen) == 0 {
		return 0
	}
	return slices.Max(t.seen)
}

// add reports whether the token is new.
func (t *tokens) add(token uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	isNew := !slices.Contains(t.seen, token)
	t.seen = append(t.seen, token)
	return isNew
}

// order buys an item. It fails the test unless the token is new, and higher than that of every
// order that was complete when this one began.
func (e *example) order(ctx context.Context, s shop) error {
	floor := e.tokens.highest()
	text, err := request(ctx, http.MethodPost, s.web+"/order")
	if err != nil {
		return err
	}
	var token uint64
	if _, err := fmt.Sscanf(text, "sold under fence %d", &token); err != nil {
		e.t.Errorf("%s answered %q, want a token", s.name, text)
		return err
	}
	if !e.tokens.add(token) || token <= floor {
		e.t.Errorf("%s sold under token %d, want a new one above %d", s.name, token, floor)
	}
	return nil
}

// figures are what customers saw from the beginning of an event until the shops sold again.
type figures struct {
	t    *testing.T
	from time.Time

	mu       sync.Mutex  // guards the fields below until measure returns
	sales    []time.Time // the earliest first
	refusals []error     // a shop that is down doesn't answer, so it doesn't count
}

// measure plays an event while customers order from some shops. Leave out those that will crash,
// because a dead holder keeps the key locked for longer than the cluster is down.
func (e *example) measure(shops []shop, event func()) *figures {
	e.t.Helper()
	f := &figures{t: e.t, from: time.Now()}
	var customers sync.WaitGroup
	defer customers.Wait()
	ctx, cancel := context.WithCancel(e.t.Context())
	defer cancel()
	customers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(poll) {
			for _, s := range shops { // concurrently, because an order to a removed container can hang
				customers.Go(func() { f.record(e.order(ctx, s)) })
			}
		}
	})

	event()
	for _, s := range shops {
		e.await(func() error { return e.order(ctx, s) })
		f.record(nil)
	}
	return f
}

func (f *figures) record(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err == nil:
		f.sales = append(f.sales, time.Now())
	case errors.As(err, new(refusal)):
		f.refusals = append(f.refusals, err)
	}
}

// wantSalesEvery checks the longest gap between sales.
func (f *figures) wantSalesEvery(limit time.Duration) {
	f.t.Helper()
	var longest time.Duration
	last := f.from
	for _, sale := range f.sales {
		longest = max(longest, sale.Sub(last))
		last = sale
	}
	f.t.Logf("%d sales in %.0f s, with a longest gap of %.1f s", len(f.sales), last.Sub(f.from).Seconds(), longest.Seconds())
	if longest > limit {
		f.t.Errorf("got no grants for %v, want at most %v", longest, limit)
	}
}

// wantSaleAfter checks the time from a moment during the event to the next sale.
func (f *figures) wantSaleAfter(moment time.Time, limit time.Duration) {
	f.t.Helper()
	took := f.sales[slices.IndexFunc(f.sales, moment.Before)].Sub(moment)
	f.t.Logf("the next sale came after %.1f s", took.Seconds())
	if took > limit {
		f.t.Errorf("got the first grant after %v, want at most %v", took, limit)
	}
}

func (f *figures) wantNoRefusals() {
	f.t.Helper()
	if len(f.refusals) > 0 {
		f.t.Errorf("got %d refused orders, want none; the first: %v", len(f.refusals), f.refusals[0])
	}
}
