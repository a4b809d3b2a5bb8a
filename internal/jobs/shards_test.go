package jobs

import (
	"context"
	"slices"
	"testing"

	"github.com/godistlock/distlock/raftfsm"
)

func (r *countingReader) Grants(context.Context, string) ([]raftfsm.GrantInfo, error) {
	r.reads++
	return nil, nil
}

func (l *stubLock) Err() error { return nil }

func TestShardsAreListedOnlyBelowQuota(t *testing.T) {
	for _, c := range []struct {
		members []string
		plan    []int
		lists   int
	}{
		{[]string{"b", "a"}, []int{1, 3}, 0},
		{[]string{"b", "a", "c"}, []int{1}, 0},
		{[]string{"a"}, []int{0, 1, 2, 3}, 1},
	} {
		reader := new(countingReader)
		running := new(worker)
		l := Lock(new(stubLock))
		running.lock.Store(&l)
		b := &balancer{
			sharding: &sharding{store: store{Runner: &Runner{Name: "a", Reader: reader}}, n: 4},
			workers:  map[int]*worker{1: running, 3: running},
		}
		plan, err := b.plan(t.Context(), c.members)
		if err != nil || !slices.Equal(plan, c.plan) || reader.reads != c.lists {
			t.Errorf("members %v: got %v, %v after %d lists; want %v after %d", c.members, plan, err, reader.reads, c.plan, c.lists)
		}
	}
}
