package simulation_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
)

// loseTwo starts three durable voters and crashes two. It returns the survivor, the crashed voters,
// and a lock that the survivor held.
func (w *world) loseTwo() (survivor *member, lost []*member, old *distlock.Lock) {
	w.add(3, onDisk)
	w.startVoters(3)
	survivor = w.members[w.rng.IntN(3)]
	old = survivor.lock("old")
	time.Sleep(time.Duration(w.rng.IntN(20)) * time.Second)
	lost = w.others(survivor)
	for _, m := range lost {
		m.crash()
	}
	w.within(10*time.Second, "the survivor has lost its session", func() bool { return old.Err() != nil })
	return survivor, lost, old
}

// Two of three durable voters are lost. After Reform the survivor serves alone. The lost voters
// return with their directories and would be a quorum of the old cluster. They must join the new
// one, even if no process that took part in Reform still runs.
func TestVirtualReformOfADurableCluster(t *testing.T) {
	virtual(t, 6, func(w *world) {
		survivor, lost, old := w.loseTwo()
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		l := survivor.lock("k")
		if l.Fence() <= old.Fence() {
			w.errorf("fence %d after fence %d", l.Fence(), old.Fence())
		}
		w.unlock(l)
		if kept, _ := filepath.Glob(filepath.Join(survivor.cfg.DataDir, "given-up-*", "*")); len(kept) == 0 {
			w.errorf("no copy of the old log is kept")
		}
		switch w.rng.IntN(3) {
		case 0:
			survivor.crash()
			survivor.begin()
			<-survivor.joining.done
		case 1:
			w.add(1, onDisk)
			later := w.members[3]
			later.begin()
			<-later.joining.done
			w.within(time.Minute, "another process is a voter", func() bool { return testhook.Inspect(later.cluster()).Node.LocalRaft.Runs() })
			if err := survivor.leave(w.until(time.Minute)); err != nil {
				w.fatalf("leave: %v", err)
			}
			survivor = later
		}
		for _, m := range lost {
			m.begin()
		}
		for _, m := range lost {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
			want, _ := openCluster(testhook.Inspect(survivor.cluster()).Node)
			if got, _ := openCluster(testhook.Inspect(m.cluster()).Node); got != want {
				w.errorf("%s belongs to another cluster", m.cfg.Name)
			}
		}
		w.recovers(time.Minute)
	})
}

// Two of three durable voters are lost, and the survivor has restarted. Its Join does not return,
// so the application cannot call Reform. The operator writes the file "reform" instead.
func TestVirtualReformByAFile(t *testing.T) {
	virtual(t, 2, func(w *world) {
		survivor, lost, _ := w.loseTwo()
		time.Sleep(10 * time.Second) // lets the survivor store the member list
		survivor.crash()
		survivor.begin()
		time.Sleep(fixture.JoinLogInterval + time.Second)
		_, line, _ := strings.Cut(w.logs.String(), "still joining")
		line, _, _ = strings.Cut(line, "\n")
		if addr := lost[0].ip + ":7950"; strings.Count(line, addr) != 1 {
			w.errorf("the log does not name %s once: %s", addr, line)
		}
		gone := lost[0].cfg.Name + "\n" + lost[1].cfg.Name + "\n"
		file := filepath.Join(survivor.cfg.DataDir, "reform")
		if err := os.WriteFile(file, []byte(gone), 0o600); err != nil {
			w.fatalf("%v", err)
		}
		<-survivor.joining.done
		if survivor.joining.err != nil {
			w.fatalf("join: %v", survivor.joining.err)
		}
		w.unlock(survivor.lock("k"))
		if _, err := os.Stat(file); !os.IsNotExist(err) {
			w.errorf("the file is still there: %v", err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil { // by mistake
			w.fatalf("%v", err)
		}
		w.within(10*time.Second, "a file beside a leader is removed", func() bool { _, err := os.Stat(file); return os.IsNotExist(err) })
		if !strings.Contains(survivor.cluster().Status().Leader, survivor.cfg.Name) {
			w.errorf("the file has changed something beside a leader")
		}
	})
}

// Three of five machines are lost. The operator calls Reform on one survivor, which is killed
// before the new cluster opens and restarts in place. It bootstraps a cluster of two, although
// Expect is three.
func TestVirtualReformIsInterrupted(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(5)
		w.startVoters(3)
		var voters, rest []*member
		for _, m := range w.members {
			if m.cluster().Status().Role == distlock.Voter {
				voters = append(voters, m)
			} else {
				rest = append(rest, m)
			}
		}
		caller, other := voters[0], rest[0]
		for _, m := range []*member{voters[1], voters[2], rest[1]} {
			m.crash()
		}
		time.Sleep(20 * time.Second)
		if err := caller.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		time.Sleep(time.Duration(w.rng.IntN(1000)) * time.Millisecond)
		caller.crash()
		caller.cfg.JoinTimeout = time.Hour
		caller.begin()
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		l, err := other.cluster().Lock(ctx, "k")
		if err != nil {
			w.fatalf("no lock within 3 minutes after Reform: %v", err)
		}
		w.unlock(l)
	})
}

