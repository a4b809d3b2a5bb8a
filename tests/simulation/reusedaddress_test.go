package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
)

// In these tests two services have one Group, and each lists only its own processes.

// listedService is the processes of one service. Its last member holds a lock.
type listedService struct {
	members []*member
	listed  *directory
	held    *distlock.Lock
}

// startService starts three processes, with a witness of their own if witnessed is true.
func (w *world) startService(witnessed bool) *listedService {
	s := &listedService{members: []*member{w.newMember(), w.newMember(), w.newMember()}}
	s.listed = discover(s.members)
	s.listed.list(s.members...)
	if witnessed {
		store := distlocktest.NewWitness()
		for _, m := range s.members {
			m.cfg.Witness = store
		}
	}
	w.startVoters(len(w.members))
	s.held = s.members[2].lock("mailer")
	time.Sleep(6 * time.Second) // the members note each other's addresses
	return s
}

// inherit starts a process of s at the address of the stopped member old, and with its name.
func (s *listedService) inherit(old *member) *member {
	heir := heirOf(old)
	s.admit(heir)
	return heir
}

// heirOf returns a new member with the address and the name of old.
func heirOf(old *member) *member {
	heir := old.w.newMember()
	unused := heir.ip
	heir.moveTo(old.ip)
	old.moveTo(unused) // the sockets at an address count for its member
	heir.cfg.Name = old.cfg.Name
	return heir
}

// admit starts m as a further process of s.
func (s *listedService) admit(m *member) {
	m.cfg.Witness, m.cfg.Discover = s.members[0].cfg.Witness, s.listed.lookUp
	s.members = append(s.members, m)
	s.listed.list(s.members...)
	m.w.succeeds(m.join(m.w.until(time.Minute)))
}

func (w *world) wantUndisturbed(services ...*listedService) {
	w.t.Helper()
	for _, s := range services {
		w.succeeds(s.held.Err())
		for _, m := range s.members {
			if m.cluster() != nil && m.clusterID() != s.members[2].clusterID() {
				w.errorf("%s has left the cluster of its service", m.cfg.Name)
			}
		}
	}
}

// withTwoServices runs f with and without witnesses. Staging is older, and so would win a meeting.
func withTwoServices(t *testing.T, f func(w *world, staging, production *listedService)) {
	for _, witnessed := range []bool{false, true} {
		t.Run(fmt.Sprint("witness=", witnessed), func(t *testing.T) {
			virtual(t, 1, func(w *world) { f(w, w.startService(witnessed), w.startService(witnessed)) })
		})
	}
}

func TestVirtualAnOldAddressJoinsNoServices(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		old := production.members[0]
		w.succeeds(old.cluster().Leave(w.until(time.Minute)))
		old.crash()
		production.listed.list(production.members[1:]...)
		time.Sleep(50 * time.Second)
		staging.inherit(old)
		time.Sleep(50 * time.Second)
		w.wantUndisturbed(staging, production)
		w.wantLogged("has the address of an earlier member")
		for _, m := range w.running() {
			if conflicts := m.cluster().Status().Conflicts; len(conflicts) > 0 {
				w.errorf("%s reports the conflicts %v", m.cfg.Name, conflicts)
			}
		}
	})
}

// Each process lists only the one before it, and the first one founds a cluster when it returns.
func TestVirtualAFollowersListEndsASecondCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		for i := range 5 {
			m := w.newMember()
			if i > 0 {
				m.cfg.Peers = []string{w.members[i-1].cfg.Bind}
			}
			w.start()
		}
		time.Sleep(30 * time.Second)
		first, second := w.members[0], w.members[1]
		w.succeeds(first.leave(w.until(time.Minute)))
		time.Sleep(30 * time.Second)
		if w.leader() == second {
			second.pause()
			time.Sleep(5 * time.Second)
			second.thaw()
		}
		held := w.members[4].lock("mailer")
		first.callStart()
		time.Sleep(3 * time.Minute)
		w.succeeds(held.Err())
		w.awaitCluster(time.Second, second.clusterID())
	})
}

// listBriefly makes the list of s give the address of foreign for as long as a cache of DNS would.
func (s *listedService) listBriefly(foreign *member) {
	s.listed.list(append(s.members, foreign)...)
	time.Sleep(rules.StaleFor / 2)
	s.listed.list(s.members...)
}

func TestVirtualAnOutdatedListJoinsNoServices(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		for _, foreign := range staging.members { // together, these last longer than StaleFor
			production.listBriefly(foreign)
		}
		time.Sleep(rules.StaleFor)
		w.wantUndisturbed(staging, production)
		w.wantLogged("two clusters with one Group stay apart")
	})
}

func TestVirtualAnOutdatedListJoinsNoLoneProcess(t *testing.T) {
	virtual(t, 1, func(w *world) {
		staging := w.newMember()
		staging.cfg.Witness = distlocktest.NewWitness()
		w.start()
		held := staging.lock("mailer")
		production := w.startService(true)
		production.listBriefly(staging)
		time.Sleep(rules.StaleFor)
		w.succeeds(held.Err())
		w.wantUndisturbed(production)
	})
}

