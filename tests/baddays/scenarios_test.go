//go:build long && linux

package baddays

import (
	"os"
	"slices"
	"time"
)

const (
	// eviction is the time from the loss of a node to the replacement of its pods. Kubernetes takes
	// about 350 s by default. The scenarios shorten no other time.
	eviction = 15 * s

	// afterSplit is long enough to see whether the fences rise in time, and stay high.
	afterSplit = fencesRiseWithin + recently
)

// scenario is one bad day. The fields old and end choose the promises that it must keep.
type scenario struct {
	name, about string
	old         listing
	end         ending
	play        func(*world)
}

var scenarios = []scenario{
	{"control-one-machine", "Deployment of 3: the leader's machine dies", listed, withGrants, func(w *world) {
		w.start(3)
		w.fault()
		w.powerOff(w.pick(1, 0))
		w.sleep(eviction)
		w.add(1)
		w.watch(25 * s)
	}},

	{"a-machine", "Deployment of 3: a machine with two pods dies; the operator tries a rolling restart, then deletes the survivor", listed, withOperator, func(w *world) {
		loseMachine(w, 3, 2, 0)
		w.operator("rollout restart", s, func() { w.rollOut(w.alive(), 20*s) })
		w.operator("delete the survivor", 45*s, func() { w.remove(w.alive()[:1]) })
	}},
	{"a-machine-reform", "the same; the operator calls Reform", listed, withOperator, func(w *world) { loseMachine(w, 3, 2, 0); w.reform() }},
	{"a-killed", "Deployment of 3: two pods are killed and replaced at once, with new names and addresses", listed, withOperator, func(w *world) {
		w.start(3)
		w.fault()
		w.destroy(w.pick(2, 0))
		w.add(2)
		w.watch(45 * s)
		w.operator("scale to 0 and back", 30*s, func() { pods := w.alive(); w.remove(pods); w.awaitEnd(pods); w.add(3) })
	}},
	{"a-oom", "Deployment of 3: two containers are killed and restart in their pods", listed, withGrants, func(w *world) {
		w.start(3)
		w.fault()
		w.restartInPlace(w.pick(2, 0))
		w.watch(30 * s)
	}},
	{"a-oom-6", "Deployment of 6: the containers of two voters are killed and restart in their pods", listed, withGrants, func(w *world) {
		w.start(6)
		w.fault()
		w.restartInPlace(w.pick(2, 0))
		w.watch(30 * s)
	}},
	{"a-drained", "Deployment of 3: two pods are deleted at once, with SIGTERM", listed, withGrants, func(w *world) {
		w.start(3)
		w.fault()
		w.remove(w.pick(2, 0))
		w.add(2)
		w.watch(30 * s)
	}},
	{"a-stateful", "StatefulSet of 3: a machine with two pods dies; they return elsewhere with their volumes", listed, withGrants, func(w *world) {
		w.durable = true
		w.start(3)
		w.fault()
		lost := w.pick(2, 0)
		w.powerOff(lost)
		w.sleep(eviction)
		w.unlist(lost)
		w.recreate(lost)
		w.watch(30 * s)
	}},

	{"b-6", "Deployment of 6: a zone with 2 voters and 1 other pod is cut off for 60 s, and its pods are replaced", unlisted, withGrants, func(w *world) { cutZone(w, 6, 2, 1) }},
	{"b-10", "the same with 10 pods", unlisted, withGrants, func(w *world) { cutZone(w, 10, 2, 1) }},
	{"b-3-all", "Deployment of 3: all pods are in the zone that is cut off for 60 s, and are replaced", unlisted, withGrants, func(w *world) { cutZone(w, 3, 3, 0) }},
	{"b-5-oom", "Deployment of 5, Expect 3: a zone with 2 voters is cut off for 40 s; the other 3 containers restart", listed, withGrants, func(w *world) { cutAndCrash(w, 3) }},
	{"b-5-oom-expect4", "the same with Expect 4", listed, withGrants, func(w *world) { cutAndCrash(w, 4) }},

	{"c-6", "Deployment of 6: a zone with 2 voters and 1 other pod is dead for good", listed, withOperator, func(w *world) { loseMachine(w, 6, 2, 1); w.reform() }},
	{"c-6-one-voter", "Deployment of 6: a zone with 1 voter and 1 other pod is dead for good", listed, withGrants, func(w *world) { loseMachine(w, 6, 1, 1) }},

	{"d-frozen", "Deployment of 3: all pods are stopped for 15 s, and the autoscaler adds 3", listed, withGrants, func(w *world) { scaleUp(w, 3, w.freeze, 15*s); w.watch(30 * s) }},
	{"d-frozen-8s", "the same for 8 s", listed, withGrants, func(w *world) { scaleUp(w, 3, w.freeze, 8*s); w.watch(25 * s) }},
	{"d-frozen-two", "the same for 15 s, but one pod keeps running", listed, withGrants, func(w *world) { scaleUp(w, 2, w.freeze, 15*s); w.watch(25 * s) }},
	{"d-frozen-back", "d-frozen, and then the autoscaler removes the 3 newest pods", listed, withGrants, func(w *world) { scaleBack(w, scaleUp(w, 3, w.freeze, 25*s)) }},
	{"d-busy-20", "Deployment of 3: 20 computing goroutines for the one processor of each pod for 30 s, and the autoscaler adds 3", listed, withGrants, busy(20)},
	{"d-busy-50", "the same with 50", listed, withGrants, busy(50)},
	{"d-busy-100", "the same with 100", listed, withGrants, busy(100)},
	{"d-busy-200", "the same with 200", listed, withGrants, busy(200)},
	{"d-busy-alone", "d-busy-100 without the autoscaler", listed, withGrants, func(w *world) {
		w.busy = 100
		pods := w.start(3)
		w.fault()
		relieve := w.overload(pods)
		w.sleep(30 * s)
		relieve()
		w.watch(35 * s)
	}},

	{"e-in-place", "Deployment of 3: all containers are killed and restart in their pods", listed, withGrants, func(w *world) {
		pods := w.start(3)
		w.fault()
		w.restartInPlace(pods)
		w.watch(25 * s)
	}},
	{"e-replaced", "Deployment of 3: all pods are killed and replaced with new addresses", listed, withGrants, func(w *world) { replaceAll(w, 3) }},
	{"e-replaced-10", "the same with 10 pods and a DNS cache of 30 s", listed, withGrants, func(w *world) { w.cache(30 * s); replaceAll(w, 10) }},
	{"e-stateful", "the same with a StatefulSet of 3", listed, withGrants, func(w *world) { w.durable = true; replaceAll(w, 3) }},

	{"f-recreate", "Deployment of 3, DNS cache of 30 s: all pods stop, then new ones start", listed, withGrants, recreateAll},
	{"f-stateful", "the same with a StatefulSet", listed, withGrants, func(w *world) { w.durable = true; recreateAll(w) }},
	{"f-delete-all", "Deployment of 3, DNS cache of 30 s: all pods are deleted, and new ones start at once", listed, withGrants, func(w *world) { deleteAll(w, 0) }},
	{"f-delete-all-late", "the same, but the new pods start just when the old ones get SIGTERM", listed, withGrants, func(w *world) { deleteAll(w, preStop-300*time.Millisecond) }},

	{"g-surge-1", "Deployment of 3: new pods cannot reach old pods during an update with the example's maxSurge 1", listed, withGrants, func(w *world) {
		pods := w.start(3)
		w.fault()
		w.block(pods)
		w.rollOut(pods, 35*s)
		w.watch(20 * s)
	}},
	{"g-scale-up", "Deployment of 3: new pods cannot reach old pods for 30 s, and replicas goes to 6", listed, withGrants, func(w *world) {
		pods := w.start(3)
		w.fault()
		w.block(pods)
		w.add(3)
		w.sleep(30 * s)
		w.heal()
		w.watch(30 * s)
	}},
	{"g-scale-back", "the same, but replicas goes back to 3, and then a rolling update replaces all pods", listed, withGrants, func(w *world) {
		pods := w.start(3)
		w.fault()
		w.block(pods)
		added := w.add(3)
		w.sleep(20 * s)
		w.remove(added)
		w.awaitEnd(added)
		w.heal()
		w.rollOut(pods, 70*s)
		w.watch(15 * s)
	}},
	{"g-unlisted", "g-scale-up, but the old pods are not listed while they are cut off", unlisted, withGrants, func(w *world) { split(w, func([]*pod) {}) }},
	{"g-unlisted-back", "the same, but the new pods are removed before they meet the old ones", unlisted, withGrants, func(w *world) {
		split(w, func(added []*pod) { w.remove(added); w.awaitEnd(added) })
	}},

	{"h-two-volumes", "StatefulSet of 3: two pods return with empty volumes", listed, withOperator, func(w *world) { loseVolumes(w, 2); w.reform() }},
	{"h-one-volume", "the same with one pod", listed, withGrants, func(w *world) { loseVolumes(w, 1) }},
	{"h-three-volumes", "the same with all pods", listed, withGrants, func(w *world) { loseVolumes(w, 3); w.reform() }},

	{"i-5", "StatefulSet of 5: a zone with 2 voters is cut off for 60 s", listed, withGrants, func(w *world) { cutStateful(w, func([]*pod) {}) }},
	{"i-5-oom", "the same, and the other 3 containers restart", listed, withGrants, func(w *world) { cutStateful(w, w.crash) }},
	{"i-6-dead", "StatefulSet of 6: a zone with 2 voters and their volumes is dead for good", listed, withOperator, func(w *world) {
		w.durable = true
		w.start(6)
		w.fault()
		w.powerOff(w.pick(2, 0))
		w.watch(45 * s)
		w.reform()
	}},

	{"j-1-manifest", "the example with replicas: 1", listed, withoutGrants, func(w *world) { w.fault(); w.add(1); w.watch(20 * s) }},
	{"j-2-manifest", "the example with replicas: 2", listed, withoutGrants, func(w *world) { w.fault(); w.add(2); w.watch(20 * s) }},
	{"j-1-shrunk-oom", "the example scaled down to 1; the container restarts", listed, withoutGrants, func(w *world) { w.restartInPlace(shrink(w, 1)); w.watch(30 * s) }},
	{"j-2-shrunk-rollout", "the example scaled down to 2; a rolling update", listed, withGrants, func(w *world) { w.rollOut(shrink(w, 2), 60*s); w.watch(8 * s) }},
	{"j-1-oom", "replicas: 1 with Expect 1; the container restarts", listed, withGrants, func(w *world) { w.restartInPlace(small(w, 1)); w.watch(20 * s) }},
	{"j-1-rollout", "replicas: 1 with Expect 1 and a DNS cache of 30 s; a rolling update", listed, withGrants, func(w *world) {
		w.cache(30 * s)
		w.rollOut(small(w, 1), 60*s)
		w.watch(15 * s)
	}},
	{"j-2-oom", "replicas: 2 with Expect 2; one container restarts", listed, withGrants, func(w *world) { w.restartInPlace(small(w, 2)[:1]); w.watch(30 * s) }},
	{"j-2-killed", "replicas: 2 with Expect 2; one pod is killed and replaced", listed, withoutGrants, func(w *world) { w.destroy(small(w, 2)[:1]); w.add(1); w.watch(40 * s) }},
}

