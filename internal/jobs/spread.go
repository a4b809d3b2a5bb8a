package jobs

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// If a job's shards don't divide evenly, the processes at the front of its member list each run one
// extra shard. The same processes tend to be at the front for every job. A process with too many
// extra shards therefore rejoins one of the jobs, which moves it to the end of that job's list.
//
// Each job's plan still depends only on its own member list, so all processes and builds agree on
// the plan, whatever else they are running.

// spreadDelay is how long the member lists of all sharded jobs must be stable before a process
// rejoins a job to shed an extra shard. By then it has seen the effect of other processes
// rejoining.
const spreadDelay = 2 * holdersInterval

// memberList holds one key's members, in order.
type memberList struct {
	shards  int
	members []string
	rejoin  chan struct{} // tells this process's balancer to move to the end of the list
}

// spreader keeps any one process from running too many extra shards, the ones left over when a
// job's shards don't divide evenly. It covers all the sharded jobs that this process participates
// in.
type spreader struct {
	mu    sync.Mutex // guards the fields below
	lists map[string]memberList
	timer *time.Timer // nil before the first update
}

// update sets the members of key. An empty list removes the key.
func (s *spreader) update(spawner *base.Spawner, self, key string, list memberList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		s.lists = map[string]memberList{}
		s.timer = spawner.AfterFunc(spreadDelay, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			for _, key := range planRejoins(self, s.lists) {
				base.Wake(s.lists[key].rejoin)
			}
		})
	}
	s.lists[key] = list
	if len(list.members) == 0 {
		delete(s.lists, key)
	}
	s.timer.Stop()
	if len(s.lists) > 1 {
		s.timer.Reset(spreadDelay)
	}
}

// planRejoins returns the keys whose member lists self should rejoin at the end, to even out the
// shards. It is pure. It only compares keys that have the same set of members, because those
// members all see the same keys and therefore compute consistent plans.
func planRejoins(self string, lists map[string]memberList) (rejoins []string) {
	groups := map[string][]string{}
	for _, key := range slices.Sorted(maps.Keys(lists)) {
		names := strings.Join(slices.Sorted(slices.Values(lists[key].members)), "\x00")
		groups[names] = append(groups[names], key)
	}
	for _, keys := range groups {
		extras := map[string]int{}
		for _, key := range keys {
			list := lists[key]
			for _, member := range list.members[:list.shards%len(list.members)] {
				extras[member]++
			}
		}
		byExtras := func(a, b string) int { return extras[a] - extras[b] }
		for _, key := range keys {
			list := lists[key]
			first, rest := list.members[:list.shards%len(list.members)], list.members[list.shards%len(list.members):]
			if len(first) == 0 {
				continue
			}
			from, to := slices.MaxFunc(first, byExtras), slices.MinFunc(rest, byExtras)
			if extras[from]-extras[to] < 2 {
				continue
			}
			extras[from]--
			extras[to]++
			// When the overloaded member rejoins at the end of the list, its extra shard goes to the first
			// member without one. We want that to be the least loaded member, so any other members without
			// an extra shard that are ahead in the list must rejoin first. Moving them reassigns no shards.
			ahead := rest[:slices.Index(rest, to)]
			if slices.Contains(ahead, self) || len(ahead) == 0 && from == self {
				rejoins = append(rejoins, key)
			}
		}
	}
	return rejoins
}
