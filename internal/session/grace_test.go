package session

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// inGracePeriod runs f in virtual time, with one member of a cluster that grants nothing yet.
func inGracePeriod(t *testing.T, f func(t *testing.T, c *cluster, m *Manager)) {
	virtualtime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		defer c.close()
		c.mu.Lock()
		c.FSM = raftfsm.New()
		c.Apply(raftfsm.InitCluster{Cluster: wire.NewUUID(), Expect: 1, Voters: 1, TTL: ttl.Milliseconds(), GracePeriod: true})
		c.mu.Unlock()
		m := c.open().member("a", ttl)
		defer m.Close()
		f(t, c, m)
	})
}

// endGracePeriod returns the number of requests that the leader has seen until then.
func (c *cluster) endGracePeriod() (requests int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.FSM.View().Counters().Waiters; n > 0 {
		c.tb.Errorf("%d tries wait in a queue", n)
	}
	c.Apply(raftfsm.EndGracePeriod{Term: c.Term})
	return len(c.requests)
}

func TestTryThatEndsInAGracePeriodIsNotBusy(t *testing.T) {
	inGracePeriod(t, func(t *testing.T, c *cluster, m *Manager) {
		for _, keys := range [][]string{{"k"}, {"k", "l"}} {
			ctx, cancel := context.WithTimeout(bg, time.Second)
			_, err := m.Lock(ctx, Request{Keys: keys, Try: true})
			cancel()
			wantErr(t, err, context.DeadlineExceeded)
			if errors.Is(err, base.ErrBusy) || !strings.Contains(err.Error(), "grants no locks yet") {
				t.Errorf("the error must name the grace period, and not match ErrBusy: %v", err)
			}
		}
		synctest.Wait() // a poll at the deadline may be on its way, and would be granted and released
		c.endGracePeriod()
		time.Sleep(ttl)
		if left := c.leftovers(); left != "" || c.granted() > 0 {
			t.Errorf("%d grants; left over: %s", c.granted(), left)
		}
	})
}

// Two callers try each key. One of them gets it as soon as the grace period ends.
func TestTriesOutlastAGracePeriod(t *testing.T) {
	const keys = 200
	for name, event := range map[string]func(*cluster, *Manager){
		"quiet": func(*cluster, *Manager) {},
		"new leader": func(c *cluster, _ *Manager) {
			c.depose(false)
			time.Sleep(ttl / 4)
			c.elect()
		},
		"lost session": func(c *cluster, m *Manager) {
			defer c.partition(m)()
			time.Sleep(2 * ttl)
		},
		"duplicated messages": func(c *cluster, _ *Manager) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.duplicateRate = 0.5
		},
	} {
		t.Run(name, func(t *testing.T) {
			inGracePeriod(t, func(t *testing.T, c *cluster, m *Manager) {
				var wg sync.WaitGroup
				for i := range 2 * keys {
					wg.Go(func() {
						if _, err := m.Acquire(bg, fmt.Sprint(i/2), true); err != nil {
							wantErr(t, err, base.ErrHeld)
						}
					})
				}
				time.Sleep(time.Second)
				event(c, m)
				time.Sleep(5 * time.Second)
				if n := c.endGracePeriod(); n > 5*keys {
					t.Errorf("%d tries have cost %d requests", 2*keys, n)
				}
				ended := time.Now()
				wg.Wait()
				if took := time.Since(ended); took > 2*base.PollInterval || m.Held() != keys || c.granted() != keys {
					t.Errorf("after %v, callers hold %d of %d keys, from %d grants", took, m.Held(), keys, c.granted())
				}
			})
		})
	}
}

// Stored refusals count towards MaxState, and would take the room that their tries need later.
func TestPostponedTriesLeaveNothingAtTheLeader(t *testing.T) {
	inGracePeriod(t, func(t *testing.T, c *cluster, m *Manager) {
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				if _, err := m.Acquire(bg, fmt.Sprint(i), true); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(time.Second)
		c.mu.Lock()
		stored := c.FSM.View().Sessions()[0].Requests
		c.mu.Unlock()
		if stored > 1 {
			t.Errorf("the leader stores %d refusals; want only that of the last poll", stored)
		}
		c.endGracePeriod()
		wg.Wait()
	})
}

// The key is taken in another mode meanwhile, so no try gets a grant or ErrHeld.
func TestInvalidTriesEndTogether(t *testing.T) {
	inGracePeriod(t, func(t *testing.T, c *cluster, m *Manager) {
		other := c.member("b", ttl)
		defer other.Close()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				_, err := m.Lock(bg, Request{Keys: []string{"k"}, Try: true, Mode: wire.Units, Limit: 2, Weight: 1})
				wantErr(t, err, base.ErrInvalid)
			})
		}
		time.Sleep(time.Second + base.PollInterval/2)
		c.endGracePeriod()
		if _, err := other.Acquire(bg, "k", false); err != nil {
			t.Error(err)
		}
		ended := time.Now()
		wg.Wait()
		if took := time.Since(ended); took > 2*base.PollInterval {
			t.Errorf("the last try has failed %v after the grace period", took)
		}
	})
}