// outagesOfTheWitness are played only with a witness. The time after an outage is longer than the
// rest of any lease, so it shows whether the beats have resumed.
var outagesOfTheWitness = []scenario{
	{"k-down", "Deployment of 3: the witness does not answer for two minutes", listed, withGrants, func(w *world) {
		w.start(3)
		w.fault()
		w.silenceWitness(func() {})
		w.watch(45 * s)
	}},
	{"k-down-leader", "the same, and the leader's machine dies after the first minute", listed, withGrants, func(w *world) {
		w.start(3)
		w.fault()
		leader := w.pick(1, 0) // a cluster that has stopped may name no leader later
		w.silenceWitness(func() {
			w.powerOff(leader)
			w.sleep(eviction)
			w.add(1)
		})
		w.watch(45 * s)
	}},
}

func loseMachine(w *world, n, voters, others int) {
	w.start(n)
	w.fault()
	lost := w.pick(voters, others)
	w.powerOff(lost)
	w.sleep(eviction)
	w.add(len(lost))
	w.sleep(10 * s)
	w.unlist(lost)
	w.watch(35 * s)
}

// cutZone evicts the pods of a zone that is cut off. They learn of that when the network heals.
func cutZone(w *world, n, voters, others int) {
	w.start(n)
	w.fault()
	zone := w.pick(voters, others)
	w.partition(zone)
	w.sleep(eviction)
	w.add(len(zone))
	w.sleep(15 * s)
	w.unlist(zone)
	w.sleep(30 * s)
	w.heal()
	w.remove(zone)
	w.watch(afterSplit)
}

