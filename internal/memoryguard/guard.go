// Package memoryguard tracks the highest fencing token per key in bounded memory.
//
// When full, the guard evicts keys. For any key that might have been evicted, it must then reject
// tokens below the floor, which is the highest token evicted. A client restricted to certain keys
// must not be able to get other clients' tokens rejected by forcing evictions. Keys are therefore
// nested in spaces, like files in directories, and each space has its own floor: "u:alice:cart" is
// in the space "u:alice:", which is in "u:".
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
	guardShards = 64
	// entryOverhead is the memory that a spaceEntry uses, in bytes, excluding its name but including
	// its slots in the map and the heaps of its keySpace.
	entryOverhead = 160
	spaceOverhead = 400 // bytes per keySpace, on top of entryOverhead
	// maxSpaceDepth limits how deeply key prefixes (keySpaces) nest. Any further separators in a key
	// are treated as ordinary characters.
	maxSpaceDepth   = 16
	spaceSeparators = "/:"
)

// Guard tracks the highest fencing token admitted for each key. It is safe for concurrent use.
type Guard struct {
	seed   maphash.Seed
	limit  int // maximum bytes per shard
	shards [guardShards]guardShard
}

type guardShard struct {
	mu  sync.Mutex // guards the shard's keys
	all keySpace
}

// keySpace is a set of keys with a common prefix.
//
// Invariant: the highest token ever admitted for a key is no higher than the token in its entry or,
// if it has no entry, the floor of the innermost existing space on its path. To maintain this,
// evict raises the floor to the evicted entry's token, and add passes the floor on to new spaces.
// Otherwise eviction would let a stale holder through.
type keySpace struct {
	floor uint64 // upper bound on the tokens of evicted keys
	bytes int    // memory used by this space's contents, including nested spaces
	keys  int    // the number of keys, including those in inner spaces
	at    int    // this space's index in the parent space's heap, keySpace.largest

	entries map[string]*spaceEntry // the keys and nested spaces directly in this space, by name
	least   byFence                // min-heap of this space's entries, by token
	largest bySize                 // max-heap of the inner spaces, by size
	removed int                    // entries removed since the last call to compact
}

// spaceEntry is an element of a keySpace: either a single key or a nested keySpace.
type spaceEntry struct {
	name  string    // one segment of a key; a space's name includes its separator
	fence uint64    // highest fencing token of the key, or of any key in the nested space
	inner *keySpace // the nested space; nil if this entry is a single key
	at    int       // this entry's index in the heap keySpace.least
}

// New returns a guard that uses at most limit bytes. The limit must be at least 1 MiB.
func New(limit int) *Guard {
	return &Guard{seed: maphash.MakeSeed(), limit: limit / guardShards}
}

// Admit reports whether the given fencing token is at least as high as every token previously
// admitted for key, and records it if so. It also returns false if key may have been evicted with a
// higher token.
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

// Admitted returns the highest token admitted for key, or 0 if key is unknown or was evicted.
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

// firstName returns the first segment of the rest of a key, including any trailing separator. depth
// is the number of segments that have already been removed. isSpace is true if the segment names a
// nested keySpace, and false if it is the key's final segment.
func firstName(rest string, depth int) (name string, isSpace bool) {
	if end := strings.IndexAny(rest, spaceSeparators) + 1; end > 0 && depth < maxSpaceDepth {
		return rest[:end], true
	}
	return rest, false
}

// admit implements Guard.Admit for the keys that share s's prefix. It takes the key with that
// prefix removed, and the number of spaces that enclose s.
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

// add creates an entry for a key or a nested space in s. A new nested space inherits s's floor (the
// highest token evicted), because s may have evicted an earlier space with the same name, and
// tokens that were stale there must still be rejected.
func (s *keySpace) add(name string, fence uint64, isSpace bool) *spaceEntry {
	e := &spaceEntry{name: strings.Clone(name), fence: fence} // don't pin the caller's buffer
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

// update runs a function that modifies a space nested in s, and then adjusts s's byte and key
// counts to match.
func (s *keySpace) update(inner *keySpace, change func()) {
	bytes, keys := inner.bytes, inner.keys
	change()
	if inner.bytes != bytes {
		s.bytes += inner.bytes - bytes
		s.keys += inner.keys - keys
		heap.Fix(&s.largest, inner.at)
	}
}

// evict removes one entry (a key or a whole nested space) from this space or from one nested in it.
// The space must contain at least two keys.
//
// If the largest nested space has several keys and uses more than entryOverhead bytes for each
// entry of this space, evict recurses into it. Otherwise it removes the entry with the lowest
// token. A nested space that is the only entry always meets the condition, so a space never evicts
// its only entry.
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

// compact reclaims the memory of removed entries, since maps and slices never shrink on their own.
func (s *keySpace) compact() {
	entries := make(map[string]*spaceEntry, len(s.entries))
	maps.Copy(entries, s.entries)
	s.entries = entries
	s.removed = 0
	s.least = slices.Clone(s.least)
	s.largest = slices.Clone(s.largest)
}

// size returns e's size in bytes and the number of keys it contains.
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
