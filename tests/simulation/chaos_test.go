package simulation_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"
)

// activeFault is an injected fault that is repaired later.
type activeFault struct {
	name   string
	ends   time.Time
	repair func() // nil if the run leaves the fault out
}

// chaos injects random faults, which may overlap.
type chaos struct {
	w       *world
	faults  []activeFault
	crashes bool          // processes crash and come back, one at a time
	servers *servers      // if set, disks become slow and elections start at any moment
	joining chan struct{} // closed when the current restart ends; nil before the first
	counts  map[string]int
}

// run injects faults for d of virtual time, then repairs them all.
func (c *chaos) run(d time.Duration) {
	w := c.w
	c.counts = map[string]int{}
	for end := time.Now().Add(d); time.Now().Before(end); {
		if len(c.faults) < 3 {
			c.begin()
		}
		time.Sleep(time.Duration(w.rng.Int64N(int64(1500 * time.Millisecond))))
		c.repair(time.Now())
	}
	c.repair(time.Now().Add(time.Hour))
	w.net.HealAll()
	w.net.SetDelays(200*time.Microsecond, 0)
	w.net.SetLosses(0)
	if c.joining != nil {
		<-c.joining
	}
	w.note("all faults are over")
}

// repair ends the faults whose time is over at now.
func (c *chaos) repair(now time.Time) {
	c.faults = slices.DeleteFunc(c.faults, func(f activeFault) bool {
		if f.ends.After(now) {
			return false
		}
		if f.repair != nil {
			c.w.note("repair: %s", f.name)
			f.repair()
		}
		return true
	})
}

// add begins a fault with a random duration below most. A fault that the run leaves out still takes
// its place in the list, so that the later faults stay the same.
func (c *chaos) add(most time.Duration, begin, repair func(), kind, format string, args ...any) {
	f := activeFault{name: kind + fmt.Sprintf(format, args...)}
	lasts := time.Duration(c.w.rng.Int64N(int64(most)))
	f.ends = time.Now().Add(lasts)
	if c.inject(kind, "%s for %s", f.name, lasts) {
		begin()
		f.repair = repair
	}
	c.faults = append(c.faults, f)
}

// inject is world.inject, and counts the faults of each kind.
func (c *chaos) inject(kind, format string, args ...any) bool {
	happens := c.w.inject(format, args...)
	if happens {
		c.counts[kind]++
	}
	return happens
}

func (c *chaos) pick() *member { return c.w.members[c.w.rng.IntN(len(c.w.members))] }

// target returns the leader half of the time, and otherwise a random member.
func (c *chaos) target() *member {
	wantsLeader, other := c.w.rng.IntN(2) == 0, c.pick()
	if wantsLeader {
		for _, m := range c.w.running() {
			if m.cluster().Status().Leader == m.cfg.Name {
				return m
			}
		}
	}
	return other
}

// pair returns a target and another member. Its draws do not depend on who leads.
func (c *chaos) pair() (m, other *member) {
	members := c.w.members
	m = c.target()
	return m, members[(m.i+1+c.w.rng.IntN(len(members)-1))%len(members)]
}

// begin draws one fault and injects it.
func (c *chaos) begin() {
	w := c.w
	m, o := c.pair()
	if c.servers != nil {
		c.disturbRaft()
	}
	healAll, healLink := func() { c.heal(m) }, func() { w.net.Heal(m.ip, o.ip) }
	switch p := w.rng.IntN(100); {
	case p < 15:
		c.add(6*time.Second, func() { w.net.Isolate(m.ip) }, healAll, "isolate", " %s", m.cfg.Name)
	case p < 28:
		c.add(6*time.Second, func() { w.net.Cut(m.ip, o.ip) }, healLink, "cut", " %s from %s", m.cfg.Name, o.cfg.Name)
	case p < 41:
		c.add(6*time.Second, func() { w.net.CutOneWay(m.ip, o.ip) }, healLink, "one way", " %s to %s", m.cfg.Name, o.cfg.Name)
	case p < 48:
		deaf := w.rng.IntN(2) == 0
		c.add(5*time.Second, func() { c.cutOneDirection(m, deaf) }, healAll, "deaf or mute", " %s (deaf: %v)", m.cfg.Name, deaf)
	case p < 53:
		lag := randomDuration(w.rng, time.Second)
		c.add(6*time.Second, func() { m.overload(lag) }, func() { m.overload(0) }, "overload", " of %s by %s", m.cfg.Name, lag)
	case p < 60:
		c.add(5*time.Second, func() { w.net.Freeze(m.ip) }, func() { w.net.Thaw(m.ip) }, "freeze", " %s", m.cfg.Name)
	case p < 68:
		c.add(5*time.Second, m.pause, m.thaw, "pause", " %s", m.cfg.Name)
	case p < 74:
		base, jitter := time.Duration(w.rng.Int64N(int64(30*time.Millisecond))), time.Duration(1+w.rng.Int64N(int64(40*time.Millisecond)))
		delay, restore := func() { w.net.SetDelays(base, jitter) }, func() { w.net.SetDelays(200*time.Microsecond, 0) }
		c.add(5*time.Second, delay, restore, "delays", " of %s to %s", base, base+jitter)
	case p < 79:
		c.add(5*time.Second, func() { w.net.SetLosses(0.5) }, func() { w.net.SetLosses(0) }, "losses", "")
	case p < 87:
		if size := w.rng.IntN(2000); c.inject("lost reply", "a reply from %s to %s is lost", m.cfg.Name, o.cfg.Name) {
			w.net.LoseReplies(m.ip, o.ip, 0, size)
		}
	case p < 92:
		if size := w.rng.IntN(2000); c.inject("lost request", "a request from %s to %s is lost", m.cfg.Name, o.cfg.Name) {
			w.net.LoseRequests(m.ip, o.ip, 0, size)
		}
	default:
		c.crash(m)
	}
}

