package session

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// countingLink is an instant leader that counts the renewals.
type countingLink struct {
	*instant
	ttl      time.Duration // of a new session
	renewals atomic.Int64
	silent   atomic.Bool // renewals get no answer
}

func (l *countingLink) Create(context.Context, wire.CreateSession) (wire.SessionReply, error) {
	return wire.SessionReply{Session: 1, TTL: l.ttl}, nil
}

func (l *countingLink) Renew(session, attempt uint64) error {
	l.renewals.Add(1)
	if l.silent.Load() {
		return nil
	}
	return l.instant.Renew(session, attempt)
}

type virtualClock struct{ began time.Time }

func (c virtualClock) Now() time.Duration { return time.Since(c.began) }

// openWithLap opens a Manager in virtual time, in a process whose run queue takes so long.
func openWithLap(t *testing.T, lap time.Duration) (*Manager, *countingLink) {
	t.Helper()
	return openWithLapAndTTL(t, lap, ttl)
}

func openWithLapAndTTL(t *testing.T, lap, ttl time.Duration) (*Manager, *countingLink) {
	t.Helper()
	link := &countingLink{instant: &instant{done: make(chan struct{})}, ttl: ttl}
	cfg := instantConfig(link, link.instant, ttl)
	cfg.Clock = virtualClock{time.Now()}
	cfg.Lag = &base.Lag{Yield: func() { time.Sleep(lap) }}
	cfg.Lag.Measure(time.Now())
	m, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m, link
}

// beginOnly begins a request whose caller gets no processor afterwards.
func beginOnly(t *testing.T, m *Manager, key string) *Grant {
	t.Helper()
	g := &Grant{m: m, key: key}
	if err := m.begin(g, make(chan struct{}, 1), nil); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return g
}

func TestABatchWaitsForTheCallersThatWereWoken(t *testing.T) {
	for name, resume := range map[string]func(*Grant){
		"the caller takes its grant": func(g *Grant) { _, _ = g.m.take(g, 0) },
		"the caller's context ends":  func(g *Grant) { _ = g.m.withdraw(g, context.Canceled, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, link := openWithLap(t, 0)
				woken := beginOnly(t, m, "a")
				beginOnly(t, m, "b")
				beginOnly(t, m, "c")
				resume(woken)
				synctest.Wait()
				if link.calls != 2 || link.fence != 3 {
					t.Errorf("%d batches had %d requests; want 2 with 3", link.calls, link.fence)
				}
			})
		})
	}
}

func TestABusyProcessSendsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, link := openWithLap(t, time.Second)
		beginOnly(t, m, "a")
		beginOnly(t, m, "b")
		if link.fence != 2 {
			t.Errorf("%d of 2 requests were sent", link.fence)
		}
	})
}

func TestABusyProcessRenewsMoreOften(t *testing.T) {
	for lap, want := range map[time.Duration]int64{0: 6, ttl / 10: 18} {
		synctest.Test(t, func(t *testing.T) {
			_, link := openWithLap(t, lap)
			time.Sleep(ttl)
			if got := link.renewals.Load(); got < want || got > want*10/9 {
				t.Errorf("a lap of %s: %d renewals in one TTL, want about %d", lap, got, want)
			}
		})
	}
}

// The session must have time left to find another leader.
func TestABusyProcessGivesUpASilentLeaderAfterTheTurnsOfOneRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lap = ttl / 20
		_, link := openWithLap(t, lap)
		link.silent.Store(true)
		began := time.Now()
		<-link.Done()
		// The renewal is sent after about one lap, and the last look at the lag costs another one.
		if laps := time.Since(began) / lap; laps < renewalHops || laps > renewalHops+3 {
			t.Errorf("the link was closed after %d laps", laps)
		}
	})
}

func TestALongTTLGivesABusyLeaderMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, link := openWithLapAndTTL(t, time.Second, time.Minute)
		link.silent.Store(true)
		began := time.Now()
		<-link.Done()
		if took := time.Since(began); took < maxTimeBase/3+base.MaxExtension {
			t.Errorf("the link was closed after %s", took)
		}
	})
}
