//go:build long && linux

package process

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

const (
	// serveTime is how long a process that reaches a majority may wait for a lock after a partition
	// begins. It covers an election and finding a new route to the leader.
	serveTime = 5 * time.Second
	// partitionTime is the minimum duration of a partition that ends no session. It is longer than
	// gossip needs to declare a process dead.
	partitionTime = 6 * time.Second
	// partitionTTL outlasts an election that the partition causes, even on a busy machine.
	partitionTTL = 8 * time.Second
)

// roles names the members of a cluster with three voters and some clients.
type roles struct {
	leader, follower, other *member
	clients                 []*member
}

func (p *pods) roles() (c roles) {
	p.t.Helper()
	c.leader = p.leader()
	for _, m := range p.others(c.leader) {
		switch {
		case m.noVote:
			c.clients = append(c.clients, m)
		case c.follower == nil:
			c.follower = m
		default:
			c.other = m
		}
	}
	return c
}

// partitions tests each kind of partition among three voters and one client.
func partitions(t *testing.T) {
	p := newPods(t, 4, true, partitionTTL)
	p.members[3].noVote = true
	p.run()
	for _, shape := range []struct {
		name  string
		block func(c roles) (blocks []block, alone, far []*member)
	}{
		// This comes first. A partition leaves suspicions behind, and their refutations need UDP.
		{"no UDP", func(roles) ([]block, []*member, []*member) {
			var all []block
			for _, m := range p.members {
				all = append(all, block{to: m, udp: true})
			}
			return all, nil, nil
		}},
		{"the leader is alone", func(c roles) ([]block, []*member, []*member) {
			return apart([]*member{c.leader}, p.others(c.leader)), []*member{c.leader}, nil
		}},
		{"the leader does not reach a follower", func(c roles) ([]block, []*member, []*member) {
			return []block{{from: c.leader, to: c.follower}}, nil, []*member{c.follower}
		}},
		{"a follower does not reach the leader", func(c roles) ([]block, []*member, []*member) {
			return []block{{from: c.follower, to: c.leader}}, nil, []*member{c.follower}
		}},
		{"the leader and a follower do not reach each other", func(c roles) ([]block, []*member, []*member) {
			return apart([]*member{c.leader}, []*member{c.follower}), nil, []*member{c.follower}
		}},
		{"the client and the leader do not reach each other", func(c roles) ([]block, []*member, []*member) {
			return apart([]*member{c.leader}, c.clients), nil, c.clients
		}},
	} {
		p.duringPartition(shape.name, shape.block)
	}
	p.progress(20)
	p.stopLoad()
	p.verify()
}

// duringPartition creates a partition, checks the members and heals it. The members in alone reach
// no majority. They get no grants, and lose their locks before another member gets them. The
// members in far reach the leader only through a relay.
func (p *pods) duringPartition(name string, shape func(roles) (blocks []block, alone, far []*member)) {
	p.t.Helper()
	p.progress(20)
	var seen []string
	p.until("all members see three living voters", func() bool {
		return !slices.ContainsFunc(p.members, func(m *member) bool {
			living, all := countVoters(m.must(command{Do: "status"}).Status)
			return living != 3 || all != 3
		})
	}, &seen)
	c, alone, far := shape(p.roles())
	serve := slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool { return slices.Contains(alone, m) || slices.Contains(far, m) })
	for _, m := range alone {
		m.must(command{Do: "keep", Key: name + m.name})
	}
	p.excuse(append(slices.Clone(alone), far...)...)
	began := now()
	p.net.block(c...)
	p.served(serveTime, serve...)
	first := time.Duration(now() - began)
	for _, m := range alone {
		if a := m.call(command{Do: "trylock", Key: "alone" + name + m.name, Timeout: time.Second}); a.Error == "" {
			p.t.Errorf("%s: %s was granted a lock with fence %d, and reaches no majority", name, m.id, a.Fence)
		}
	}
	for _, m := range alone { // granted when m's session has expired
		serve[0].must(command{Do: "take", Key: name + m.name})
	}
	if len(alone) == 0 {
		p.checkVotersStay(name, began)
	}
	p.progress(20)
	lasted := time.Duration(now() - began)
	healed := now()
	p.net.heal(p.members...)
	last := p.served(waitTimeout, p.members...)
	p.leader()
	p.t.Logf("%s for %v: members that reach a majority were served within %v, all within %v of its end, and agreed after %v", name,
		lasted.Round(time.Millisecond), first.Round(time.Millisecond), last.Round(time.Millisecond), time.Duration(now()-healed).Round(time.Millisecond))
}

// checkVotersStay checks that no voter is declared dead or removed during a partition in which
// every voter is still reachable indirectly.
func (p *pods) checkVotersStay(name string, began instant) {
	p.t.Helper()
	for over := began + instant(partitionTime); now() < over; {
		p.progress(5)
		nap(nil, 100*time.Millisecond)
	}
	for _, m := range p.members {
		st := m.must(command{Do: "status"}).Status
		if living, all := countVoters(st); all != 3 || living != 3 {
			p.t.Errorf("%s: after %v %s sees %d of %d voters alive: %s", name, partitionTime, m.id, living, all, members(st))
		}
	}
}

func members(st *distlock.Status) string {
	var all []string
	for _, m := range st.Members {
		all = append(all, fmt.Sprintf("%s %s %s", m.Name, m.State, m.Role))
	}
	return strings.Join(all, ", ")
}
