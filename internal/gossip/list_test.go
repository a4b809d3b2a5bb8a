package gossip

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// uncachedList computes the expected result of list without the cache.
func (t *table) uncachedList(now time.Time) []Member {
	rows := slices.SortedFunc(maps.Values(t.rows), func(a, b *row) int { return order(a.Member, b.Member) })
	gone := func(r *row) bool { return r.foreign || r.State != Alive && now.Sub(r.Since) > deadFor }
	all := []Member{{Meta: t.self, State: Alive, Since: t.since}}
	for _, r := range rows {
		if gone(r) {
			continue
		}
		hidden := r.State != Alive && r.Name == t.self.Name
		for _, o := range rows {
			if o == r || o.Name != r.Name || gone(o) || r.State == Alive {
				continue
			}
			before := order(o.Member, r.Member) < 0 // breaks the tie if both died at the same time
			hidden = hidden || o.State == Alive || o.Since.After(r.Since) || o.Since.Equal(r.Since) && before
		}
		if hidden {
			continue
		}
		m := r.Member
		if silent := now.Sub(r.missedAt); m.State == Alive && !r.missedAt.IsZero() && silent >= suspectAfter && silent < suspectFor {
			m.State = Suspect
		}
		all = append(all, m)
	}
	slices.SortFunc(all, order)
	return all
}

// After any sequence of events, the cached list equals a rebuilt one, and earlier results are
// unmodified.
func TestListIsNeverStale(t *testing.T) { sweepList(t, 0, 20) }

func sweepList(t *testing.T, first, seeds uint64) {
	for i := range seeds {
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) { listIsNeverStale(t, first+i) })
		})
	}
}

func listIsNeverStale(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	x, y := wire.NewUUID(), wire.NewUUID()
	tab := newTable(meta("c"), nil)
	runs := make([]Meta, 12) // they share five names, including ours
	for i := range runs {
		runs[i] = meta(string(rune('a' + i%5)))
	}
	for range 60 {
		i := random.IntN(len(runs))
		node := runs[i].Instance.String()
		what := ""
		switch random.IntN(9) {
		case 0, 1, 2:
			runs[i].Term++
			runs[i].Cluster, runs[i].Open = x, random.IntN(2) == 0
			if random.IntN(4) == 0 {
				runs[i].Cluster = y
			}
			what = fmt.Sprint("alive: ", tab.note(runs[i], Alive))
		case 3:
			_ = tab.note(runs[i], Failed)
			what = "failed"
		case 4:
			runs[i].Name = string(rune('a' + random.IntN(5))) // a peer can say anything
			_ = tab.note(runs[i], Alive)
			what = "renamed"
		case 5:
			tab.missed(node)
			what = "missed"
		case 6:
			tab.heard(node)
			what = "heard"
		case 7:
			self := tab.selfMeta()
			self.Cluster, self.Open = x, random.IntN(2) == 0
			tab.setSelf(self)
			what = "self"
		case 8:
			pauses := []time.Duration{1, suspectAfter, suspectAfter - 1, suspectFor, suspectFor - suspectAfter, deadFor, time.Second}
			time.Sleep(pauses[random.IntN(len(pauses))])
			what = "time"
		}
		handed := tab.list()
		kept := slices.Clone(handed)
		if want := tab.uncachedList(time.Now()); !slices.Equal(kept, want) {
			t.Fatalf("seed %d, after %q: listed\n%v, want\n%v", seed, what, names(kept), names(want))
		}
		if len(tab.sorted) != len(tab.rows) {
			t.Fatalf("seed %d, after %q: %d rows in order of %d", seed, what, len(tab.sorted), len(tab.rows))
		}
		defer func() {
			if !slices.Equal(handed, kept) {
				t.Errorf("seed %d: a list was changed that had been handed out", seed)
			}
		}()
	}
}
