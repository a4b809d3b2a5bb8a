package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// A dead machine stays for minutes. In this file, something else happens meanwhile.

// threeOnOwnMachines starts three voters with the default times and the long W, the leader first.
func (w witnessed) threeOnOwnMachines() []*member {
	w.t.Helper()
	all := w.three(onOwnMachine, restarts, defaultSessionTTL)
	w.awaitLongTimeout()
	return all
}

// dieWithMachine ends m, and leaves its address silent.
func (m *member) dieWithMachine() {
	m.w.net.Isolate(m.ip)
	m.crash()
}

func TestVirtualAStopBesideADeadMachine(t *testing.T) {
	for name, c := range map[string]struct {
		dies, stops, stays int // 0 is the leader
		gap, limit         time.Duration
	}{
		"a follower stops":    {2, 1, 0, 2 * time.Second, 6 * time.Second},
		"the leader stops":    {2, 0, 1, 2 * time.Second, 8 * time.Second},
		"the leader has died": {0, 1, 2, 8 * time.Second, 3 * time.Second},
		"the voter is lost":   {2, 0, 1, 30 * time.Second, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				all := w.threeOnOwnMachines()
				held := all[c.stays].lock("held")
				all[c.dies].dieWithMachine()
				time.Sleep(c.gap)
				w.succeeds(all[c.stops].leave(w.until(c.limit)))
				time.Sleep(defaultTTL)
				w.wantHeld(held)
				w.run(time.Second, all[c.stays])
			})
		})
	}
}

func TestVirtualAVoterThatAStopHasDemotedNeedsNoWitness(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.threeOnOwnMachines()
		w.net.Isolate(all[2].ip)
		w.succeeds(all[1].leave(w.until(8 * time.Second)))
		all[0].witnessLine().cut.Store(true)
		all[2].witnessLine().cut.Store(true)
		w.net.HealAll()
		w.within(10*time.Second, "the vote returns", func() bool { return all[0].suffrageOf(all[2]) == wire.Voter })
	})
}

func TestVirtualAStopWithoutAWitnessSaysWhyItWaits(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, defaultSessionTTL)
		w.startVoters(3)
		all := w.leaderFirst()
		all[2].dieWithMachine()
		w.wantFailure("Leave", all[1].leave(w.until(24*time.Second)), "missing voters: "+all[2].cfg.Name)
		if n := all[1].countWarnings("the stop waits for a missing voter"); n != 1 {
			w.errorf("%d warnings say why the stop waits, want 1", n)
		}
	})
}

// The second leader has not removed the voter itself, and knows of it only from the record.
func TestVirtualTheLongTimeoutAwaitsAReplacement(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.threeOnOwnMachines()
		held := all[1].lock("held")
		all[2].dieWithMachine()
		w.within(30*time.Second, "the record drops the voter", func() bool { return len(w.record().Servers) == 2 })
		dropped := time.Now()
		w.succeeds(all[0].leave(w.until(aMoment)))

		time.Sleep(4 * time.Minute)
		all[1].witnessLine().cut.Store(true)
		time.Sleep(2 * time.Minute)
		all[1].witnessLine().cut.Store(false)
		w.wantHeld(held)

		const falls = 10*time.Minute + witness.LongTimeout
		w.awaitRecordedTimeout(defaultTimeout, falls)
		w.wantBetween("the fall of W", time.Since(dropped), falls-aMoment, falls+3*aMoment)
	})
}

// The other two have restarted since, so neither gossip nor their memory knows the third voter.
func TestVirtualANewFormatBesideADeadMachine(t *testing.T) {
	for name, use := range map[string]func(*member){
		"Extend": func(m *member) {
			l := m.lockWith("document", distlock.Detached(time.Minute))
			m.w.succeeds(m.cluster().Extend(m.w.until(aMoment), l.Handle(), time.Hour))
		},
		"a second Limit": func(m *member) {
			m.lockWith("exports", distlock.Limit(4))
			m.lockWith("exports", distlock.Limit(8))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3, restarts, onDisk)
				w.startVoters(3)
				for _, m := range w.members {
					m.crash()
				}
				w.joinAll(w.members[:2]...)
				use(w.members[0])
				w.joinAll(w.members[2])
				w.members[0].crash()
				w.members[2].lock("needs the third voter")
			})
		})
	}
}