// Production still lists the address of a process that has crashed, and sends packets there. The
// first lookups of the heir fail.
func TestVirtualAnOldAddressCapturesNoStartingProcess(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		production.members[0].crash()
		staging.listed.fail()
		heir := heirOf(production.members[0])
		heir.cfg.Witness, heir.cfg.Discover = staging.members[0].cfg.Witness, staging.listed.lookUp
		heir.callStart()
		production.admit(w.newMember())
		time.Sleep(3 * time.Second)
		staging.members = append(staging.members, heir)
		staging.listed.list(staging.members...)
		w.succeeds(heir.cluster().WaitReady(w.until(20 * time.Second)))
		production.listed.list(production.members[1:]...)
		time.Sleep(rules.StaleFor + rules.EvidenceTTL)
		w.wantUndisturbed(staging, production)
	})
}

// The process at the outdated address answers first.
func TestVirtualAnOutdatedListMisleadsNoStartingProcess(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		m := w.newMember()
		m.cfg.Witness, m.cfg.Discover = production.members[0].cfg.Witness, production.listed.lookUp
		for _, fellow := range production.members {
			w.net.SetDelay(fellow.ip, m.ip, 100*time.Millisecond, 0)
		}
		production.members = append(production.members, m)
		production.listed.list(append(production.members, staging.members[0])...)
		w.succeeds(m.join(w.until(20 * time.Second)))
		production.listed.list(production.members...)
		time.Sleep(rules.StaleFor + rules.EvidenceTTL)
		w.wantUndisturbed(staging, production)
	})
}

func TestVirtualAFailingLookupJoinsNoServices(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		production.listed.fail()
		old := production.members[0]
		w.succeeds(old.cluster().Leave(w.until(time.Minute)))
		old.crash()
		staging.inherit(old)
		time.Sleep(rules.StaleFor + 2*rules.EvidenceTTL)
		w.wantUndisturbed(staging, production)
	})
}

func TestVirtualAListedProcessJoinsDespiteALongDeadList(t *testing.T) {
	virtual(t, 1, func(w *world) {
		s, m := w.startService(false), w.newMember()
		for i := range 100 {
			m.cfg.Peers = append(m.cfg.Peers, fmt.Sprintf("10.77.0.%d:7950", i+1))
		}
		s.listed.list(append(s.members, m)...)
		w.succeeds(m.join(w.until(rules.NewcomerWait + time.Second)))
	})
}

func TestVirtualAProcessWithoutALeaderJoinsNoUnlistedCluster(t *testing.T) {
	withTwoServices(t, func(w *world, staging, production *listedService) {
		production.listBriefly(staging.members[0])
		time.Sleep(rules.StaleFor / 2)
		cut := w.leader(production.members...)
		own := cut.clusterID()
		for _, m := range production.members {
			if m != cut {
				w.net.Cut(cut.ip, m.ip)
			}
		}
		time.Sleep(20 * time.Second)
		w.net.HealAll()
		time.Sleep(20 * time.Second)
		w.succeeds(cut.cluster().Err())
		if cut.clusterID() != own {
			w.errorf("%s has left the cluster of its service", cut.cfg.Name)
		}
	})
}

// Neither leader lists the other cluster, and gossip tells neither of it.
func TestVirtualAListBetweenFollowersEndsOneCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		older, younger := w.startService(false), w.startService(false)
		foreign := w.newMember()
		older.admit(foreign)
		follower := w.newMember()
		listed := discover([]*member{follower})
		listed.list(younger.members...)
		w.succeeds(follower.join(w.until(time.Minute)))
		listed.list(append(younger.members, foreign)...)
		w.within(3*rules.StaleFor, "one cluster ends", func() bool { return younger.held.Err() != nil })
		w.awaitCluster(time.Minute, foreign.clusterID())
		w.wantUndisturbed(older)
	})
}

// A list that keeps a process of the other cluster shows that both are one deployment. The older
// cluster wins, unless the younger one has a lease and does not list it.
func TestVirtualALastingListEndsOneCluster(t *testing.T) {
	withTwoServices(t, func(w *world, older, younger *listedService) {
		winner, loser := older, younger
		if younger.members[0].cfg.Witness != nil {
			winner, loser = younger, older
		}
		older.listed.list(append(older.members, younger.members[0])...)
		w.within(rules.StaleFor+15*time.Second, "one cluster ends", func() bool { return loser.held.Err() != nil })
		time.Sleep(10 * time.Second)
		w.wantUndisturbed(winner)
		if winner == older {
			w.awaitCluster(10*time.Second, older.members[0].clusterID())
		}
	})
}

func TestVirtualAnOldAddressDelaysNoTakeover(t *testing.T) {
	virtual(t, 1, func(w *world) {
		staging, production := w.startService(true), w.startService(true)
		for _, m := range production.members {
			m.crash()
		}
		staging.inherit(production.members[0])
		production.members = production.members[1:]
		next := w.newMember()
		production.admit(next)
		next.lock("mailer")
		w.wantUndisturbed(staging)
	})
}