func cutAndCrash(w *world, expect int) {
	w.expect = expect
	pods := w.start(5)
	w.fault()
	zone := w.pick(2, 0)
	w.partition(zone)
	w.sleep(10 * s)
	w.crash(without(pods, zone))
	w.sleep(30 * s)
	w.heal()
	w.watch(30 * s)
}

// scaleUp slows some of three pods for d, and adds three pods after the first second.
func scaleUp(w *world, slowed int, slow func([]*pod) func(), d time.Duration) []*pod {
	w.start(3)
	w.fault()
	end := slow(w.pick(slowed, 0))
	w.sleep(s)
	added := w.add(3)
	w.sleep(d - s)
	end()
	return added
}

// scaleBack removes the added pods. Kubernetes prefers the newest pods, or the highest numbers.
func scaleBack(w *world, added []*pod) {
	w.sleep(15 * s)
	w.remove(added)
	w.awaitEnd(added)
	w.watch(30 * s)
}

func busy(goroutines int) func(*world) {
	return func(w *world) {
		w.busy = goroutines
		scaleUp(w, 3, func(pods []*pod) func() { defer w.sleep(4 * s); return w.overload(pods) }, 26*s)
		w.watch(35 * s)
	}
}

func replaceAll(w *world, n int) {
	pods := w.start(n)
	w.fault()
	w.destroy(pods)
	w.add(n)
	w.watch(30*s + w.dns)
}

