package raftfsm

import (
	"runtime"
	"testing"

	"github.com/godistlock/distlock/internal/harness/testseed"
	"github.com/godistlock/distlock/internal/wire"
)

// The test takes new keys, 25,000 at a time, and frees them again: memory returns to where it was,
// and while they are held each costs at most maxHeldKey bytes. Six rounds show a leak of two bytes
// for each key.
func TestFreedKeysReturnTheirMemory(t *testing.T) {
	oneGoroutine(t)
	const (
		maxHeldKey = 300
		sessions   = 100
		held       = 25_000
	)
	rounds := testseed.ByTier(t, 1, 6)
	f, index := opened(t, sessions)
	m := f.m // skip encoding and decoding, which would double the time
	seq := uint64(1)
	each := func(keys int, op func(i int, seq uint64) wire.Op) {
		for from := 0; from < keys; from += sessions {
			e := Entry{Commands: make([]Command, sessions)}
			for i := range sessions {
				e.Commands[i] = Ops{Session: uint64(i + 1), Ops: []wire.Op{op(from+i, seq+uint64(from/sessions))}}
			}
			index++
			m.apply(index, 1, e)
		}
	}
	round := func(n, keys int, meanwhile func()) {
		each(keys, func(i int, seq uint64) wire.Op { return acquire(seq, heldKey(n*keys+i)) })
		if m.holders != keys || m.locks.Len() != keys {
			t.Fatalf("%d holders, %d locks, want %d", m.holders, m.locks.Len(), keys)
		}
		meanwhile()
		each(keys, func(_ int, seq uint64) wire.Op { return finish(seq) })
		seq += uint64(keys / sessions)
	}
	round(0, 1000, func() {}) // allocates the first tree nodes, which are never freed
	f.View()
	before := heapInUse()
	for n := range rounds {
		round(n, held, func() {
			if n > 0 {
				return
			}
			cost := float64(heapInUse()-before) / held
			t.Logf("%.0f bytes a held key", cost)
			if cost > maxHeldKey {
				t.Errorf("%.0f bytes a held key, at most %d", cost, maxHeldKey)
			}
		})
	}
	if n := m.requests.Len() + m.locks.Len() + m.queue.Len() + m.gaps.Len(); n != 0 {
		t.Fatalf("%d items are left", n)
	}
	after := heapInUse()
	t.Logf("%d KiB before, %d KiB after", before>>10, after>>10)
	if after > before+256<<10 {
		t.Errorf("the heap went from %d to %d bytes over %d keys", before, after, rounds*held)
	}
	runtime.KeepAlive(f)
}

// Shared locks and semaphores have the same memory bound as exclusive locks.
func TestMemoryPerKeyIsBoundedInEveryMode(t *testing.T) {
	oneGoroutine(t)
	const maxHeldKey, keys, sessions = 300, 5000, 100
	for name, a := range map[string]wire.RequestOptions{
		"exclusive": {},
		"shared":    {Mode: wire.Shared},
		"units":     {Mode: wire.Units, Limit: 5, Weight: 2},
	} {
		f, index := opened(t, sessions)
		before := heapInUse()
		for i := range keys {
			index++
			ask := a
			ask.Keys = []string{heldKey(i)}
			f.m.apply(index, 1, Entry{Version: Version, Commands: []Command{Ops{Session: uint64(i%sessions + 1), Ops: []wire.Op{
				{Kind: wire.OpRequest, Seq: uint64(i/sessions + 1), Options: &ask},
			}}}})
		}
		if f.m.holders != keys {
			t.Fatalf("%s: %d holders", name, f.m.holders)
		}
		cost := float64(heapInUse()-before) / keys
		t.Logf("%s: %.0f bytes a held key", name, cost)
		if cost > maxHeldKey {
			t.Errorf("%s: %.0f bytes a held key", name, cost)
		}
		runtime.KeepAlive(f)
	}
}
