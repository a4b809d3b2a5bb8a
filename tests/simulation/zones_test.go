package simulation_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/wire"
)

// Six processes in three zones start in a random order. Each zone dies in turn and returns. The
// other zones lose no lock, and the voters end up spread each time. With an even seed, the zones
// are machines, and no process has a Zone. Every third seed has a witness in place of Peers.
func TestVirtualZoneDies(t *testing.T) {
	virtual(t, 6, func(w *world) {
		w.add(6, defaultSessionTTL)
		if w.seed%3 == 0 {
			witness := distlocktest.NewWitness()
			for _, m := range w.members {
				m.cfg.Witness, m.cfg.Peers, m.cfg.Expect = witness, nil, 0
			}
		}
		// The lowest names are the first voters, so two of those usually share a zone.
		zones := [][]*member{w.members[:2], w.members[2:4], w.members[4:]}
		for z, zone := range zones {
			for _, m := range zone {
				if w.seed%2 == 0 {
					m.proof = wire.Proof{Boot: fmt.Sprint("boot ", z), NetNS: fmt.Sprintf("net:[%d]", m.i)}
				} else {
					m.cfg.Zone = fmt.Sprint("zone ", z)
				}
			}
		}
		w.startInRandomOrder(w.members)
		w.awaitSpread(zones)
		for _, z := range w.rng.Perm(len(zones))[:byTier(1, len(zones))] {
			var held []*distlock.Lock
			for _, m := range slices.Concat(zones[(z+1)%3], zones[(z+2)%3]) {
				held = append(held, m.lock("held by "+m.cfg.Name))
			}
			w.note("zone %d dies", z)
			for _, m := range zones[z] {
				m.unplug()
			}
			for _, m := range zones[z] {
				m.crash()
			}
			lockEach(w.running(), fmt.Sprint("without zone ", z, ": "))
			w.within(40*time.Second, "a standby replaces the voter", func() bool { return w.voterCount() == 3 })
			w.startInRandomOrder(zones[z])
			w.awaitSpread(zones)
			for _, l := range held {
				wantHeld(w.t, w.until(10*time.Second), w.leader().cluster(), l)
				w.unlock(l)
			}
		}
	})
}

// startInRandomOrder starts members up to a second apart, and waits until all have joined.
func (w *world) startInRandomOrder(members []*member) {
	w.t.Helper()
	for _, i := range w.rng.Perm(len(members)) {
		members[i].begin()
		time.Sleep(time.Duration(w.rng.IntN(3)) * time.Second / 2)
	}
	for _, m := range members {
		<-m.joining.done
		if m.joining.err != nil {
			w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
		}
	}
}

// awaitSpread waits until each zone has one voter and at most one of the two standbys, and all
// processes are ready. No role may change in the seconds after that.
func (w *world) awaitSpread(zones [][]*member) {
	w.t.Helper()
	var voters, standbys []*member
	w.within(30*time.Second, "the voters and standbys are spread", func() bool {
		voters, standbys = w.withRole(distlock.Voter), w.withRole(distlock.Standby)
		for _, zone := range zones {
			if slices.Contains(voters, zone[0]) == slices.Contains(voters, zone[1]) {
				return false
			}
		}
		return len(standbys) == 2 && !slices.ContainsFunc(w.members, func(m *member) bool {
			code, _ := m.ready()
			return code != http.StatusOK
		})
	})
	for range 50 {
		time.Sleep(100 * time.Millisecond)
		if v, s := w.withRole(distlock.Voter), w.withRole(distlock.Standby); !slices.Equal(v, voters) || !slices.Equal(s, standbys) {
			w.fatalf("the voters %s and standbys %s have become %s and %s", addressesOf(voters), addressesOf(standbys), addressesOf(v), addressesOf(s))
		}
	}
}

// zonedPlatform reports the first letter of its machine as the zone.
type zonedPlatform struct{ stubPlatform }

func (p *zonedPlatform) Zone() string { return p.machine[:1] }

// startOnNodes starts one pod after the other, set up as incluster.Configure does it.
func (w witnessed) startOnNodes(nodes []string, opts ...func(*member)) []*member {
	w.t.Helper()
	onNode := func(m *member) {
		m.cfg.Zone = nodes[m.i]
		m.cfg.Platform = &zonedPlatform{stubPlatform{id: m.cfg.Name, machine: nodes[m.i]}}
	}
	pods := w.pods(len(nodes), append([]func(*member){defaultSessionTTL, onNode}, opts...)...)
	for _, m := range pods {
		w.run(aMoment, m)
		time.Sleep(aMoment)
	}
	time.Sleep(aMoment)
	return pods
}

func TestVirtualAZoneOfThePlatformDies(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.startOnNodes([]string{"a1", "a2", "b1", "c1"})
		held := pods[2].lock("held")
		pods[0].dieWithMachine()
		pods[1].dieWithMachine()
		w.run(2*time.Second, pods[2:]...)
		w.wantHeld(held)
	})
}

// In each case the last pod must get a vote, and then the voters are on three nodes.
func TestVirtualVotersSpreadWithinAZone(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []string
		setUp func(*member)
	}{
		"over its nodes": {[]string{"a1", "a1", "a2", "a3"}, func(*member) {}},
		"beside a pod that reports no zone": {[]string{"a1", "a1", "a2", "a3"}, func(m *member) {
			if m.i == 1 {
				m.cfg.Platform = &m.cfg.Platform.(*zonedPlatform).stubPlatform
			}
		}},
		"of the user's choice": {[]string{"a1", "b1", "c1", "a2"}, func(m *member) { m.cfg.Zone = fmt.Sprint("rack ", (m.i+1)/2) }},
	} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				pods := w.startOnNodes(c.nodes, c.setUp)
				if voters := w.withRole(distlock.Voter); !slices.Contains(voters, pods[3]) {
					w.errorf("the voters are %s", addressesOf(voters))
				}
				w.awaitLongTimeout()
			})
		})
	}
}
