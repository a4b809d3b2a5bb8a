//go:build long || slowbuild

package mistakes_test

import (
	"cmp"
	"math/bits"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// This file follows Kubernetes' pkg/controller/deployment/rolling.go, and ActivePodsWithRanks in
// pkg/controller/controller_utils.go.

// syncEvery is how long the controllers take to notice a change.
const syncEvery = 200 * time.Millisecond

// release is a pod template.
type release struct {
	name      string
	configure func(*pod, *distlock.Config)
}

// deployment is a Deployment with the default strategy. Only the test's goroutine uses it.
//
// Kubernetes identifies a ReplicaSet by its template. So "kubectl rollout undo" is an ordinary
// rollout of the earlier release, whose remaining pods count as updated and keep running.
type deployment struct {
	*site
	cell     string // the name under which excuses are reported
	replicas int
	release  *release
	active   []*pod // terminating pods don't count, not even toward the surge
}

// rollOut deploys r, and reports whether the rollout finished within limit.
func (d *deployment) rollOut(r *release, limit time.Duration) bool {
	d.Note("rolling out %s", r.name)
	d.release = r
	return d.runUntil(limit, d.isRolledOut)
}

// isRolledOut reports whether the Deployment has exactly the pods that it wants, and all are ready.
func (d *deployment) isRolledOut() bool {
	updated, _ := d.split()
	return len(d.pods) == d.replicas && countReady(updated) == d.replicas
}

// scaleToZero stops all pods gracefully, and waits until they are gone. The next sync scales the
// Deployment up again.
func (d *deployment) scaleToZero() {
	d.Note("scaling to zero")
	d.terminate(slices.Clone(d.active))
	for len(d.pods) > 0 {
		time.Sleep(syncEvery)
		d.syncNetwork()
	}
}

// run runs the controllers for the given time.
func (d *deployment) run(duration time.Duration) {
	d.runUntil(duration, func() bool { return false })
}

// runUntil runs the controllers until done returns true, and reports whether it did within limit.
func (d *deployment) runUntil(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); time.Sleep(syncEvery) {
		if time.Now().After(end) {
			return false
		}
		d.sync()
	}
	return true
}

func (d *deployment) sync() {
	updated, old := d.split()
	create, remove := census{d.replicas, len(updated), countReady(updated), len(old)}.nextStep()
	for range create {
		d.active = append(d.active, d.createPod(d.release, d.emptiestNode()))
	}
	if remove > 0 {
		d.sortForScaleDown(old)
		d.terminate(old[:remove])
	}
	d.syncNetwork()
}

func (d *deployment) split() (updated, old []*pod) {
	for _, p := range d.active {
		if p.release == d.release {
			updated = append(updated, p)
		} else {
			old = append(old, p)
		}
	}
	return updated, old
}

func (d *deployment) terminate(pods []*pod) {
	for _, p := range pods {
		d.Note("%v is deleted", p)
		p.terminate()
	}
	d.active = slices.DeleteFunc(d.active, func(p *pod) bool { return slices.Contains(pods, p) })
}

// census counts the pods that aren't terminating.
type census struct {
	replicas     int
	updated      int
	updatedReady int
	old          int
}

// nextStep returns how many updated pods to create, or else how many old ones to delete.
//
// An old pod counts toward the minimum even if it isn't ready. That is why the correction of a
// broken release hangs unless a corrected pod passes its probe.
func (c census) nextStep() (create, remove int) {
	maxSurge := (c.replicas + 3) / 4 // 25%, rounded up
	maxUnavailable := c.replicas / 4 // 25%, rounded down
	room := c.replicas + maxSurge - c.updated - c.old
	if create = min(room, c.replicas-c.updated); create > 0 {
		return create, 0
	}
	spare := c.old + c.updatedReady - (c.replicas - maxUnavailable)
	return 0, max(0, min(spare, c.old))
}

// sortForScaleDown puts the pods first that aren't ready, then those on crowded nodes, and then
// those that became ready last. Kubernetes compares these times on a logarithmic scale, and breaks
// ties by the random UID.
func (d *deployment) sortForScaleDown(pods []*pod) {
	readiness := func(p *pod) int { return min(int(p.readyFor()), 1) }
	age := func(p *pod) int { return bits.Len64(uint64(p.readyFor())) }
	slices.SortFunc(pods, func(a, b *pod) int {
		return cmp.Or(
			cmp.Compare(readiness(a), readiness(b)),
			cmp.Compare(d.podsOn(b.node), d.podsOn(a.node)),
			cmp.Compare(age(a), age(b)),
			cmp.Compare(a.uid, b.uid),
		)
	})
}

// emptiestNode stands in for the scheduler, which prefers to spread a Deployment's pods.
func (d *deployment) emptiestNode() node {
	return slices.MinFunc(nodes, func(a, b node) int { return cmp.Compare(d.podsOn(a), d.podsOn(b)) })
}

func (d *deployment) podsOn(n node) int {
	return count(d.active, func(p *pod) bool { return p.node == n })
}

func countReady(pods []*pod) int { return count(pods, (*pod).isReady) }

func count(pods []*pod, matches func(*pod) bool) (n int) {
	for _, p := range pods {
		if matches(p) {
			n++
		}
	}
	return n
}

func TestNextStepFollowsKubernetes(t *testing.T) {
	for _, c := range []struct {
		name           string
		census         census
		create, remove int
	}{
		{"a first install creates all pods", census{replicas: 6}, 6, 0},
		{"one replica surges", census{replicas: 1, old: 1}, 1, 0},
		{"three replicas surge by one", census{replicas: 3, old: 3}, 1, 0},
		{"three replicas wait for the new pod", census{replicas: 3, updated: 1, old: 3}, 0, 0},
		{"a ready pod replaces an old one", census{replicas: 3, updated: 1, updatedReady: 1, old: 3}, 0, 1},
		{"six replicas surge by two", census{replicas: 6, old: 6}, 2, 0},
		{"six replicas give up a pod in advance", census{replicas: 6, updated: 2, old: 6}, 0, 1},
		{"six replicas refill the surge", census{replicas: 6, updated: 2, old: 5}, 1, 0},
		{"six replicas stall at five old pods", census{replicas: 6, updated: 3, old: 5}, 0, 0},
		{"undo removes all stalled pods", census{replicas: 6, updated: 5, updatedReady: 5, old: 3}, 0, 3},
		{"a finished rollout does nothing", census{replicas: 6, updated: 6, updatedReady: 6}, 0, 0},
	} {
		if create, remove := c.census.nextStep(); create != c.create || remove != c.remove {
			t.Errorf("%s: nextStep() = %d, %d, want %d, %d", c.name, create, remove, c.create, c.remove)
		}
	}
}
