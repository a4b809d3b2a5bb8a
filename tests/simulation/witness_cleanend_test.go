package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file has holders that a record with a clean end could hide.

// wantSoleHolder fails the test unless m gets the key of held, and only after held has ended.
func (w witnessed) wantSoleHolder(held *distlock.Lock, m *world.Member) {
	w.T.Helper()
	second, err := m.Cluster().Lock(w.Until(time.Minute), held.Key())
	w.Succeeds(err)
	if held.Err() == nil || second.Fence() <= held.Fence() {
		w.Errorf("fence %d is granted after %d, whose error is %v", second.Fence(), held.Fence(), held.Err())
	}
}

// A command holds the key that a job with shards has used, and is cut off while the pods restart.
func TestVirtualACleanEndCountsTheKeyOfShards(t *testing.T) {
	for _, hasPeers := range []bool{false, true} {
		t.Run(fmt.Sprint("Peers ", hasPeers), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				template := []func(*podSet, *world.Member){withStore(w.store)}
				if hasPeers {
					template = append(template, withPeers)
				}
				s := w.deploy(1, template...)
				pod, command := s.all()[0], w.NewMember()
				command.Config.NoVote, command.Config.SessionTTL, command.Config.Peers = true, defaultTTL, []string{pod.Config.Bind}
				command.Start()
				_ = pod.Cluster().RunShards(w.Until(world.AMoment), "orders", 4, func(ctx context.Context, _ int) error {
					<-ctx.Done()
					return nil
				})
				held, next := command.Lock("orders"), w.pods(1)[0]
				w.Net.Isolate(command.IP)
				s.stopPods(pod)
				if r := w.record(); r.HasEnded() && held.Err() == nil {
					w.Errorf("the record is %+v while a lock is held", r)
				}
				if hasPeers {
					next.Config.Peers = []string{next.Config.Bind}
				}
				next.Start()
				w.wantSoleHolder(held, next)
			})
		})
	}
}

// A second program of the service has no Witness. After a clean end it joins the next cluster, or
// founds it, which then leaves the record as it is. Later it is cut off, and the pods restart.
func TestVirtualAWorkerWithoutTheWitnessStaysTheOnlyHolder(t *testing.T) {
	for _, founds := range []bool{false, true} {
		t.Run(fmt.Sprint("founds ", founds), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				s := w.deploy(1, withPeers, withStore(w.store))
				s.stopPods(s.all()...)
				worker := w.NewMember()
				worker.Config.SessionTTL, worker.Config.Discover = defaultTTL, s.lookUp
				if founds {
					worker.Config.Expect = 1
					s.locked(func() { s.pods = []*world.Member{worker} })
					w.run(2*defaultTTL, worker)
				} else {
					worker.Start()
				}
				pods := []*world.Member{s.startPod(), s.startPod(), s.startPod()}
				w.run(world.AfterTerminationReports, w.Running()...)
				s.locked(func() { s.pods = pods })
				time.Sleep(2 * world.DefaultTimeout)
				if r := w.record(); r.HasEnded() != founds {
					w.Fatalf("the record is %+v", r)
				}
				if warns := countWarnings(pods[0], "runs without its witness") > 0; warns != founds {
					w.Errorf("a pod warns of a cluster without its witness: %v", warns)
				}

				held := worker.Lock("key")
				w.Net.Isolate(worker.IP)
				var crashes sync.WaitGroup
				for _, m := range pods {
					crashes.Go(m.Crash)
				}
				crashes.Wait()
				for _, m := range pods {
					m.Start()
				}
				w.wantSoleHolder(held, pods[0])
			})
		})
	}
}

// The termination is already committed when the first write fails, so only the record is missing.
func TestVirtualACleanShutdownOutlastsAFewFailedWrites(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		var failures atomic.Int64
		o := startPersistent(w, 1, delayedWitness{world.NewTable(), func(_ context.Context, isSwap bool) error {
			if isSwap && failures.Add(-1) >= 0 {
				return errors.New("connection reset")
			}
			return nil
		}})
		time.Sleep(100 * time.Millisecond) // between two checks for a terminated cluster
		failures.Store(3)
		o.LeaveInTurn(o.all...)
		if r := o.ReadRecord(o.store); !r.HasEnded() {
			o.Errorf("the record is %+v, want a clean shutdown", r)
		}
	})
}
