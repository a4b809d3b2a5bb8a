package simulation_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file is about the two times in the record: W and SessionTTL.

// awaitLongTimeout waits until voters that have just started on three machines have the long W.
func (w witnessed) awaitLongTimeout() {
	w.T.Helper()
	w.awaitRecordedTimeout(world.LongWitnessTimeout, world.LongTimeoutAfter+2*world.AMoment)
}

func (w witnessed) awaitRecordedTimeout(want, limit time.Duration) time.Duration {
	w.T.Helper()
	began := time.Now()
	for ; w.record().Timeout != want; time.Sleep(time.Second / 4) {
		if time.Since(began) >= limit {
			w.Fatalf("the record's W is %s after %s, want %s", w.record().Timeout, limit, want)
		}
	}
	return time.Since(began)
}

func TestVirtualAPlatformKeepsAnExplicitTimeout(t *testing.T) {
	// The first one equals the default.
	for size, timeout := range map[int]time.Duration{3: witnessedTimeout, 1: 3 * witnessedTimeout} {
		t.Run(fmt.Sprint(size, " machines"), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				w.run(time.Second, w.pods(size, onOwnMachine, witnessTimeoutOf(timeout))...)
				time.Sleep(world.LongTimeoutAfter + 3*timeout)
				w.awaitRecordedTimeout(timeout, 0)
			})
		})
	}
}

// A third machine comes, and is drained. Then the machine that has got two voters dies.
func TestVirtualTheTimeoutFollowsTheMachines(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(4, onOwnMachine, func(m *world.Member) { m.Config.SessionTTL = defaultTTL })
		platformOf(pods[3]).machine = platformOf(pods[0]).machine
		w.run(time.Second, pods[:2]...)
		time.Sleep(world.AMoment)
		w.awaitRecordedTimeout(world.DefaultTimeout, 0)
		w.run(time.Second, pods[2])
		time.Sleep(world.LongTimeoutAfter - world.AMoment)
		w.awaitRecordedTimeout(world.DefaultTimeout, 0)
		w.awaitRecordedTimeout(world.LongWitnessTimeout, 2*world.AMoment)

		w.run(time.Second, pods[3])
		held := pods[1].Lock("held")
		time.Sleep(time.Minute) // the term's time with the long W must not count
		w.Succeeds(pods[2].Leave(w.Until(world.AMoment)))
		took := w.awaitRecordedTimeout(world.DefaultTimeout, 2*world.LongWitnessTimeout)
		w.WantBetween("the fall of W", took, world.LongWitnessTimeout-world.AMoment, world.LongWitnessTimeout+3*world.AMoment)
		for _, m := range w.Running() {
			if left := m.Node().Witness.Lease.Left(w.record().Cluster); left > world.DefaultTimeout {
				w.Errorf("%s still has a lease of %s", m.Config.Name, left)
			}
		}
		w.wantHeld(held)

		for _, m := range []*world.Member{pods[0], pods[3]} {
			w.Net.Isolate(m.IP)
			m.Crash()
		}
		w.run(world.DefaultTimeout+defaultTTL+world.TakeoverSlack, pods[1])
	})
}

// A process with a long SessionTTL does not prolong each later grace period.
func TestVirtualTheRecordedSessionTTLFalls(t *testing.T) {
	withWitness(t, func(w witnessed) {
		const long = 20 * time.Second
		pods := w.pods(3, witnessTimeoutOf(witnessedTimeout))
		pods[0].Config.SessionTTL = long
		w.run(time.Second, pods[0])
		pods[0].Crash()
		pods[1].Start()
		time.Sleep(witnessedTimeout + long - time.Second)
		if r := w.record(); r.Takeovers != 1 || r.SessionTTL != long {
			w.Fatalf("the record is %+v during the grace period", r)
		}
		w.run(world.TakeoverSlack+time.Second, pods[1])
		w.Within(2*witnessedTimeout, "the SessionTTL falls", func() bool { return w.record().SessionTTL == witnessedTTL })
		pods[1].Crash()
		w.run(witnessedTakeover, pods[2])
	})
}

// All pods have vanished, and the operator removes WitnessTimeout to shorten the wait.
func TestVirtualJoinWaitsForTheRecordedTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old := w.pods(1, witnessTimeoutOf(world.LongWitnessTimeout))[0]
		w.run(time.Second, old)
		old.Crash()

		impatient := w.pods(1, func(m *world.Member) { m.Config.JoinTimeout = world.AMoment })[0]
		began := time.Now()
		w.WantFailure("Join", impatient.Join(context.Background()), "", distlock.ErrNoQuorum)
		w.WantBetween("a Join with a JoinTimeout", time.Since(began), world.AMoment, world.AMoment+time.Second)

		began = time.Now()
		w.Succeeds(w.pods(1)[0].Join(context.Background()))
		w.WantBetween("Join", time.Since(began), world.LongWitnessTimeout, world.LongWitnessTimeout+witnessedTTL+world.TakeoverSlack)
		w.awaitRecordedTimeout(witnessedTimeout, 0)
	})
}

// Two replicas have the short W. The third pod of their rollout must not raise it, because a dead
// machine would then cost minutes.
func TestVirtualARolloutOfTwoReplicasKeepsTheShortTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(4, onOwnMachine, world.DefaultSessionTTL)
		w.run(time.Second, pods[:2]...)
		time.Sleep(world.LongTimeoutAfter)
		for i, old := range pods[:2] {
			w.run(time.Second, pods[2+i])
			w.Within(world.AMoment, "three voters", func() bool { return w.VoterCount() == 3 })
			time.Sleep(world.AMoment)
			w.Succeeds(old.Leave(w.Until(world.AMoment)))
		}
		time.Sleep(2 * time.Minute)
		pods[2].DieWithMachine()
		w.run(world.DefaultTimeout+defaultTTL+world.TakeoverSlack, pods[3])
	})
}

// Three pods restart together, and die within that second. Kubernetes gives its times in whole
// seconds, so it cannot show that they have ended, and the next takeover must wait for W.
func TestVirtualAFastCrashLoopKeepsTheShortTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.threeOnOwnMachines()
		for _, m := range all {
			m.Crash()
		}
		for _, m := range all {
			m.Start()
		}
		w.Within(world.AMoment, "three new voters", func() bool { return w.record().Takeovers == 1 && w.VoterCount() == 3 })
		time.Sleep(time.Second)
		for _, m := range all {
			m.Crash()
		}
		w.run(world.DefaultTimeout+defaultTTL+world.TakeoverSlack, w.pods(1, onOwnMachine, world.DefaultSessionTTL)...)
	})
}
