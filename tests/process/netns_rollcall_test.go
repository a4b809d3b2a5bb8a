//go:build long && linux

package process

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

// Without a witness, only the roll call keeps new pods from starting a second cluster. It judges
// each address by the way in which a dial fails, and the simulations can only imitate that.

// silentTime lets new pods that overlook a cluster found their own, and pass its grace period.
const silentTime = 3 * podTTL

// silence troubles some pods. The caller calls end after silentTime.
type silence func(p *pods, some []*member) (end func())

// pauseAll stops the processes, whose kernel still accepts connections.
func pauseAll(_ *pods, some []*member) (end func()) {
	for _, m := range some {
		m.stop()
	}
	return func() {
		for _, m := range some {
			m.cont()
		}
	}
}

// cutOffAll drops all packets to the pods, so dials time out.
func cutOffAll(p *pods, some []*member) (end func()) {
	for _, m := range some {
		p.net.block(block{to: m})
	}
	return func() { p.net.heal(some...) }
}

// overloadAll lets the processes answer late, and lose their sessions.
func overloadAll(p *pods, some []*member) (end func()) {
	var calls sync.WaitGroup
	for _, m := range some {
		calls.Go(func() {
			if a := m.call(command{Do: "overload", Timeout: silentTime}); a.Error != "" {
				p.t.Errorf("overload of %s: %s", m.id, a.Error)
			}
		})
	}
	p.t.Cleanup(calls.Wait)
	return calls.Wait
}

// scaleUp adds enough pods for a cluster of their own while the old ones are silent, as an
// autoscaler does. A second cluster would not know the detached lock, and would grant its key.
func scaleUp(t *testing.T, begin silence) {
	const key = "detached"
	p := newPods(t, 3, false, podTTL)
	p.start(p.members...)
	p.voters(3)
	p.leader().must(command{Do: "lock", Key: key, Options: &lockOptions{Detached: time.Hour}})

	end := begin(p, p.members)
	added := []*member{p.add(), p.add(), p.add()}
	try := command{Do: "trylock", Key: key, Timeout: waitTimeout}
	results := make(chan error, len(added))
	for _, m := range added {
		joined := p.spawn(m)
		go func() { // ends with the answer, or with the process
			err := joined()
			if err == nil && m.call(try).Error == "" {
				err = fmt.Errorf("%s has got the lock from a second cluster", m.id)
			}
			results <- err
		}()
	}
	time.Sleep(silentTime)
	end()
	for range added {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}

	p.served(waitTimeout, p.members...)
	if a := p.leader().call(try); !slices.Contains(a.Is, "ErrHeld") {
		t.Errorf("the detached lock has not survived: fence %d, %q", a.Fence, a.Error)
	}
}

// staleDNS replaces all pods after the death of their machines. No route leads to the old
// addresses, which proves no death. So the new pods wait until DNS has dropped those addresses.
func staleDNS(t *testing.T) {
	p := startPods(t, 3, false)
	p.progress(20)
	p.net.keepNamesFor(silentTime)
	p.excuse(p.members...)
	for _, m := range p.members {
		p.net.unplug(m)
	}
	died := now()
	killAll(p.members)

	p.members = nil
	p.start(p.add(), p.add(), p.add())
	if took := time.Duration(now() - died); took < silentTime {
		t.Errorf("Join has returned after %v, while DNS listed the old pods", took)
	}
	p.load(updateLoad)
	p.progress(20)
	p.stopLoad()
	p.verify()
}
