package simulation_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// This file has holders that a record with a clean end could hide.

// wantSoleHolder fails the test unless m gets the key of held, and only after held has ended.
func (w witnessed) wantSoleHolder(held *distlock.Lock, m *member) {
	w.t.Helper()
	second, err := m.cluster().Lock(w.until(time.Minute), held.Key())
	w.succeeds(err)
	if held.Err() == nil || second.Fence() <= held.Fence() {
		w.errorf("fence %d is granted after %d, whose error is %v", second.Fence(), held.Fence(), held.Err())
	}
}

// A command holds the key that a job with shards has used, and is cut off while the pods restart.
func TestVirtualACleanEndCountsTheKeyOfShards(t *testing.T) {
	for _, hasPeers := range []bool{false, true} {
		t.Run(fmt.Sprint("Peers ", hasPeers), func(t *testing.T) {
			withWitness(t, func(w witnessed) {
				template := []func(*podSet, *member){withStore(w.store)}
				if hasPeers {
					template = append(template, withPeers)
				}
				s := w.deploy(1, template...)
				pod, command := s.all()[0], w.newMember()
				command.cfg.NoVote, command.cfg.SessionTTL, command.cfg.Peers = true, defaultTTL, []string{pod.cfg.Bind}
				command.callStart()
				_ = pod.cluster().RunShards(w.until(aMoment), "orders", 4, func(ctx context.Context, _ int) error {
					<-ctx.Done()
					return nil
				})
				held, next := command.lock("orders"), w.pods(1)[0]
				w.net.Isolate(command.ip)
				s.stopPods(pod)
				if r := w.record(); r.HasEnded() && held.Err() == nil {
					w.errorf("the record is %+v while a lock is held", r)
				}
				if hasPeers {
					next.cfg.Peers = []string{next.cfg.Bind}
				}
				next.callStart()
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
				worker := w.newMember()
				worker.cfg.SessionTTL, worker.cfg.Discover = defaultTTL, s.lookUp
				if founds {
					worker.cfg.Expect = 1
					s.locked(func() { s.pods = []*member{worker} })
					w.run(2*defaultTTL, worker)
				} else {
					worker.callStart()
				}
				pods := []*member{s.startPod(), s.startPod(), s.startPod()}
				w.run(afterTerminationReports, w.running()...)
				s.locked(func() { s.pods = pods })
				time.Sleep(2 * defaultTimeout)
				if r := w.record(); r.HasEnded() != founds {
					w.fatalf("the record is %+v", r)
				}
				if warns := pods[0].countWarnings("runs without its witness") > 0; warns != founds {
					w.errorf("a pod warns of a cluster without its witness: %v", warns)
				}

				held := worker.lock("key")
				w.net.Isolate(worker.ip)
				var crashes sync.WaitGroup
				for _, m := range pods {
					crashes.Go(m.crash)
				}
				crashes.Wait()
				for _, m := range pods {
					m.callStart()
				}
				w.wantSoleHolder(held, pods[0])
			})
		})
	}
}
