package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// transfers runs callers that each lock two of 700 accounts, unlock them and begin again, until the
// number of grants is reached. It calls each after every entry.
func transfers(t testing.TB, callers int, grants uint64, each func(*FSM, *raft.Log, *Result)) {
	const accounts, opsPerEntry = 700, 256
	f, index := opened(t, 1)
	random := rand.NewPCG(1, 2)
	seq := uint64(0)
	request := func() wire.Op {
		from := random.Uint64() % accounts
		to := (from + 1 + random.Uint64()%(accounts-1)) % accounts
		keys := []string{fmt.Sprint("account-", from), fmt.Sprint("account-", to)}
		slices.Sort(keys)
		seq++
		return wire.Op{Kind: wire.OpRequest, Seq: seq, Options: &wire.RequestOptions{Keys: keys}}
	}
	var pending []wire.Op
	for range callers {
		pending = append(pending, request())
	}
	for f.m.grants < grants {
		index++
		n := min(len(pending), opsPerEntry)
		entry := logOf(index, Ops{Session: 1, Ops: pending[:n]})
		res := f.Apply(entry).(*Result)
		pending = pending[n:]
		for _, o := range res.Outcomes {
			switch o.Kind {
			case wire.OutGranted:
				pending = append(pending, finish(o.Seq))
			case wire.OutEnded:
				pending = append(pending, request())
			}
		}
		if len(pending) == 0 && !res.HasBacklog {
			t.Fatalf("all callers wait after entry %d: %v", index, res.Err)
		}
		each(f, entry, res)
	}
}

// Replicas of different releases apply the same log, so a faster queue must still decide as release
// v0.2.0 does, from which the digests come. Crowds reach the bounds of an entry's work.
func TestCrowdsAreServedAsInTheRelease(t *testing.T) {
	for callers, want := range map[int]string{3000: "b0681b21e21dab9e", 12_000: "4d7aeda128312b60"} {
		digest := sha256.New()
		transfers(t, callers, 8000, func(f *FSM, _ *raft.Log, res *Result) {
			for _, o := range res.Outcomes {
				fmt.Fprintln(digest, res.Index, o.Kind, o.Seq, o.Fence, o.Holder, o.Text)
			}
			if res.Index%8 == 0 { // a View also makes the next entries copy what they change
				fmt.Fprintln(digest, f.View().Due())
			}
		})
		if got := fmt.Sprintf("%.8x", digest.Sum(nil)); got != want {
			t.Errorf("%d callers: the outcomes have the digest %s, want %s", callers, got, want)
		}
	}
}

// A View shares the lanes with the machine until the machine changes them.
func TestViewKeepsItsLanes(t *testing.T) {
	var readers sync.WaitGroup
	defer readers.Wait()
	var checks []func()
	transfers(t, 3000, 1000, func(f *FSM, _ *raft.Log, res *Result) {
		view := f.View()
		want := view.Locks("", "", 100)
		check := func() {
			if !reflect.DeepEqual(view.Locks("", "", 100), want) {
				t.Errorf("the View of entry %d has changed", res.Index)
			}
		}
		readers.Go(check) // for the race detector
		checks = append(checks, check)
	})
	for _, check := range checks {
		check()
	}
}

// BenchmarkTransfers measures what a lock of two keys costs each replica, including decoding.
func BenchmarkTransfers(b *testing.B) {
	for _, callers := range []int{100, 3000} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			const grants = 30_000
			var log []*raft.Log
			transfers(b, callers, grants, func(_ *FSM, entry *raft.Log, _ *Result) { log = append(log, entry) })
			for b.Loop() {
				f, _ := opened(b, 1)
				for _, entry := range log {
					f.Apply(entry)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*grants), "ns/lock")
		})
	}
}
