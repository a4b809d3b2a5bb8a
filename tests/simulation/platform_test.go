package simulation_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// This file has platforms that are wrong or broken. The swarm has one that tells the truth.

// stubPlatform gives the same answer about each process.
type stubPlatform struct {
	id, machine string
	saysGone    bool
	// These give the errors of the two methods. They may be nil.
	inSelf, inGone func() error
}

func (p *stubPlatform) Self(context.Context) (id, machine string, err error) {
	if p.inSelf != nil {
		err = p.inSelf()
	}
	return p.id, p.machine, err
}

func (p *stubPlatform) Gone(context.Context, string) (gone bool, err error) {
	if p.inGone != nil {
		err = p.inGone()
	}
	return p.saysGone, err
}

func (m *member) stubPlatform() *stubPlatform { return m.cfg.Platform.(*stubPlatform) }

// onOwnMachine gives m a Platform that calls no process gone. m must start only once.
func onOwnMachine(m *member) { m.cfg.Platform = &stubPlatform{id: m.cfg.Name, machine: m.ip} }

// hearsThatAllAreGone is onOwnMachine with a Platform that calls each process gone.
func hearsThatAllAreGone(m *member) {
	onOwnMachine(m)
	m.stubPlatform().saysGone = true
}

func witnessTimeoutOf(d time.Duration) func(*member) {
	return func(m *member) { m.cfg.WitnessTimeout = d }
}

// countWarnings returns how many warnings of m contain text, since the last call.
func (m *member) countWarnings(text string) (count int) {
	for _, l := range m.w.logs.take() {
		isWarning := l.member == m.i && l.record != nil && l.record.Level >= slog.LevelWarn
		if isWarning && strings.Contains(l.String(), text) {
			count++
		}
	}
	return count
}

func TestVirtualAWrongPlatformEndsNoClusterThatBeats(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three(hearsThatAllAreGone)
		held, newcomer := all[1].lock("held"), w.pods(1, hearsThatAllAreGone)[0]
		w.net.Isolate(all[2].ip)
		w.net.Isolate(newcomer.ip)
		newcomer.callStart()
		time.Sleep(afterTerminationReports)
		w.wantHeld(held)
		w.net.HealAll()
		w.run(10*time.Second, w.running()...)
		w.wantTakeovers(0)
	})
}

// The beats stop, first because the witness fails for the servers, and then because they have no
// leader either.
func TestVirtualAWrongPlatformEndsNoClusterThatAnswers(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.three(onOwnMachine)
		w.awaitLongTimeout()
		all[0].lockWith("detached", distlock.Detached(time.Hour))
		held := all[1].lock("held")
		for _, m := range all {
			m.witnessLine().cut.Store(true)
		}
		w.pods(1, hearsThatAllAreGone)[0].callStart()
		time.Sleep(afterTerminationReports)
		w.wantHeld(held)

		for i, m := range all {
			w.net.Cut(m.ip, all[(i+1)%len(all)].ip)
		}
		time.Sleep(afterTerminationReports)
		w.net.HealAll()
		for _, m := range all {
			m.witnessLine().cut.Store(false)
		}
		w.run(10*time.Second, w.running()...)
		w.wantDetached(all[0], "detached", true)
		w.wantTakeovers(0)
	})
}

// Running pods that nobody reaches are deleted by force. That breaks the condition of Platform, so
// two clusters grant until the lease ends, and only the fences keep them apart.
func TestVirtualAWrongPlatformKeepsTheFencesInOrder(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old := w.three(onOwnMachine)
		w.awaitLongTimeout()
		newcomer := w.pods(1, hearsThatAllAreGone, dayBehind)[0]
		w.net.Isolate(newcomer.ip)
		for _, m := range old {
			m.witnessLine().cut.Store(true)
		}
		leaseEnd := time.Now().Add(longWitnessTimeout)
		first, _ := w.run(afterTerminationReports, newcomer)
		w.run(time.Second, old...)
		for ; ; time.Sleep(time.Second) {
			l, err := old[0].cluster().Lock(w.until(aMoment), "probe")
			if err != nil {
				break
			}
			if l.Fence() >= first || time.Now().After(leaseEnd) {
				w.fatalf("the old cluster grants fence %d, and the new one began with %d", l.Fence(), first)
			}
			_ = l.Unlock(w.until(time.Second)) // the lease may end meanwhile
		}
		w.net.HealAll()
		for _, m := range old {
			m.witnessLine().cut.Store(false)
		}
		w.run(10*time.Second, w.running()...)
		w.wantTakeovers(1)
	})
}

// withBrokenCalls runs f with each way in which a call can fail, and the text of its warning.
func withBrokenCalls(t *testing.T, f func(w witnessed, call func() error, warning string)) {
	for _, c := range []struct {
		name, warning string
		call          func(testEnds <-chan struct{}) error
	}{
		{"fails", "pods is forbidden", func(<-chan struct{}) error { return errors.New("pods is forbidden") }},
		{"panics", "oops", func(<-chan struct{}) error { panic("oops") }},
		{"hangs", "has not returned", func(testEnds <-chan struct{}) error { <-testEnds; return nil }},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				testEnds := make(chan struct{})
				defer close(testEnds)
				f(w, func() error { return c.call(testEnds) }, c.warning)
				began := time.Now()
				for _, m := range w.running() {
					m.crash()
				}
				w.wantBetween("Close", time.Since(began), 0, time.Second)
			})
		})
	}
}

func TestVirtualABrokenSelfDelaysNoStart(t *testing.T) {
	withBrokenCalls(t, func(w witnessed, call func() error, warning string) {
		all := w.three(onOwnMachine, func(m *member) { m.stubPlatform().inSelf = call })
		time.Sleep(25 * time.Second) // a reminder follows after 30 s
		w.awaitRecordedTimeout(witnessedTimeout, 0)
		if n := all[0].countWarnings(warning); n != 1 {
			w.errorf("%d warnings say %q, want 1", n, warning)
		}
	})
}

// An answer that comes with an error is no termination report.
func TestVirtualABrokenGoneLeavesTheTakeoverToTheTimeout(t *testing.T) {
	withBrokenCalls(t, func(w witnessed, call func() error, warning string) {
		pods := w.pods(2, hearsThatAllAreGone, func(m *member) { m.cfg.SessionTTL, m.stubPlatform().inGone = defaultTTL, call })
		w.run(time.Second, pods[0])
		time.Sleep(aMoment)
		pods[0].crash()
		const wait = defaultTimeout + defaultTTL
		began := time.Now()
		w.run(2*wait, pods[1])
		w.wantBetween("the takeover", time.Since(began), wait, wait+takeoverSlack)
		if n := pods[1].countWarnings(warning); n != 1 {
			w.errorf("%d warnings say %q, want 1", n, warning)
		}
	})
}
