//go:build long && unix

package process

import (
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// recoveryGoal bounds the time from the restart of the missing processes to the first lock. A
// cluster in memory is then a new one, so its grace period comes on top.
const recoveryGoal = 3 * time.Second

// TestMajorityKilled kills two of three in-memory voters at once, and restarts them with the same
// names and addresses. A new cluster forms.
func TestMajorityKilled(t *testing.T) {
	parallelIfShort(t)
	f := startThree(t, false)
	var served []time.Duration
	for round := range rounds(2, 20) {
		f.voters(3)
		f.load(someLoad)
		f.progress(20)
		survivor := f.members[round%3]
		lost := f.others(survivor)
		f.excuse(survivor)
		killAll(lost)
		began := now()
		f.start(lost...)
		served = append(served, time.Duration(f.nextGrant(f.members, round)-began))
	}
	f.stopLoad()
	f.verify()
	f.reportRecovery("two of three killed", served)
}

// Two voters with a witness are killed and restart in place, and then all three. The kernel proves
// their deaths, so the takeover does not wait for WitnessTimeout. Under kubelets, the Platform
// would hide a proof that fails.
func TestRestartInPlaceSavesTheWitnessTimeout(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux gives a proof of death")
	}
	parallelIfShort(t)
	witness := fileWitness(t.TempDir())
	f := newFleet(t, 3, false, sessionTTL)
	f.environment = customLoopback{func(_ *member, cfg *config) {
		cfg.Witness = witness
		cfg.Peers = nil
		cfg.Expect = 1 // skips the wait of the first start
	}}
	f.start(f.members...)
	f.load(updateLoad)
	var served []time.Duration
	for round := range rounds(2, 10) {
		f.voters(3)
		f.progress(20)
		lost := f.members[:2+round%2]
		f.excuse(f.members...)
		killAll(lost)
		began := now()
		f.start(lost...)
		served = append(served, time.Duration(f.nextGrant(f.members, round)-began))
		f.load(updateLoad, lost...)
	}
	f.progress(20)
	f.stopLoad()
	f.verify()
	f.reportRecovery("most voters killed", served)
}

// TestAllRestartGracefully sends SIGTERM to all processes at once, and starts them again as they
// end.
func TestAllRestartGracefully(t *testing.T) {
	for name, durable := range map[string]bool{"memory": false, "durable": true} {
		t.Run(name, func(t *testing.T) {
			parallelIfShort(t)
			f := startThree(t, durable)
			var served []time.Duration
			for round := range rounds(2, 25) {
				f.voters(3)
				f.load(someLoad)
				f.progress(20)
				f.stopLoad()
				for _, m := range f.members {
					m.expectExit()
				}
				told := now()
				for _, m := range f.members {
					m.signal(syscall.SIGTERM)
				}
				for _, m := range f.members {
					if _, err := m.ended(told); err != nil {
						t.Fatal(err)
					}
				}
				began := now()
				f.start(f.members...)
				served = append(served, time.Duration(f.nextGrant(f.members, round)-began))
			}
			f.verify()
			f.reportRecovery("graceful restart of all", served)
		})
	}
}

// startThree starts three processes that restart in place, and handle SIGTERM as an application
// does. Each has a network namespace if the test can make one.
func startThree(t *testing.T, durable bool) (f *fleet) {
	t.Helper()
	if f = threeInNamespaces(t, durable); f == nil {
		f = newFleet(t, 3, durable, sessionTTL)
		for i, web := range freeAddrs(t, 3) {
			f.members[i].web = web
		}
	}
	f.start(f.members...)
	return f
}

func killAll(members []*member) {
	var kills sync.WaitGroup
	for _, m := range members {
		kills.Go(func() { m.kill() })
	}
	kills.Wait()
}

func (f *fleet) reportRecovery(what string, served []time.Duration) {
	f.t.Helper()
	most, goal := slices.Max(served), recoveryGoal
	if !f.durable {
		goal += f.ttl
	}
	f.t.Logf("%s %d times: the first lock came at most %v after the restart", what, len(served), most)
	if chaos && most > goal {
		f.t.Errorf("the first lock should come within %v", goal)
	}
}
