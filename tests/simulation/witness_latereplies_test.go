package simulation_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file has a witness that reads at once, but needs time for a swap.

// lateSwaps delays each swap, and then its reply.
type lateSwaps struct {
	distlock.Witness
	before, after time.Duration
}

func (l lateSwaps) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	world.SleepWithin(ctx, l.before)
	defer world.SleepWithin(ctx, l.after)
	return l.Witness.Swap(ctx, group, version, record)
}

func withLateSwaps(before, after time.Duration) func(*podSet, *world.Member) {
	return func(s *podSet, m *world.Member) { m.Config.Witness = lateSwaps{s.store, before, after} }
}

func TestVirtualATakeoverOutwaitsSlowSwaps(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(1, withStore(w.store))
		s.all()[0].Crash()
		s.change(withLateSwaps(5500*time.Millisecond, 0)) // longer than the life of a first call
		w.run(90*time.Second, s.startPod())
	})
}

// A client makes no call after its proof, so a failure of that time would stay.
func TestVirtualASlowProofLeavesNoFailure(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(5, withStore(w.store))
		s.change(withLateSwaps(4*time.Second, 0))
		client := s.startPod()
		time.Sleep(world.DefaultTimeout)
		w.run(time.Second, client)
		w.Succeeds(client.Node().Witness.Failure())
	})
}

func TestVirtualAFounderThatLeavesDuringItsSwapMarksItself(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deploy(1, withLateSwaps(0, 300*time.Millisecond), withTimeout(world.LongWitnessTimeout))
		s.stopPods(s.all()...)
		founder := s.startPod()
		w.Within(time.Second, "the swap", func() bool { return !w.record().HasEnded() })
		s.stopPods(founder)
		w.run(defaultTTL+world.AMoment, s.startPod())
	})
}
