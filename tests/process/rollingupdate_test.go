//go:build long && unix

package process

import (
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock"
)

// grantGap is the longest that a whole fleet may go without any grant while one of its processes is
// replaced.
const grantGap = time.Second

// updateLoad is frequent enough to show gaps well below grantGap, but uses little processor time.
var updateLoad = load{Workers: 2, Keys: 4, Hold: 2 * time.Millisecond, Rest: 20 * time.Millisecond}

// update is a fleet whose processes are replaced one by one.
type update struct {
	*fleet
	steps []*step
}

// step is the replacement of one process.
type step struct {
	who         string
	led         bool
	leave       time.Duration // from SIGTERM to the exit
	ready       time.Duration // from the start of the successor until its /readyz answers 200
	least, most int           // live voters and all voters at the worst moment
	from, to    instant
}

// inPlace replaces the processes of members by others of the same name.
func (u *update) inPlace(members ...*member) {
	u.t.Helper()
	for _, m := range members {
		u.step(m, func(s *step) {
			s.leave = m.terminate()
			s.ready = u.startReady(m)
			u.load(updateLoad, m)
		})
	}
}

// surge replaces every process with one of a new name, which is ready before the old process gets
// SIGTERM.
func (u *update) surge() {
	u.t.Helper()
	for _, m := range slices.Clone(u.members) {
		u.step(m, func(s *step) {
			next := u.add()
			s.ready = u.startReady(next)
			u.load(updateLoad, next)
			s.leave = m.terminate()
			u.members = u.others(m)
		})
	}
}

// step lets do replace m's process, and checks the effect on the other members.
func (u *update) step(m *member, do func(*step)) {
	u.t.Helper()
	u.progress(20)
	s := &step{who: m.id, led: u.leader() == m}
	c := u.startRing(u.others(m))
	living := u.watchVoters(u.others(m))
	s.from = now()
	do(s)
	s.to = now()
	s.least, s.most = living()
	if 2*s.least <= s.most {
		u.t.Errorf("while %s was replaced %d of %d voters lived", s.who, s.least, s.most)
	}
	c.end()
	u.steps = append(u.steps, s)
}

// finish ends the load, checks the history and logs the results.
func (u *update) finish() {
	u.t.Helper()
	u.progress(20)
	u.stopLoad()
	u.verify()
	for _, s := range u.steps {
		gap, at := u.longestGap(s.from, s.to)
		if gap > grantGap {
			u.t.Errorf("while %s was replaced no lock was granted for %v at %s; at most %v", s.who, gap, wall(at), grantGap)
		}
		led := ""
		if s.led {
			led = ", which led"
		}
		u.t.Logf("%s%s: left in %v, its successor was ready in %v, longest gap between grants %v, at worst %d of %d voters lived",
			s.who, led, s.leave.Round(time.Millisecond), s.ready.Round(time.Millisecond), gap.Round(time.Millisecond), s.least, s.most)
	}
}

// longestGap returns the longest interval without a grant between from and to, and its start.
func (f *fleet) longestGap(from, to instant) (gap time.Duration, at instant) {
	f.mu.Lock()
	grants := []instant{from, to}
	for _, h := range f.holds {
		if from < h.Granted && h.Granted < to {
			grants = append(grants, h.Granted)
		}
	}
	f.mu.Unlock()
	slices.Sort(grants)
	for i, g := range grants[1:] {
		if d := time.Duration(g - grants[i]); d > gap {
			gap, at = d, grants[i]
		}
	}
	return gap, at
}

// watchVoters polls the voters among members, which keep running, for the numbers of live voters
// and all voters. The returned function stops polling and returns the worst pair.
func (f *fleet) watchVoters(members []*member) (end func() (least, most int)) {
	over, done := make(chan struct{}), make(chan struct{})
	least, most := 0, 0
	go func() { // ends with over
		defer close(done)
		for i := 0; !closed(over); i++ {
			st := members[i%len(members)].call(command{Do: "status"}).Status
			if st != nil && st.Role == distlock.Voter { // other members know this only indirectly
				living, all := countVoters(st)
				if most == 0 || living*most < least*all {
					least, most = living, all
				}
			}
			nap(over, 20*time.Millisecond)
		}
	}()
	return func() (int, int) {
		close(over)
		<-done
		return least, most
	}
}

// countVoters counts the live voters and all voters in st.
func countVoters(st *distlock.Status) (living, all int) {
	for _, m := range st.Members {
		if m.Role == distlock.Voter {
			all++
			if m.State == distlock.Alive || m.State == distlock.Suspect {
				living++
			}
		}
	}
	return living, all
}

// waitRing is a ring of the processes that keep running while another is replaced. Each holds one
// lock and waits for the lock of the previous process.
type waitRing struct {
	fleet  *fleet
	stay   []*member
	number int
	fences []uint64
	waits  []chan answer // one per member of stay
}

func (f *fleet) startRing(stay []*member) *waitRing {
	f.t.Helper()
	f.rings++
	c := &waitRing{fleet: f, stay: stay, number: f.rings}
	for _, m := range stay {
		c.fences = append(c.fences, m.must(command{Do: "lock", Key: c.key(m)}).Fence)
	}
	for i, m := range stay {
		to, l, key := make(chan answer, 1), m.instance, c.key(c.before(i))
		c.waits = append(c.waits, to)
		// Ends with the grant, or with the process.
		go func() { to <- l.call(command{Do: "lock", Key: key, Timeout: 10 * waitTimeout}) }()
	}
	for i := range stay {
		c.waited(i)
	}
	return c
}

func (c *waitRing) key(m *member) string {
	return fmt.Sprintf("held meanwhile %d by %s", c.number, m.name)
}

func (c *waitRing) before(i int) *member { return c.stay[(i+len(c.stay)-1)%len(c.stay)] }

// waited waits until the cluster lists member i as a waiter for the previous member's key.
func (c *waitRing) waited(i int) {
	c.fleet.t.Helper()
	var seen []string
	c.fleet.until(c.stay[i].name+" waits", func() bool {
		locks := c.stay[i].must(command{Do: "locks", Key: c.key(c.before(i))}).Locks
		seen = []string{fmt.Sprintf("%+v", locks)}
		return len(locks) == 1 && len(locks[0].Waiters) == 1 && locks[0].Waiters[0].Member == c.stay[i].name
	}, &seen)
}

// end checks that every lock still has its holder and its waiter, then lets the waiters get the
// locks.
func (c *waitRing) end() {
	t := c.fleet.t
	t.Helper()
	for i, m := range c.stay {
		if a := m.call(command{Do: "held", Key: c.key(m), Timeout: waitTimeout}); a.Error != "" {
			t.Errorf("%s lost %q: %s", m.id, c.key(m), a.Error)
		}
		select {
		case a := <-c.waits[i]:
			t.Fatalf("%s waits no longer for %q, which is held: fence %d, %q", m.id, c.key(c.before(i)), a.Fence, a.Error)
		default:
		}
		c.waited(i)
	}
	for _, m := range c.stay {
		m.must(command{Do: "unlock", Key: c.key(m)})
	}
	for i, m := range c.stay {
		key, last := c.key(c.before(i)), c.fences[(i+len(c.stay)-1)%len(c.stay)]
		select {
		case a := <-c.waits[i]:
			if a.Error != "" || a.Fence <= last {
				t.Errorf("%s gets %q after fence %d: fence %d, %q", m.id, key, last, a.Fence, a.Error)
			}
		case <-time.After(waitTimeout):
			t.Fatalf("%s does not get %q", m.id, key)
		}
		m.must(command{Do: "unlock", Key: key})
	}
}
