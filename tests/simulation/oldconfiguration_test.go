package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// Two of three voters are lost permanently. The operator calls Reform on a client, which runs no
// Raft.
func TestVirtualReformOnAClient(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3)
		w.add(1, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		voter, client := w.members[w.rng.IntN(3)], w.members[3]
		for _, m := range w.members[:3] {
			if m != voter {
				m.crash()
			}
		}
		time.Sleep(time.Duration(5+w.rng.IntN(20)) * time.Second)
		if err := client.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		w.unlock(client.lock("k"))
		w.unlock(voter.lock("k"))
	})
}

// One of three voters is isolated until a standby has replaced it. Then two voters die, and the
// partition heals. The first voter still counts itself and the survivor as a quorum. The cluster
// recovers by itself if the dead processes restart in place, and otherwise after Reform on either
// process.
func TestVirtualVoterWithAnOldConfiguration(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(4)
		w.startVoters(3)
		survivor := w.leader()
		var cutOff *member
		var lost []*member
		for _, m := range w.others(survivor) {
			if cutOff == nil && m.cluster().Status().Role == distlock.Voter {
				cutOff = m
			} else {
				lost = append(lost, m)
			}
		}
		w.net.Isolate(cutOff.ip)
		time.Sleep(40 * time.Second) // the voter is replaced after 20 s
		for _, m := range lost {
			m.crash()
		}
		time.Sleep(5 * time.Second)
		w.net.HealAll()
		time.Sleep(time.Duration(w.rng.IntN(10)) * time.Second)
		caller := survivor
		switch w.seed % 3 {
		case 0:
			for _, m := range lost {
				m.begin()
			}
		case 1:
			caller = cutOff
			fallthrough
		case 2:
			if err := caller.cluster().Reform(w.until(10 * time.Second)); err != nil {
				w.fatalf("Reform: %v", err)
			}
		}
		w.unlock(cutOff.lock("k"))
		w.unlock(survivor.lock("k"))
	})
}

// All voters are lost with their machines. Only a NoVote client survives, and a new process waits
// for peers. After Reform on the client, the two form a cluster with the new process as its voter.
func TestVirtualReformOnTheLastClient(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(3)
		w.add(1, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		client := w.members[3]
		for _, m := range w.members[:3] {
			m.crash()
		}
		w.add(1, func(m *member) { m.cfg.Expect, m.cfg.JoinTimeout = 3, time.Hour })
		replacement := w.members[4]
		replacement.begin()
		time.Sleep(time.Duration(5+w.rng.IntN(60)) * time.Second)
		if err := client.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		<-replacement.joining.done
		w.unlock(client.lock("k"))
		w.unlock(replacement.lock("k"))
	})
}

// A cluster has ended, and too few processes remain to bootstrap the next one. Reform bootstraps it
// with the remaining processes.
func TestVirtualReformWithoutEnoughProcesses(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(4, func(m *member) { m.cfg.Expect, m.cfg.JoinTimeout = 4, time.Hour })
		w.startVoters(3)
		var voters []*member
		for _, m := range w.members {
			if m.cluster().Status().Role == distlock.Voter {
				voters = append(voters, m)
			}
		}
		lost := voters[:2]
		for _, m := range lost {
			m.crash()
		}
		for _, m := range lost { // each restart proves that the old voter is dead
			m.begin()
			time.Sleep(10 * time.Second)
			m.crash()
		}
		left := w.running()
		time.Sleep(time.Duration(5+w.rng.IntN(60)) * time.Second)
		if err := left[0].cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		for _, m := range left {
			w.unlock(m.lock("k"))
		}
	})
}