func recreateAll(w *world) {
	w.cache(30 * s)
	pods := w.start(3)
	w.fault()
	w.remove(pods)
	w.awaitEnd(pods)
	w.add(3)
	w.watch(55 * s)
}

func deleteAll(w *world, delay time.Duration) {
	w.cache(30 * s)
	pods := w.start(3)
	w.fault()
	w.remove(pods)
	w.sleep(delay)
	w.add(3)
	w.watch(60*s + sessionTTL) // the caches list the old pods for 30 s after their end
}

// split hides three pods from three new ones, which then form a second cluster. It calls meanwhile
// before the network heals.
func split(w *world, meanwhile func(added []*pod)) {
	pods := w.start(3)
	w.fault()
	w.block(pods)
	w.unlist(pods)
	w.sleep(w.dns)
	added := w.add(3)
	w.sleep(30 * s)
	w.list(pods)
	meanwhile(added)
	w.sleep(w.dns)
	w.heal()
	w.watch(afterSplit)
}

func loseVolumes(w *world, n int) {
	w.durable = true
	w.start(3)
	w.fault()
	lost := w.pick(n, 0)
	w.destroy(lost)
	for _, p := range lost {
		w.must(os.RemoveAll(w.volume(p)))
	}
	w.wiped = len(w.alive()) == 0
	w.recreate(lost)
	w.watch(40 * s)
}

// cutStateful cuts off two voters of five pods for 60 s, and calls meanwhile after 15 s.
func cutStateful(w *world, meanwhile func(rest []*pod)) {
	w.durable = true
	pods := w.start(5)
	w.fault()
	zone := w.pick(2, 0)
	w.partition(zone)
	w.sleep(15 * s)
	meanwhile(without(pods, zone))
	w.sleep(45 * s)
	w.heal()
	w.watch(40 * s)
}

// shrink scales three pods down to n, one at a time.
func shrink(w *world, n int) []*pod {
	pods := w.start(3)
	for ; len(pods) > n; pods = pods[:len(pods)-1] {
		w.remove(pods[len(pods)-1:])
		w.awaitEnd(pods[len(pods)-1:])
	}
	w.sleep(3 * s)
	w.fault()
	return pods
}

func small(w *world, n int) []*pod {
	w.expect = n
	defer w.fault()
	return w.start(n)
}

func without(pods, some []*pod) []*pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *pod) bool { return slices.Contains(some, p) })
}
