package simulation_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/verdict"
)

// These tests cover a voter that reaches all others, but announces an address that they cannot
// dial.

const (
	publicIP = "203.0.113.3"
	// undialableWithin covers the spread of an address, two checks and the age of a cached page.
	undialableWithin = 30 * time.Second
)

// restartWithPublicAddress restarts m while its private network is down, for five seconds.
func (m *member) restartWithPublicAddress() {
	w := m.w
	m.crash()
	w.net.Isolate(publicIP)
	for _, other := range w.running() {
		w.net.Cut(m.ip, other.ip)
	}
	m.cfg.Advertise = publicIP + ":7950"
	m.callStart()
	time.Sleep(5 * time.Second)
	for _, other := range w.others(m) {
		w.net.Heal(m.ip, other.ip)
	}
}

func undialableFinding(m *member) string {
	return "\nundialable: " + m.cfg.Name + " is running, but .* cannot dial it at " + publicIP + ".* Set Advertise on " + m.cfg.Name
}

// The leader usually reaches the voter at its old address first, and then keeps those streams.
func TestVirtualAnUndialableVoterIsAmberUntilItIsRepaired(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk, defaultSessionTTL)
		w.startVoters(3)
		all := w.leaderFirst()
		late := all[2]
		late.restartWithPublicAddress()
		for _, m := range all {
			m.awaitOverview(undialableWithin, "verdict: .*a voter cannot be dialed", undialableFinding(late))
		}
		w.wantPage(all[0].cluster(), "metrics", nil, `distlock_cluster_verdict{group="distlock",member="`+all[0].cfg.Name+`"} 1`, http.StatusOK)
		w.wantLogged("set its Advertise")

		late.crash()
		late.cfg.Advertise = ""
		late.callStart()
		w.within(undialableWithin, "the page is green", func() bool { return verdict.Of(all[1].cluster()).Colour == verdict.Green })
	})
}

// The leader has no stream to the voter, but four of five voters alone would be green.
func TestVirtualAnUndialableVoterIsKnownByItsRenewals(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(5, onDisk, defaultSessionTTL, func(m *member) { m.cfg.Voters = 5 })
		w.startVoters(5)
		all := w.leaderFirst()
		late := all[4]
		late.crash()
		late.moveTo("10.0.1.7")
		late.restartWithPublicAddress()
		if o := all[0].awaitOverview(undialableWithin, undialableFinding(late)); o.Voters.Answering != 4 {
			w.errorf("voters: %+v", o.Voters)
		}
	})
}

// Without a DataDir the voter restarts as a new server, which gets no vote because the leader
// cannot dial it. Gossip calls it failed for most of the time.
func TestVirtualAnUndialableProcessIsNamedIfItsVoteIsMissing(t *testing.T) {
	wantNamed := func(all []*member) {
		late := all[2]
		late.restartWithPublicAddress()
		all[0].awaitOverview(undialableWithin, undialableFinding(late))
		for range 8 { // for longer than gossip remembers the dead
			time.Sleep(time.Minute)
			all[0].awaitOverview(0, "verdict: .*a voter cannot be dialed", undialableFinding(late))
		}
	}
	t.Run("with a witness", func(t *testing.T) {
		withWitness(t, func(w witnessed) { wantNamed(w.three(restarts, defaultSessionTTL)) })
	})
	t.Run("without", func(t *testing.T) {
		virtual(t, 1, func(w *world) {
			w.add(3, restarts, defaultSessionTTL)
			w.startVoters(3)
			wantNamed(w.leaderFirst())
		})
	})
}

// The last voter cannot dial the other one, so only that can win the election.
func TestVirtualAnUndialableLeaderIsNamedByItsFollower(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, onDisk, defaultSessionTTL)
		w.startVoters(3)
		all := w.leaderFirst()
		late := all[2]
		late.restartWithPublicAddress()
		all[0].awaitOverview(undialableWithin, undialableFinding(late))
		all[0].crash()
		if leader := w.leader(); leader != late {
			w.fatalf("%s leads", leader.cfg.Name)
		}
		for _, m := range w.running() {
			m.awaitOverview(undialableWithin, undialableFinding(late))
		}
	})
}

func TestVirtualADeadOrPausedVoterIsNotUndialable(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(5, onDisk, defaultSessionTTL, func(m *member) { m.cfg.Voters = 5 })
		w.startVoters(5)
		all := w.leaderFirst()
		all[0].crash()
		all[1].pause()
		time.Sleep(undialableWithin)
		all[1].thaw()
		time.Sleep(undialableWithin)
		if strings.Contains(w.logs.String(), "cannot be dialed") {
			w.errorf("a voter that does not run is blamed on its address")
		}
	})
}
