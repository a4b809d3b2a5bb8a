package simulation_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests cover a start deadline that is shorter than a takeover.

// startDeadline is uber fx's default.
const startDeadline = 15 * time.Second

// replacements starts a cluster of one, and returns it along with n processes that haven't started.
// They only know it from the witness.
func replacements(w witnessed, n int) (old *world.Member, fresh []*world.Member) {
	all := w.pods(1+n, world.DefaultSessionTTL, func(m *world.Member) {
		m.Config.Peers, m.Config.Expect, m.Config.JoinTimeout = nil, 0, 0
		m.Config.Insecure, m.Config.Secret = false, strings.Repeat("Qz7m", 8)
	})
	w.run(time.Minute, all[0])
	return all[0], all[1:]
}

func TestVirtualJoinReturnsBeforeALateTakeover(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old, fresh := replacements(w, 1)
		old.DieWithMachine()
		ctx := w.Until(startDeadline)
		w.Succeeds(fresh[0].Join(ctx))
		w.Succeeds(ctx.Err())
		w.run(time.Minute, fresh[0])
		w.WantLogged("Join returns before this process has joined")
	})
}

// The default takeover comes after 20 s, and the session a moment later.
func TestVirtualJoinSucceedsWithADeadlineCloseToTheTakeover(t *testing.T) {
	for _, ms := range []time.Duration{20_000, 20_100, 21_000, 22_500} {
		deadline := ms * time.Millisecond
		t.Run(deadline.String(), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				old, fresh := replacements(w, 1)
				old.DieWithMachine()
				w.Succeeds(fresh[0].Join(w.Until(deadline)))
				w.run(time.Minute, fresh[0])
			})
		})
	}
}

func TestVirtualJoinWaitsForATakeoverWithinItsDeadline(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"the default timeout": 0, "a longer timeout in the record": 2 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				all := w.pods(2, world.DefaultSessionTTL, func(m *world.Member) {
					m.Config.Peers, m.Config.Expect, m.Config.JoinTimeout = nil, 0, 0
				})
				all[0].Config.WitnessTimeout = timeout
				w.run(time.Minute, all[0])
				all[0].DieWithMachine()
				w.Succeeds(all[1].Join(context.Background()))
				w.run(time.Second, all[1])
			})
		})
	}
}

// Join's error is what stops the rollout of a misconfigured release.
func TestVirtualJoinFailsBesideAClusterThatItCannotReach(t *testing.T) {
	withWitness(t, func(w witnessed) {
		_, fresh := replacements(w, 2)
		fresh[0].Config.Secret = strings.Repeat("Kp2w", 8)
		w.Net.Isolate(fresh[1].IP)
		for _, m := range fresh {
			err := m.Join(w.Until(startDeadline))
			w.WantFailure("Join", err, "check Bind, Advertise and Secret", distlock.ErrNoQuorum, context.DeadlineExceeded)
		}
	})
}

// Nobody is left to receive the error, so the Cluster must stop, as it does after Start.
func TestVirtualAPermanentErrorAfterAnEarlyJoinStopsTheCluster(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old, fresh := replacements(w, 2)
		old.DieWithMachine()
		fresh[1].Config.Name = fresh[0].Config.Name
		fresh[0].Start()
		time.Sleep(2 * time.Second)
		w.Succeeds(fresh[1].Join(w.Until(10 * time.Second)))
		w.run(time.Minute, fresh[0])
		w.Within(time.Minute, "the second process stops", func() bool { return fresh[1].Cluster().Err() != nil })
		w.WantFailure("Err", fresh[1].Cluster().Err(), "", distlock.ErrNameTaken)
	})
}

func TestVirtualWaitReadySaysHowLongATakeoverNeeds(t *testing.T) {
	withWitness(t, func(w witnessed) {
		old, fresh := replacements(w, 2)
		old.DieWithMachine()
		err := fresh[0].Start().WaitReady(w.Until(startDeadline))
		w.WantFailure("WaitReady", err, "exiting restarts this wait, so allow ", distlock.ErrNoQuorum, context.DeadlineExceeded)
		time.Sleep(time.Second)
		w.WantLogged("the start deadline is too short")
		fresh[0].DieWithMachine()

		_, text, _ := strings.Cut(err.Error(), "so allow ")
		allow, err := time.ParseDuration(strings.Fields(text)[0])
		w.Succeeds(err)
		began := time.Now()
		w.Succeeds(fresh[1].Start().WaitReady(w.Until(allow)))
		w.WantBetween("the advised time", allow, time.Since(began), time.Since(began)+10*time.Second)
	})
}
