//go:build long && linux

package process

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

// podTTL is short, because a dead process keeps its locks for this long. It is above the minimum,
// because the scenarios run in parallel.
const podTTL = 4 * time.Second

// TestNetworkNamespaces runs fleets of pods. Each instance has its own network namespace and
// address, and finds its peers through the service name.
func TestNetworkNamespaces(t *testing.T) {
	if noNamespaces != nil {
		t.Skip("cannot make network namespaces: ", noNamespaces)
	}
	parallelIfShort(t)
	for _, scenario := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"StatefulSet", statefulSet},
		{"Deployment", deployment},
		{"only TCP", onlyTCP},
		{"killed durable", func(t *testing.T) { killedPods(t, true, 3) }},
		{"killed memory", func(t *testing.T) { killedPods(t, false, 1) }},
		{"all move", allMove},
		{"partitions", partitions},
		{"scale up beside paused pods", func(t *testing.T) { scaleUp(t, pauseAll) }},
		{"scale up beside pods that are cut off", func(t *testing.T) { scaleUp(t, cutOffAll) }},
		{"scale up beside overloaded pods", func(t *testing.T) { scaleUp(t, overloadAll) }},
		{"stale DNS", staleDNS},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			scenario.run(t)
		})
	}
}

// pods is a fleet on a network of its own.
type pods struct {
	*fleet
	net *network
}

func newPods(t *testing.T, n int, durable bool, ttl time.Duration) *pods {
	t.Helper()
	net := newNetwork(t)
	p := &pods{emptyFleet(t, n, durable, ttl), net}
	p.environment = net
	for range n {
		p.add()
	}
	return p
}

// threeInNamespaces returns a fleet whose members keep their addresses, or nil if the test cannot
// make namespaces.
func threeInNamespaces(t *testing.T, durable bool) *fleet {
	t.Helper()
	if noNamespaces != nil {
		return nil
	}
	p := newPods(t, 3, durable, sessionTTL)
	p.net.inPlace = true
	return p.fleet
}

func startPods(t *testing.T, n int, durable bool) *pods {
	t.Helper()
	p := newPods(t, n, durable, podTTL)
	p.run()
	return p
}

// run starts all members at once and puts them under load.
func (p *pods) run() {
	p.t.Helper()
	p.start(p.members...)
	p.leader()
	p.voters(3)
	p.load(updateLoad)
}

// statefulSet updates the pods in reverse order. Each returns with its name and volume, at a new
// address.
func statefulSet(t *testing.T) {
	p := startPods(t, 3, true)
	last := slices.Clone(p.members)
	slices.Reverse(last)
	u := &update{fleet: p.fleet}
	u.inPlace(last...)
	u.finish()
}

// deployment starts the pods, which wait out the grace period. It then updates them with maxSurge 1
// and maxUnavailable 0. A new pod has a new name, a new address and no state.
func deployment(t *testing.T) {
	p := newPods(t, 3, false, podTTL)
	began := now()
	p.start(p.members...)
	if took := time.Duration(now() - began); took < podTTL {
		t.Errorf("Join has returned after %v, before the end of the grace period", took)
	}
	p.voters(3)
	p.load(updateLoad)
	u := &update{fleet: p.fleet}
	u.surge()
	u.finish()
}

// onlyTCP forms and updates a cluster on a network that drops UDP.
func onlyTCP(t *testing.T) {
	p := newPods(t, 3, true, podTTL)
	p.net.onlyTCP = true
	p.run()
	u := &update{fleet: p.fleet}
	u.inPlace(p.others(p.leader())[0])
	u.finish()
}

// killedPods kills leaders and followers, and unplugs some first to simulate a power failure. Each
// returns at a new address.
func killedPods(t *testing.T, durable bool, times int) {
	p := startPods(t, 3, durable)
	var failovers []time.Duration
	for round := range 2 * times {
		p.progress(20)
		victim := p.leader()
		led := round%2 == 0
		if !led {
			victim = p.others(victim)[round/2%2]
		}
		silent := round%4 > 1 || !durable && !led
		if silent {
			p.net.unplug(victim)
		}
		at := victim.kill()
		next := time.Duration(p.nextGrant(p.others(victim), round) - at)
		if led {
			failovers = append(failovers, next)
		}
		p.start(victim)
		p.load(updateLoad, victim)
		p.voters(3)
	}
	p.progress(20)
	p.stopLoad()
	p.verify()
	report(t, "death of the leader to the next grant", failovers)
}

// allMove kills all pods at once. They return with their data, at addresses that no peer knows.
func allMove(t *testing.T) {
	p := startPods(t, 3, true)
	p.progress(20)
	killAll(p.members)
	p.run()
	p.progress(20)
	p.stopLoad()
	p.verify()
}

// served lets each member lock its own key within limit. It returns the longest duration.
func (p *pods) served(limit time.Duration, members ...*member) time.Duration {
	p.t.Helper()
	p.keys++
	began := now()
	took := make([]time.Duration, len(members))
	var takes sync.WaitGroup
	for i, m := range members {
		key := fmt.Sprintf("served %d %s", p.keys, m.name)
		takes.Go(func() {
			if a := m.call(command{Do: "take", Key: key, Timeout: limit}); a.Error != "" {
				p.t.Errorf("%s is not served within %v: %s", m.id, limit, a.Error)
			}
			took[i] = time.Duration(now() - began)
		})
	}
	takes.Wait()
	return slices.Max(took)
}