// Two of three durable voters lose their directories and start with empty ones. Reform repairs the
// cluster, also if the operator names the missing voters.
func TestVirtualReformAfterLostDirectories(t *testing.T) {
	virtual(t, 4, func(w *world) {
		survivor, lost, old := w.loseTwo()
		for _, m := range lost {
			onDisk(m)
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		time.Sleep(time.Duration(w.rng.IntN(60)) * time.Second)
		if _, err := survivor.cluster().TryLock(w.until(2*time.Second), "k"); err == nil {
			w.fatalf("a lock without a majority")
		}
		var gone []string
		if w.rng.IntN(2) == 0 {
			gone = []string{lost[0].cfg.Name, lost[1].cfg.Name}
		}
		began := time.Now()
		if err := survivor.cluster().Reform(w.until(10*time.Second), gone...); err != nil {
			w.fatalf("Reform(%q): %v", gone, err)
		}
		for _, m := range lost {
			<-m.joining.done
		}
		for _, m := range w.members {
			if l := m.lock("k"); l.Fence() <= old.Fence() {
				w.errorf("fence %d after fence %d", l.Fence(), old.Fence())
			} else {
				w.unlock(l)
			}
		}
		if took := time.Since(began); took > 5*time.Second {
			w.errorf("all had a lock %s after Reform", took)
		}
	})
}

// All voters and standbys of a durable cluster are lost permanently. The clients that are left have
// been restarted, so the operator writes the file "reform" for one of them, with the names of the
// lost.
func TestLongReformByAFileOfAClient(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 2, func(w *world) {
		w.add(9, onDisk, func(m *member) { m.cfg.Expect = 3 })
		w.startVoters(3)
		w.within(time.Minute, "two standbys", func() bool {
			n := 0
			for _, m := range w.members {
				if testhook.Inspect(m.cluster()).Node.LocalRaft.Runs() {
					n++
				}
			}
			return n == 5
		})
		time.Sleep(20 * time.Second)
		var lost []string
		var left []*member
		for _, m := range w.members {
			if testhook.Inspect(m.cluster()).Node.LocalRaft.Runs() {
				lost = append(lost, m.cfg.Name)
			} else {
				left = append(left, m)
			}
		}
		for _, m := range w.members {
			m.crash()
		}
		for _, m := range left {
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		time.Sleep(20 * time.Second)
		file := filepath.Join(left[0].cfg.DataDir, "reform")
		if err := os.WriteFile(file, []byte(strings.Join(lost, "\n")), 0o600); err != nil {
			w.fatalf("%v", err)
		}
		for began := time.Now(); len(w.running()) < len(left) && time.Since(began) < 2*time.Minute; {
			time.Sleep(100 * time.Millisecond)
		}
		if n := len(w.running()); n != len(left) {
			w.fatalf("%d of %d processes have joined 2 minutes after the file \"reform\"", n, len(left))
		}
		w.recovers(20 * time.Second)
	})
}

// A survivor is isolated during Reform. When the partition heals, the operator calls Reform there
// too. The survivor must join the new cluster and not bootstrap a third one.
func TestVirtualReformOnALatecomer(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(5, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 2, 0)
		for _, m := range w.withRole(distlock.Voter)[:2] {
			m.crash()
		}
		late, early := w.running()[0], w.running()[1]
		w.net.Isolate(late.ip)
		time.Sleep(25 * time.Second)
		if err := early.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("%v", err)
		}
		w.unlock(early.lock("k"))
		if !strings.Contains(w.logs.String(), "cluster reformed") {
			w.errorf("the log does not say that all locks are lost")
		}
		w.net.HealAll()
		if err := late.cluster().Reform(w.until(10 * time.Second)); err == nil {
			w.errorf("Reform was accepted beside a cluster that grants locks")
		}
		w.recovers(10 * time.Second)
	})
}

