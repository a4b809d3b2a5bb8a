package simulation_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// This file is about the two times in the record: W and SessionTTL.

// longTimeoutAfter is how old the voters must be before a leader chooses the long W.
const longTimeoutAfter = time.Minute

// awaitLongTimeout waits until voters that have just started on three machines have the long W.
func (w witnessed) awaitLongTimeout() {
	w.t.Helper()
	w.awaitRecordedTimeout(longWitnessTimeout, longTimeoutAfter+2*aMoment)
}

func (w witnessed) awaitRecordedTimeout(want, limit time.Duration) time.Duration {
	w.t.Helper()
	began := time.Now()
	for ; w.record().Timeout != want; time.Sleep(time.Second / 4) {
		if time.Since(began) >= limit {
			w.fatalf("the record's W is %s after %s, want %s", w.record().Timeout, limit, want)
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
				time.Sleep(longTimeoutAfter + 3*timeout)
				w.awaitRecordedTimeout(timeout, 0)
			})
		})
	}
}

// A third machine comes, and is drained. Then the machine that has got two voters dies.
func TestVirtualTheTimeoutFollowsTheMachines(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(4, onOwnMachine, func(m *member) { m.cfg.SessionTTL = defaultTTL })
		pods[3].stubPlatform().machine = pods[0].stubPlatform().machine
		w.run(time.Second, pods[:2]...)
		time.Sleep(aMoment)
		w.awaitRecordedTimeout(defaultTimeout, 0)
		w.run(time.Second, pods[2])
		time.Sleep(longTimeoutAfter - aMoment)
		w.awaitRecordedTimeout(defaultTimeout, 0)
		w.awaitRecordedTimeout(longWitnessTimeout, 2*aMoment)

		w.run(time.Second, pods[3])
		held := pods[1].lock("held")
		time.Sleep(time.Minute) // the term's time with the long W must not count
		w.succeeds(pods[2].leave(w.until(aMoment)))
		took := w.awaitRecordedTimeout(defaultTimeout, 2*longWitnessTimeout)
		w.wantBetween("the fall of W", took, longWitnessTimeout-aMoment, longWitnessTimeout+3*aMoment)
		for _, m := range w.running() {
			if left := m.ownNode().Witness.Lease.Left(w.record().Cluster); left > defaultTimeout {
				w.errorf("%s still has a lease of %s", m.cfg.Name, left)
			}
		}
		w.wantHeld(held)

		for _, m := range []*member{pods[0], pods[3]} {
			w.net.Isolate(m.ip)
			m.crash()
		}
		w.run(defaultTimeout+defaultTTL+takeoverSlack, pods[1])
	})
}

// A process with a long SessionTTL does not prolong each later grace period.
func TestVirtualTheRecordedSessionTTLFalls(t *testing.T) {
	withWitness(t, func(w witnessed) {
		const long = 20 * time.Second
		pods := w.pods(3, witnessTimeoutOf(witnessedTimeout))
		pods[0].cfg.SessionTTL = long
		w.run(time.Second, pods[0])
		pods[0].crash()
		pods[1].callStart()
		time.Sleep(witnessedTimeout + long - time.Second)
		if r := w.record(); r.Takeovers != 1 || r.SessionTTL != long {
			w.fatalf("the record is %+v during the grace period", r)
		}
		w.run(takeoverSlack+time.Second, pods[1])
		w.within(2*witnessedTimeout, "the SessionTTL falls", func() bool { return w.record().SessionTTL == witnessedTTL })
		pods[1].crash()
		w.run(witnessedTakeover, pods[2])
	})
}

// All pods have vanished, and the operator removes WitnessTimeout to shorten the wait.
func TestVirtualJoinWaitsForTheRecordedTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old := w.pods(1, witnessTimeoutOf(longWitnessTimeout))[0]
		w.run(time.Second, old)
		old.crash()

		impatient := w.pods(1, func(m *member) { m.cfg.JoinTimeout = aMoment })[0]
		began := time.Now()
		w.wantFailure("Join", impatient.join(context.Background()), "", distlock.ErrNoQuorum)
		w.wantBetween("a Join with a JoinTimeout", time.Since(began), aMoment, aMoment+time.Second)

		began = time.Now()
		w.succeeds(w.pods(1)[0].join(context.Background()))
		w.wantBetween("Join", time.Since(began), longWitnessTimeout, longWitnessTimeout+witnessedTTL+takeoverSlack)
		w.awaitRecordedTimeout(witnessedTimeout, 0)
	})
}

// Two replicas have the short W. The third pod of their rollout must not raise it, because a dead
// machine would then cost minutes.
func TestVirtualARolloutOfTwoReplicasKeepsTheShortTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		pods := w.pods(4, onOwnMachine, defaultSessionTTL)
		w.run(time.Second, pods[:2]...)
		time.Sleep(longTimeoutAfter)
		for i, old := range pods[:2] {
			w.run(time.Second, pods[2+i])
			w.within(aMoment, "three voters", func() bool { return w.voterCount() == 3 })
			time.Sleep(aMoment)
			w.succeeds(old.leave(w.until(aMoment)))
		}
		time.Sleep(2 * time.Minute)
		pods[2].dieWithMachine()
		w.run(defaultTimeout+defaultTTL+takeoverSlack, pods[3])
	})
}

// Three pods restart together, and die within that second. Kubernetes gives its times in whole
// seconds, so it cannot show that they have ended, and the next takeover must wait for W.
func TestVirtualAFastCrashLoopKeepsTheShortTimeout(t *testing.T) {
	withWitness(t, func(w witnessed) {
		all := w.threeOnOwnMachines()
		for _, m := range all {
			m.crash()
		}
		for _, m := range all {
			m.callStart()
		}
		w.within(aMoment, "three new voters", func() bool { return w.record().Takeovers == 1 && w.voterCount() == 3 })
		time.Sleep(time.Second)
		for _, m := range all {
			m.crash()
		}
		w.run(defaultTimeout+defaultTTL+takeoverSlack, w.pods(1, onOwnMachine, defaultSessionTTL)...)
	})
}
