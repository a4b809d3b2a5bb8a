//go:build long || slowbuild

package swarm

import (
	"hash/crc32"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	raftserver "github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// servers compares the Raft logs of a cluster's servers, entry by entry.
type servers struct {
	w *world.World

	mu        sync.Mutex // guards the fields below, and server.log and server.compared
	stored    map[entryPlace]entryContent
	before    map[entryPlace]uint64 // the term of the preceding entry
	committed map[uint64]entryContent
	taken     int // the number of snapshots taken
}

type entryPlace struct{ index, term uint64 }

type entryContent struct {
	Term     uint64
	Type     raft.LogType
	Checksum uint32
}

func contentOf(l *raft.Log) entryContent {
	return entryContent{l.Term, l.Type, crc32.ChecksumIEEE(l.Data)}
}

// server is one member's Raft server: its log and its disk faults.
type server struct {
	all  *servers
	name string

	slowReads, slowSnapshots atomic.Int32 // the number of active faults of each kind

	log      store.Store // the current Raft server's log, without injected delays
	compared uint64      // the highest index compared with the committed entries
}

// agrees stores value under key if the key is new. It returns the first value stored for key, and
// whether value equals it.
func agrees[K, V comparable](seen map[K]V, key K, value V) (first V, ok bool) {
	first, known := seen[key]
	if !known {
		seen[key], first = value, value
	}
	return first, first == value
}

// compareStored checks Raft's log matching property: if two logs contain an entry with the same
// index and term, they are identical up to that entry.
func (s *server) compareStored(log store.Store, logs []*raft.Log) {
	all := s.all
	all.mu.Lock()
	defer all.mu.Unlock()
	current, _ := log.GetUint64([]byte("CurrentTerm")) // a missing term counts as 0
	if l := logs[len(logs)-1]; l.Term > current {
		all.w.Errorf("%s is in term %d and stores entry %d of term %d", s.name, current, l.Index, l.Term)
	}
	previous := new(raft.Log)
	_ = log.GetLog(logs[0].Index-1, previous) // the term stays 0 if the entry was compacted
	for _, l := range logs {
		at := entryPlace{l.Index, l.Term}
		if first, ok := agrees(all.stored, at, contentOf(l)); !ok {
			all.w.Errorf("entry %d is %+v on %s and %+v on another server", l.Index, contentOf(l), s.name, first)
		}
		if previous.Term != 0 {
			if first, ok := agrees(all.before, at, previous.Term); !ok {
				all.w.Errorf("entry %d of term %d follows term %d on %s and term %d on another server", l.Index, l.Term, previous.Term, s.name, first)
			}
		}
		previous = l
	}
}

// compareApplied checks that this server has stored the entry it is applying, and that all servers
// agree on the entries up to that one.
func (s *server) compareApplied(r *raftfsm.Result) {
	all := s.all
	all.mu.Lock()
	defer all.mu.Unlock()
	// A leader could violate this, because it writes its own log in parallel with replication.
	if last, _ := s.log.LastIndex(); last != 0 && last < r.Index {
		all.w.Errorf("%s applies entry %d that its disk does not have", s.name, r.Index)
	}
	for index := s.compared + 1; index <= r.Index; index++ {
		var l raft.Log
		if err := s.log.GetLog(index, &l); err != nil {
			continue // compacted by a snapshot
		}
		if first, ok := agrees(all.committed, index, contentOf(&l)); !ok {
			all.w.Errorf("the committed entry %d is %+v on %s and %+v on another server", index, contentOf(&l), s.name, first)
		}
	}
	s.compared = r.Index
}

// delay sleeps for a random time up to most if a fault is active.
func delay(faults *atomic.Int32, most time.Duration) {
	if faults.Load() > 0 {
		time.Sleep(rand.N(most))
	}
}

type slowSnapshots struct {
	raft.SnapshotStore
	server *server
}

func (s slowSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	return slowSink{sink, s.server}, err
}

type slowSink struct {
	raft.SnapshotSink
	server *server
}

func (s slowSink) Close() error {
	delay(&s.server.slowSnapshots, time.Second)
	return s.SnapshotSink.Close()
}

// checkLogFollowsSnapshot checks that there is no gap between Raft's latest snapshot and the start
// of its log. A leader with such a gap couldn't send the missing entries to a follower.
func (s *server) checkLogFollowsSnapshot(r *raftserver.Replica) {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.all.taken++
	first, _ := s.log.FirstIndex()
	snapshotEnd, err := strconv.ParseUint(r.Raft.Stats()["last_snapshot_index"], 10, 64)
	if err != nil || first > snapshotEnd+1 {
		s.all.w.Errorf("the log of %s begins at %d, but Raft's latest snapshot ends at %d (%v)", s.name, first, snapshotEnd, err)
	}
}

// report fails the test if nothing was compared.
func (all *servers) report() {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.stored) == 0 || len(all.committed) == 0 || all.taken == 0 {
		all.w.Errorf("the checks of the logs did not run")
	}
	all.w.T.Logf("%d committed entries compared, %d snapshots taken", len(all.committed), all.taken)
}