// One of two survivors dies while they bootstrap the next cluster. Reform repairs that too.
func TestVirtualReformAfterADeathDuringBootstrap(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.net.SetDelays(5*time.Millisecond, time.Millisecond)
		w.add(4, onDisk)
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 1, 0)
		time.Sleep(5 * time.Second)
		for _, m := range w.withRole(distlock.Voter)[:2] {
			m.crash()
		}
		survivor, other := w.running()[0], w.running()[1]
		reform := func() {
			time.Sleep(12 * time.Second)
			if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
				w.fatalf("%v", err)
			}
		}
		reform()
		w.within(20*time.Second, "bootstrap begins", func() bool {
			cluster, _ := openCluster(testhook.Inspect(survivor.cluster()).Node)
			return !cluster.IsZero()
		})
		sleepUpTo(w.rng, 200*time.Millisecond)
		other.crash()
		reform()
		w.recovers(20 * time.Second)
	})
}

// An operator's script calls Reform on all survivors at about the same time.
func TestVirtualReformEverywhereBootstrapsOneCluster(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.net.SetDelays(500*time.Microsecond, 2*time.Millisecond)
		w.add(7, restarts, onDisk)
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 2, 2)
		for _, m := range w.withRole(distlock.Voter)[:2] {
			m.crash()
		}
		time.Sleep(3 * time.Second)
		var calls sync.WaitGroup
		for _, m := range w.running() {
			delay, ctx := randomDuration(w.rng, 60*time.Millisecond), w.until(20*time.Second)
			calls.Go(func() {
				time.Sleep(delay)
				w.note("%s: Reform: %v", m.cfg.Name, m.cluster().Reform(ctx))
			})
		}
		calls.Wait()
		w.recovers(time.Minute)
		if clusters := w.clusters(); len(clusters) != 1 {
			w.errorf("clusters: %v", clusters)
		}
	})
}

// A voter is isolated during Reform. When it returns, the new cluster has only members that it has
// never seen.
func TestVirtualALatecomerAsksUnknownSuccessors(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4)
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 1, 0)
		voters, standby := w.withRole(distlock.Voter), w.withRole(distlock.Standby)[0]
		w.net.Isolate(voters[0].ip)
		voters[1].crash()
		voters[2].crash()
		time.Sleep(5 * time.Second)
		if err := standby.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("%v", err)
		}
		w.unlock(standby.lock("k"))
		successor := w.newMember()
		successor.cfg.Peers = w.peers
		<-successor.begin().done
		w.leaveInTurn(standby)
		w.net.HealAll()
		w.recovers(time.Minute)
	})
}

