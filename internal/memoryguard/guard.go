// Package memoryguard tracks the highest fencing token per key in bounded memory.
//
// When full, the guard evicts keys. For any key that might have been evicted, it must then reject
// tokens below the floor, the highest token evicted. To stop a client restricted to certain keys
// from affecting others this way, keys are nested in spaces like files in directories:
// "u:alice:cart" is in the space "u:alice:", which is in "u:".
//
// A space evicts the entry with the lowest token, but never its only entry. A client's keys make up
// a single entry in each space it shares, so the floor of a shared space never exceeds the other
// clients' highest token.
package memoryguard

import (
	"container/heap"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
)

const (
	guardShards     = 64
	entryOverhead   = 160 // bytes per entry without its name, including the map and the heap
	spaceOverhead   = 400 // additional bytes per space
	maxSpaceDepth   = 16  // limits the nesting of spaces; later separators are ignored
	spaceSeparators = "/:"
)

// Guard remembers the fences. It is safe for concurrent use.
type Guard struct {
	seed   maphash.Seed
	limit  int // bytes of each shard
	shards [guardShards]guardShard
}

type guardShard struct {
	mu  sync.Mutex // guards all
	all keySpace
}

// keySpace is a set of keys with a common prefix.
type keySpace struct {
	floor uint64 // an upper bound for the fences of the evicted keys
	bytes int    // the size of all entries, including inner spaces
	keys  int    // the number of keys, including inner spaces
	at    int    // the index in the outer space's heap largest

	entries map[string]*spaceEntry // by name
	least   byFence                // the same entries, the least fence first
	largest bySize                 // the inner spaces, the largest first
	removed int                    // entries removed since the last compact
}

// spaceEntry is a key or an inner space.
type spaceEntry struct {
	name  string    // a part of a key; the name of a space ends with its separator
	fence uint64    // the greatest fence of the key, or of all keys of inner
	inner *keySpace // nil for a key
	at    int       // the index in the heap least
}

// New returns a guard that uses at most limit bytes. The limit must be at least 1 MiB.
func New(limit int) *Guard {
	return &Guard{seed: maphash.MakeSeed(), limit: limit / guardShards}
}

// Admit reports whether no greater fence of key was admitted, and remembers fence. It also returns
// false if that is no longer known.
func (g *Guard) Admit(key string, fence uint64) bool {
	s := g.shardOf(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.all.admit(key, fence, 0) {
		return false
	}
	for s.all.bytes > g.limit && s.all.keys > 1 {
		s.all.evict()
	}
	return true
}

// Admitted returns the greatest admitted fence of key, or 0 if the guard does not remember key.
func (g *Guard) Admitted(key string) uint64 {
	s := g.shardOf(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	space := &s.all
	for depth := 0; ; depth++ {
		name, isSpace := firstName(key, depth)
		switch e := space.entries[name]; {
		case e == nil:
			return 0
		case !isSpace:
			return e.fence
		default:
			space, key = e.inner, key[len(name):]
		}
	}
}

func (g *Guard) shardOf(key string) *guardShard {
	return &g.shards[maphash.String(g.seed, key)%guardShards]
}

// firstName returns the name of the entry for the rest of a key, in a space at the given depth.
func firstName(rest string, depth int) (name string, isSpace bool) {
	if end := strings.IndexAny(rest, spaceSeparators) + 1; end > 0 && depth < maxSpaceDepth {
		return rest[:end], true
	}
	return rest, false
}

// admit is Guard.Admit for the rest of a key. depth is the number of spaces around s.
func (s *keySpace) admit(rest string, fence uint64, depth int) bool {
	name, isSpace := firstName(rest, depth)
	e := s.entries[name]
	if e == nil {
		if fence < s.floor {
			return false
		}
		e = s.add(name, fence, isSpace)
	}
	ok := fence >= e.fence
	if isSpace {
		s.update(e.inner, func() { ok = e.inner.admit(rest[len(name):], fence, depth+1) })
	}
	if ok && fence > e.fence {
		e.fence = fence
		heap.Fix(&s.least, e.at)
	}
	return ok
}

// add makes an entry. A new space inherits the floor, because s may have evicted a space of that
// name.
func (s *keySpace) add(name string, fence uint64, isSpace bool) *spaceEntry {
	e := &spaceEntry{name: strings.Clone(name), fence: fence} // name may be a part of a large request
	if isSpace {
		e.inner = &keySpace{floor: s.floor}
		heap.Push(&s.largest, e.inner)
	}
	if s.entries == nil {
		s.entries = make(map[string]*spaceEntry)
	}
	s.entries[e.name] = e
	heap.Push(&s.least, e)
	bytes, keys := e.size()
	s.bytes += bytes
	s.keys += keys
	return e
}

// update calls change, and then counts the new size of inner.
func (s *keySpace) update(inner *keySpace, change func()) {
	bytes, keys := inner.bytes, inner.keys
	change()
	if inner.bytes != bytes {
		s.bytes += inner.bytes - bytes
		s.keys += inner.keys - keys
		heap.Fix(&s.largest, inner.at)
	}
}

// evict removes one entry from s or from an inner space. s must contain at least two keys.
//
// An inner space evicts first if it needs more memory than the list of all entries of s. That is
// always true for the only entry of s.
func (s *keySpace) evict() {
	if len(s.largest) > 0 {
		if inner := s.largest[0]; inner.keys > 1 && inner.bytes > len(s.entries)*entryOverhead {
			s.update(inner, inner.evict)
			return
		}
	}
	e := heap.Pop(&s.least).(*spaceEntry)
	delete(s.entries, e.name)
	if e.inner != nil {
		heap.Remove(&s.largest, e.inner.at)
	}
	s.floor = max(s.floor, e.fence)
	bytes, keys := e.size()
	s.bytes -= bytes
	s.keys -= keys
	s.removed++
	if s.removed > len(s.entries)/4 {
		s.compact()
	}
}

// compact frees the memory of removed entries, because maps and slices do not shrink.
func (s *keySpace) compact() {
	entries := make(map[string]*spaceEntry, len(s.entries))
	maps.Copy(entries, s.entries)
	s.entries = entries
	s.removed = 0
	s.least = slices.Clone(s.least)
	s.largest = slices.Clone(s.largest)
}

// size returns the memory and the number of keys of e.
func (e *spaceEntry) size() (bytes, keys int) {
	bytes = len(e.name) + len(e.name)/6 + entryOverhead
	if e.inner == nil {
		return bytes, 1
	}
	return bytes + spaceOverhead + e.inner.bytes, e.inner.keys
}

type byFence []*spaceEntry

func (h byFence) Len() int           { return len(h) }
func (h byFence) Less(i, j int) bool { return h[i].fence < h[j].fence }
func (h byFence) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

func (h *byFence) Push(x any) {
	e := x.(*spaceEntry)
	e.at = len(*h)
	*h = append(*h, e)
}

func (h *byFence) Pop() any { return popLast((*[]*spaceEntry)(h)) }

type bySize []*keySpace

func (h bySize) Len() int           { return len(h) }
func (h bySize) Less(i, j int) bool { return h[i].bytes > h[j].bytes }
func (h bySize) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

func (h *bySize) Push(x any) {
	s := x.(*keySpace)
	s.at = len(*h)
	*h = append(*h, s)
}

func (h *bySize) Pop() any { return popLast((*[]*keySpace)(h)) }

func popLast[T any](all *[]*T) *T {
	last := len(*all) - 1
	x := (*all)[last]
	(*all)[last] = nil
	*all = (*all)[:last]
	return x
}
