package witness

import (
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
)

func TestALeaseCoversOnlyItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Lease{Clock: base.MonotonicClock()}
		r := record.Record{Cluster: wire.UUID{1}, Ceiling: 100, Timeout: 20 * time.Second, SessionTTL: 10 * time.Second}
		time.Sleep(time.Second) // the swap takes this long
		l.Extend(0, r.Lease(record.Timeouts{Timeout: r.Timeout, SessionTTL: r.SessionTTL}))
		if l.Covers(wire.UUID{2}, 0, 0) || l.Covers(r.Cluster, r.Ceiling+1, 0) || l.Covers(r.Cluster, 0, r.SessionTTL+1) {
			t.Error("the lease covers more than its record")
		}
		time.Sleep(15*time.Second - 1)
		if !l.Covers(r.Cluster, r.Ceiling, r.SessionTTL) || l.Left(r.Cluster) != 1 {
			t.Errorf("the lease has %v left, want 1ns", l.Left(r.Cluster))
		}
		if time.Sleep(time.Nanosecond); l.Covers(r.Cluster, 0, 0) {
			t.Error("the lease lasts longer than 0.8 of the timeout")
		}
	})
}

func TestLeasesArriveInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Lease{Clock: base.MonotonicClock()}
		own := wire.UUID{1}
		newer := record.Lease{Cluster: own, Length: time.Minute, Ceiling: 9, SessionTTL: time.Second}
		time.Sleep(time.Second)
		l.Extend(time.Second, newer)
		l.Extend(0, record.Lease{Cluster: wire.UUID{2}, Length: time.Hour})
		l.Extend(0, record.Lease{Cluster: own, Length: time.Minute, Ceiling: 5, SessionTTL: time.Second})
		if got := l.Remaining(own); got != newer {
			t.Errorf("after two late answers the lease is %+v, want %+v", got, newer)
		}
		l.Close()
		l.Extend(time.Second, newer)
		if l.Covers(own, 0, 0) {
			t.Error("a closed lease has come back")
		}
	})
}

// The record's SessionTTL falls when the leases with the longer one have ended.
func TestALongerSessionTTLEndsWithItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Lease{Clock: base.MonotonicClock()}
		own := wire.UUID{1}
		l.Extend(0, record.Lease{Cluster: own, Length: time.Second, SessionTTL: time.Minute})
		l.Extend(1, record.Lease{Cluster: own, Length: time.Hour, SessionTTL: time.Second})
		time.Sleep(time.Second)
		if l.Covers(own, 0, time.Minute) || !l.Covers(own, 0, time.Second) {
			t.Errorf("the lease is %+v", l.Remaining(own))
		}
	})
}

// cancelledCommit is a Store that reports a swap as a success when its context ends, as PostgreSQL
// does if the commit waits for a replica.
type cancelledCommit struct{ Store }

func (cancelledCommit) Swap(ctx context.Context, _, _ string, _ []byte) (string, bool, error) {
	<-ctx.Done()
	return "next", true, nil
}

func TestAnAnswerAfterTheEndOfItsContextIsNoAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replies := make(chan Reply)
		(&Client{Store: cancelledCommit{}}).Swap(t.Context(), time.Second, "", record.Record{}, func(r Reply) { replies <- r })
		if r := <-replies; r.Err == nil || r.Version != "" {
			t.Errorf("the reply is %+v", r)
		}
	})
}

// deaf is a Store whose Load ignores its context.
type deaf struct {
	Store
	release chan struct{}
}

func (d deaf) Load(context.Context, string) ([]byte, string, error) {
	<-d.release
	return nil, "", nil
}

func TestHangingCallsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deaf{release: make(chan struct{})}
		c := &Client{Store: d}
		replies := make(chan Reply, 2*maxHanging)
		load := func() { c.Load(t.Context(), time.Second, func(r Reply) { replies <- r }) }
		for range 2 * maxHanging {
			load()
		}
		hanging := c.calls.earlier(&call{number: math.MaxUint64})
		if err := (<-replies).Err; hanging != maxHanging || err == nil || !strings.Contains(err.Error(), "calls are still running") {
			t.Errorf("%d calls run, and the last error is %v", hanging, err)
		}
		close(d.release)
		synctest.Wait()
		for len(replies) > 0 {
			<-replies
		}
		load()
		if err := (<-replies).Err; err != nil {
			t.Errorf("after the calls have returned: %v", err)
		}
	})
}

// A Witness stops waiting for a call when its context ends, but the call still holds a connection.
func TestACallStaysListedUntilItHasReturnedAndItsContextHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var l callList
		hangs, returns := &call{ctx: ctx, pending: true}, &call{ctx: ctx, pending: true}
		check := func(when string, wantRunning, wantExpired, wantListed int) {
			t.Helper()
			running, expired := l.collectPending()
			if len(running) != wantRunning || expired != wantExpired || len(l.calls) != wantListed {
				t.Errorf("%s: %d calls run, %d have expired, and %d are listed", when, len(running), expired, len(l.calls))
			}
		}
		l.enter(hangs)
		l.enter(returns)
		l.leave(returns)
		check("before the deadline", 2, 0, 2)
		<-ctx.Done()
		check("at the deadline", 0, 2, 1)
		check("later", 0, 0, 1)
		l.leave(hangs)
		check("after the last return", 0, 0, 0)
	})
}