// All voters and standbys of a durable cluster lose their directories, and all processes restart.
// The client keeps its directory but does not know the voters. Its log gives the remedy. An empty
// file "reform" repairs the cluster, because no process is missing.
func TestLongReformWithoutAnyVoter(t *testing.T) {
	onlyInLongTier(t)
	virtual(t, 3, func(w *world) {
		w.add(6, onDisk)
		w.startVoters(3)
		w.awaitRoles(time.Minute, 3, 2, 1)
		client := w.withRole(distlock.Client)[0]
		time.Sleep(10 * time.Second)
		for _, m := range w.members {
			m.crash()
		}
		for _, m := range w.members {
			if m != client {
				onDisk(m)
			}
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		wait := time.Duration(w.rng.IntN(60)) * time.Second
		time.Sleep(wait)
		if wait > advice.GoneAfter+time.Second && !strings.Contains(w.logs.String(), "file named reform") {
			w.errorf("the log does not say what to do")
		}
		if err := os.WriteFile(filepath.Join(client.cfg.DataDir, "reform"), nil, 0o600); err != nil {
			w.fatalf("%v", err)
		}
		for began := time.Now(); len(w.running()) < 6 && time.Since(began) < time.Minute; {
			time.Sleep(100 * time.Millisecond)
		}
		if n := len(w.running()); n != 6 {
			w.fatalf("%d of 6 processes have joined a minute after the file \"reform\"", n)
		}
	})
}

// Three of five durable voters are lost. One survivor restarts in place up to six times. Gossip
// still lists its earlier instances, but it must count as one voter and as one process of the next
// cluster.
func TestVirtualReformAfterRestarts(t *testing.T) {
	virtual(t, 6, func(w *world) {
		w.add(5, onDisk, func(m *member) { m.cfg.Voters, m.cfg.JoinTimeout = 5, time.Hour })
		w.startVoters(5)
		survivor, restarted := w.members[3], w.members[4]
		for _, m := range w.members[:3] {
			m.crash()
		}
		for range 1 + w.seed%6 {
			restarted.crash()
			restarted.begin()
			time.Sleep(3 * time.Second)
		}
		if err := survivor.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		l, err := survivor.cluster().Lock(w.until(10*time.Second), "k")
		if err != nil {
			w.fatalf("no lock after Reform: %v", err)
		}
		w.unlock(l)
	})
}

// One of three durable voters is isolated, and the operator calls Reform on it by mistake. The
// other two continue, and a client holds a lock. After the partition heals, those two restart, at
// once or in turn. While they have no leader, the first voter claims that their cluster has ended.
// They must keep their cluster and its lock.
func TestVirtualRestartAfterAWrongReform(t *testing.T) {
	virtual(t, 2, func(w *world) {
		longSessionTTL := func(m *member) { m.cfg.SessionTTL = 30 * time.Second }
		w.add(3, onDisk, longSessionTTL)
		w.add(1, longSessionTTL, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		client := w.members[3]
		first := w.rng.IntN(3)
		wrong, majority := w.members[first], []*member{w.members[(first+1)%3], w.members[(first+2)%3]}
		w.net.Isolate(wrong.ip)
		time.Sleep(10 * time.Second)
		if err := wrong.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		held := client.lock("k")
		cluster, _ := openCluster(testhook.Inspect(client.cluster()).Node)
		w.net.HealAll()
		sleepUpTo(w.rng, 5*time.Second)
		w.restart(majority, w.seed%2 == 0)
		for _, m := range append(majority, client) {
			if now, _ := openCluster(testhook.Inspect(m.cluster()).Node); now != cluster {
				w.errorf("%s has given up the cluster of the majority", m.cfg.Name)
			}
			if l, err := m.cluster().TryLock(w.until(5*time.Second), "k"); err == nil {
				w.errorf("%s has fence %d of a lock that the client holds with fence %d", m.cfg.Name, l.Fence(), held.Fence())
			}
		}
		if err := held.Err(); err != nil {
			w.errorf("the lock is lost: %v", err)
		}
	})
}

// restart stops members and starts them again, all at once or one after the other.
func (w *world) restart(members []*member, atOnce bool) {
	if atOnce {
		for _, m := range members {
			m.crash()
		}
	}
	for _, m := range members {
		if !atOnce {
			if err := m.leave(w.until(5 * time.Second)); err != nil {
				w.note("%s: leave: %v", m.cfg.Name, err)
			}
			sleepUpTo(w.rng, 3*time.Second)
		}
		m.begin()
		if !atOnce {
			<-m.joining.done
		}
	}
	for _, m := range members {
		<-m.joining.done
		if m.joining.err != nil {
			w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
		}
	}
}

// Peers has room for six processes, but only three run. Two of them are lost. The dashboard accepts
// only the names that it lists, so it must list everything that Reform requires.
func TestVirtualDashboardReformsDespiteUnusedAddresses(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(6, func(m *member) { m.cfg.Expect = fixture.DefaultExpect })
		w.joinAll(w.members[:3]...)
		w.awaitRoles(time.Minute, 3, 0, 0)
		survivor := w.members[0]
		w.unlock(survivor.lock("k"))
		w.members[1].crash()
		w.members[2].crash()
		var err error
		for range 2 { // a refusal may add names to the list
			gone := survivor.awaitOverview(time.Minute, "gone: ").Gone
			err = survivor.ownNode().Dashboard.ConfirmGone(context.Background(), "anna", gone)
			if err == nil {
				break
			}
			time.Sleep(5 * time.Second)
		}
		w.succeeds(err)
		w.recovers(20 * time.Second)
	})
}

