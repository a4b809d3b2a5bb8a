package inflight

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// call is a request that counts its interruptions.
type call struct {
	Request
	stops, disconnects atomic.Int32
	entered            chan error
}

func (c *call) StopReceiving() { c.stops.Add(1) }
func (c *call) Disconnect()    { c.disconnects.Add(1) }

func admitted() error { return nil }

// begin starts a request, and returns once it runs, has failed or is blocked.
func begin(ctx context.Context, tracker *Tracker, key string, fence uint64, admit func() error) *call {
	c := &call{entered: make(chan error, 1)}
	c.Init(ctx, c)
	go func() { c.entered <- c.Enter(tracker, key, fence, admit) }()
	synctest.Wait()
	return c
}

// want checks that Enter has returned an error that matches want, without any time passing.
func (c *call) want(t *testing.T, want error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-c.entered:
		if !errors.Is(err, want) {
			t.Errorf("token %d: Enter() = %v, want %v", c.fence, err, want)
		}
	default:
		t.Fatalf("token %d: Enter() blocks, want %v", c.fence, want)
	}
}

func TestOnlyAnAdmittedNewerTokenOfTheSameKeyCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker, errRefused := new(Tracker), errors.New("refused")
		old := begin(t.Context(), tracker, "a", 5, admitted)
		begin(t.Context(), tracker, "a", 5, admitted).want(t, nil)
		begin(t.Context(), tracker, "b", 6, admitted).want(t, nil)
		begin(t.Context(), tracker, "a", 9, func() error { return errRefused }).want(t, errRefused)
		begin(t.Context(), tracker, "a", 5, admitted).want(t, nil)
		if err := errors.Join(old.ctx.Err(), old.Overtaken()); err != nil {
			t.Errorf("the handler was cancelled with %v, want it left alone", err)
		}
	})
}

func TestAWaiterIsOvertakenToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := new(Tracker)
		first := begin(t.Context(), tracker, "a", 1, admitted)
		second := begin(t.Context(), tracker, "a", 2, admitted)
		third := begin(t.Context(), tracker, "a", 3, admitted)
		second.want(t, base.ErrStaleFence)
		if len(third.entered) > 0 {
			t.Fatal("the third request didn't wait for the first")
		}
		first.Leave()
		third.want(t, nil)
	})
}

// The guard admits a token, but its reply only arrives after a newer request has come and gone.
func TestALateAdmissionIsStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker, reply := new(Tracker), make(chan error)
		old := begin(t.Context(), tracker, "a", 1, func() error { return <-reply })
		newer := begin(t.Context(), tracker, "a", 2, admitted)
		newer.want(t, nil)
		newer.Leave()
		reply <- nil
		old.want(t, base.ErrStaleFence)
	})
}

func TestInterruptionsEscalate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := new(Tracker)
		old := begin(t.Context(), tracker, "a", 1, admitted)
		check := func(stops, disconnects int32) {
			t.Helper()
			synctest.Wait()
			if s, d := old.stops.Load(), old.disconnects.Load(); s != stops || d != disconnects {
				t.Errorf("got %d stops and %d disconnects, want %d and %d", s, d, stops, disconnects)
			}
		}
		// A client with a short timeout never waits for long, so its retries must escalate.
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), patience/2)
			impatient := begin(ctx, tracker, "a", 2, admitted)
			time.Sleep(patience / 2)
			impatient.want(t, context.DeadlineExceeded)
			impatient.Leave()
			cancel()
			check(1, 0)
		}
		waiters := []*call{begin(t.Context(), tracker, "a", 2, admitted), begin(t.Context(), tracker, "a", 2, admitted)}
		check(1, 1)
		time.Sleep(maxWait)
		check(1, 11)
		for _, c := range waiters {
			c.want(t, ErrStillRunning)
		}
	})
}

// Ten thousand requests with three tokens arrive within a few seconds.
func TestACrowdNeverMixesTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := new(Tracker)
		var running [3]atomic.Int32
		var served atomic.Int32
		var requests sync.WaitGroup
		for i := range 9999 {
			requests.Go(func() {
				token := i % len(running)
				time.Sleep(time.Duration(token)*time.Second + rand.N(2*time.Second))
				c := new(call)
				c.Init(t.Context(), c)
				defer c.Leave()
				err := c.Enter(tracker, "a", uint64(token+1), admitted)
				if err != nil {
					if token == len(running)-1 || !errors.Is(err, base.ErrStaleFence) {
						t.Errorf("token %d: Enter() = %v", token+1, err)
					}
					return
				}
				served.Add(1)
				running[token].Add(1)
				defer running[token].Add(-1)
				for other := range running {
					if other != token && running[other].Load() > 0 {
						t.Errorf("the tokens %d and %d run together", token+1, other+1)
					}
				}
				time.Sleep(rand.N(time.Second / 2))
			})
		}
		requests.Wait()
		if served.Load() < 5000 || len(tracker.keys) > 0 {
			t.Errorf("served %d requests and kept %d keys, want at least 5000 and none", served.Load(), len(tracker.keys))
		}
	})
}