// cutOneDirection lets m only send if it is deaf, and otherwise only receive.
func (c *chaos) cutOneDirection(m *member, deaf bool) {
	for _, x := range c.w.members {
		if x != m && deaf {
			c.w.net.CutOneWay(x.ip, m.ip)
		} else if x != m {
			c.w.net.CutOneWay(m.ip, x.ip)
		}
	}
}

// disturbRaft may make a disk slow, or start an election.
func (c *chaos) disturbRaft() {
	w, m := c.w, c.target()
	switch s := c.servers.of[m]; w.rng.IntN(4) {
	case 0:
		c.add(6*time.Second, func() { s.slowReads.Add(1) }, func() { s.slowReads.Add(-1) }, "slow reads", " on %s", m.cfg.Name)
	case 1:
		c.add(6*time.Second, func() { s.slowSnapshots.Add(1) }, func() { s.slowSnapshots.Add(-1) }, "slow snapshots", " on %s", m.cfg.Name)
	case 2:
		c.missElection(c.pick())
	}
}

// missElection starts an election while m is cut off. The links of m return one by one, so it may
// hear the old leader before the new one. If the run leaves this fault out, only its time passes.
func (c *chaos) missElection(m *member) {
	w, candidate := c.w, c.pick()
	happens := c.inject("missed election", "%s misses an election of %s", m.cfg.Name, candidate.cfg.Name)
	if happens {
		w.net.Isolate(m.ip)
	}
	sleepUpTo(w.rng, time.Second)
	if happens {
		candidate.campaign()
	}
	sleepUpTo(w.rng, 2*time.Second)
	for _, i := range w.rng.Perm(len(w.members)) {
		o := w.members[i]
		if o == m {
			continue
		}
		if happens {
			w.net.Heal(m.ip, o.ip)
		}
		sleepUpTo(w.rng, time.Second)
	}
}

// heal restores all links of m.
func (c *chaos) heal(m *member) {
	for _, x := range c.w.members {
		if x != m {
			c.w.net.Heal(m.ip, x.ip)
		}
	}
}

// crash kills a process and soon restarts it on the same port. A crashed in-memory voter is lost,
// so no further crash happens until it has been replaced.
func (c *chaos) crash(m *member) {
	w := c.w
	after := time.Duration(w.rng.Int64N(int64(2 * time.Second)))
	if w.rng.IntN(3) == 0 {
		after = 0
	}
	if !c.crashes {
		return
	}
	happens := w.inject("%s crashes for %s, if the cluster can spare it", m.cfg.Name, after)
	if !happens || m.cluster() == nil {
		return
	}
	if c.joining != nil {
		select {
		case <-c.joining:
		default:
			return
		}
	}
	if w.voterCount() < min(3, len(w.members)) {
		return
	}
	w.note("crash: %s", m.cfg.Name)
	c.counts["crash"]++
	m.crash()
	c.joining = make(chan struct{})
	go func() { // ends within JoinTimeout
		defer close(c.joining)
		time.Sleep(after)
		if err := m.join(context.Background()); err != nil {
			w.errorf("%s does not come back: %v", m.cfg.Name, err)
		}
	}()
}

// recoverWithin bounds the time from the last repair until every member can lock again.
const recoverWithin = 20 * time.Second

func TestVirtualChaos(t *testing.T) {
	t.Parallel()
	sizes := []struct {
		members, voters int
		crashes         bool
		opts            []func(*member)
	}{
		{5, 3, true, []func(*member){restarts}}, // has standbys and every kind of fault
		{3, 3, false, nil},
		{3, 3, true, []func(*member){restarts}},
		{5, 5, false, []func(*member){func(m *member) { m.cfg.Voters = 5 }}},
	}
	for _, size := range byTier(sizes[:1], sizes) {
		t.Run(fmt.Sprintf("%d members, %d voters, crashes %v", size.members, size.voters, size.crashes), func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				w.add(size.members, size.opts...)
				s := watchServers(w)
				w.startVoters(size.voters)
				l := (&load{workers: 3, keys: 3, hold: 100 * time.Millisecond}).begin(w)
				stopSnapshots := s.takeSnapshots()
				defer stopSnapshots()
				c := &chaos{w: w, crashes: size.crashes, servers: s}
				c.run(byTier(30*time.Second, time.Minute))
				l.end()
				took := w.recovers(recoverWithin)
				s.report()
				w.history.check()
				w.t.Logf("%d grants, %d lost, %d of them by their session; live again after %s; faults %v", w.history.grants, w.history.lost, w.history.expired, took, c.counts)
			})
		})
	}
}