// All voters are lost, and a new process tries to join their cluster. The gossip of the last client
// has missed that and lists the process without a cluster. Reform on the client must lower the
// Expect of that process, because the client cannot found a cluster.
func TestVirtualReformTellsAJoinerDespiteStaleGossip(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.add(1, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		for _, m := range w.members[:3] {
			m.crash()
		}
		w.add(1, func(m *member) { m.cfg.Expect = 3 })
		client, joiner := w.members[3], w.members[4]
		// Only the first exchange of gossip passes. The joiner learns of the cluster from it.
		var first atomic.Uint64
		w.net.SetLoss(joiner.ip, client.ip, 1)
		w.net.Tap(func(write simnet.Write) (int, simnet.Action) {
			if write.Kind != wire.KindGossip || write.From != joiner.ip {
				return 0, simnet.Deliver
			}
			first.CompareAndSwap(0, write.Stream)
			if first.Load() != write.Stream {
				return 0, simnet.Reset
			}
			return 0, simnet.Deliver
		})
		joiner.begin()
		w.within(2*time.Second, "the new process tries to join", func() bool {
			return strings.Contains(w.logs.String(), "exists; this process is waiting")
		})
		if err := client.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		w.net.Tap(nil)
		w.net.SetLoss(joiner.ip, client.ip, 0)
		w.within(30*time.Second, "the new process has joined", func() bool { return joiner.cluster() != nil })
		w.recovers(20 * time.Second)
	})
}

// The last voter has given up its cluster and waits for too many processes. It refuses the calls
// of a client that still belongs to that cluster. Reform on the client must lower its Expect too.
func TestVirtualReformTellsAProcessThatHasGivenUpCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, func(m *member) { m.cfg.Expect = 3 })
		w.add(1, func(m *member) { m.cfg.NoVote = true })
		w.startVoters(3)
		survivor, client := w.members[0], w.members[3]
		w.net.Tap(func(write simnet.Write) (int, simnet.Action) {
			if write.Kind == wire.KindCall && (write.From == client.ip || write.To == client.ip) {
				return 0, simnet.Reset
			}
			return 0, simnet.Deliver
		})
		lost := w.members[1:3]
		for _, m := range lost {
			m.crash()
		}
		time.Sleep(3 * time.Second) // the survivor stops leading, so it cannot add new servers
		for _, m := range lost {    // each restart proves that the old voter is dead
			m.begin()
			time.Sleep(3 * time.Second)
			m.crash()
		}
		time.Sleep(40 * time.Second) // gossip must find the restarted processes dead too
		clusterOf := func(m *member) wire.UUID { return testhook.Inspect(m.cluster()).Node.Identity.ClusterID() }
		if !clusterOf(survivor).IsZero() || clusterOf(client).IsZero() {
			w.fatalf("the voter has cluster %v and the client %v; want one only for the client", clusterOf(survivor), clusterOf(client))
		}
		w.net.Tap(nil)
		if err := client.cluster().Reform(w.until(10 * time.Second)); err != nil {
			w.fatalf("Reform: %v", err)
		}
		w.recovers(20 * time.Second)
	})
}
