package compat

import (
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

// shortTTL is the minimum of SessionTTL, for clusters that must wait out a grace period.
const shortTTL = 2 * time.Second

// A memory cluster loses its majority in the middle of an update. The voters return with one build,
// while a process of the other build holds a lock.
func TestRecoveryDuringUpdate(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		for _, builds := range [][2]*tree{{release, working}, {working, release}} {
			// The lowest name bootstraps the next cluster, so each build does that in some case.
			for role, index := range map[string]int{"first voter": 0, "last voter": 2, "client": 3} {
				t.Run(role+" of "+builds[0].name+" holds", func(t *testing.T) {
					t.Parallel() // each case starts two clusters, and all at once would starve their handshakes
					recoverAround(t, index, builds[0], builds[1])
				})
			}
		}
	})
}

// recoverAround kills and restarts all voters except the member with the index, which holds a lock.
// The index 3 is a client beside three voters.
func recoverAround(t *testing.T, index int, ofHolder, ofOthers *tree) {
	members, history := newMembers(t, "member-", max(3, index+1), setup{ttl: shortTTL}), newHistory(t)
	holder, hold := members[index], "key=k&history="+url.QueryEscape(history)
	others, isClient := without(members, holder), index == 3
	if isClient {
		holder.args = append(holder.args, "-novote")
	}
	launch(t, ofHolder, holder)
	start(t, ofOthers, others...)
	awaitReady(holder)
	leaderFirst(members[:3])
	holder.call("hold", hold, nil)

	for _, m := range others {
		m.kill()
	}
	restarted := time.Now()
	launch(t, ofOthers, others...)
	others[0].awaitJoin()
	others[0].call("hold", hold, nil)
	// With founders of both builds, a leader of either build waits a whole SessionTTL.
	if took := time.Since(restarted); took < shortTTL && !isClient {
		t.Errorf("the next cluster grants a lock %s after the restart", took)
	}
	holder.await("the leader of the next cluster", func() bool { return holder.leader() != "" && holder.leader() == others[0].leader() })
	holder.lock("key=free")

	if grants := strings.Count(read(history), "begin "); grants != 2 {
		t.Errorf("the history has %d grants", grants)
	}
	for _, fault := range checkHistory(read(history)) {
		t.Error(fault)
	}
}

func TestFirstStartUnderLeaderOfRelease(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		const attempts = 5 // a stall of the machine can make today's build the leader
		for range attempts {
			if startUnderLeaderOf(t, release) {
				return
			}
		}
		t.Fatalf("today's build has become the leader in each of %d starts", attempts)
	})
}

// startUnderLeaderOf checks a first start in which one founder has today's build. It checks
// nothing, and returns false, if that founder becomes the leader.
func startUnderLeaderOf(t *testing.T, release *tree) bool {
	const ttl = 5 * time.Second
	members := newMembers(t, "member-", 3, setup{ttl: ttl})
	founder := members[1]
	launch(t, release, members[0], members[2])
	launch(t, working, founder)
	founder.awaitJoin()
	founder.call("waitready", "", nil)
	first := founder.try("trylock", "key=k")
	if strings.Contains(read(founder.log), "entering leader state") {
		for _, m := range members {
			m.kill()
		}
		return false
	}
	if first.status != http.StatusOK {
		t.Fatalf("TryLock fails after WaitReady: %s", first.body)
	}

	late := newMembers(t, "late-", 1, setup{ttl: ttl})[0]
	late.args = append(late.args, "-peers", members[0].bind, "-expect", "3")
	launch(t, working, late)
	late.awaitJoin()
	late.call("waitready", "", nil)
	late.call("trylock", "key=other", nil)
	late.wantHeld("k")
	return true
}

// Both clusters have granted a lock, so the older one wins.
func TestClustersOfBothBuildsMeet(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		defer cases.Wait()
		for _, c := range []meeting{{winner: release, loser: working}, {winner: working, loser: release}} {
			cases.Go(func() { t.Run(c.winner.name+" wins", func(t *testing.T) { meet(t, c) }) })
		}
	})
}

type meeting struct {
	winner, loser *tree
}

func meet(t *testing.T, c meeting) {
	losers, winners := newMembers(t, "loser-", 3, setup{ttl: shortTTL}), newMembers(t, "winner-", 3, setup{})
	// Only the losers list the other cluster, by an address that refuses connections at first.
	door, history := ports.Pick(t, 1)[0], newHistory(t)
	for _, m := range losers {
		m.args = append(m.args, "-peers", strings.Join([]string{losers[0].bind, losers[1].bind, losers[2].bind, door}, ","))
	}
	start(t, c.winner, winners...)
	start(t, c.loser, losers...)
	losers[1].call("hold", "key=lost&history="+url.QueryEscape(history), nil)
	kept := winners[1].lock("key=kept")

	forward(t, door, winners[2].bind)
	for _, m := range losers {
		m.await("the leader of the other cluster", func() bool { return strings.HasPrefix(m.leader(), "winner-") })
		m.call("waitready", "", nil)
		m.wantHeld("kept")
	}
	winners[1].call("unlock", kept.query(), nil) // fails if the lock was lost
	winners[0].call("hold", "key=lost&history="+url.QueryEscape(history), nil)
	for _, fault := range checkHistory(read(history)) {
		t.Error(fault)
	}
	if log := read(losers[0].log) + read(losers[1].log) + read(losers[2].log); !strings.Contains(log, "two clusters of one group have met") {
		t.Error("no process of the cluster that has ended logs the meeting")
	}
}

// forward passes the connections at the address from on to the address to, until the test ends.
func forward(t *testing.T, from, to string) {
	listener := must(net.Listen("tcp", from))
	t.Cleanup(func() { listener.Close() })
	pass := func(to, from net.Conn) { // ends with the process on either side
		io.Copy(to, from) // any result ends the connection
		to.Close()
	}
	go func() { // ends with listener
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			go pass(in, out)
			go pass(out, in)
		}
	}()
}
