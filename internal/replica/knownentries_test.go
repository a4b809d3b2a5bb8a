package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// follower is a real Raft over the same layers as in a node. The test plays the other servers of
// its group, "b" and "c".
type follower struct {
	t     *testing.T
	store store.Store
	snaps raft.SnapshotStore
	fsm   *listFSM
	news  chan struct{}        // signals that an entry is being applied
	peer  *raft.InmemTransport // the transport of "b" and "c"
	trans *validator
	raft  atomic.Pointer[raft.Raft]
	stop  func()
}

// newFollower makes a server of a group of three whose log has the configuration as entry 1.
func newFollower(t *testing.T, log store.Store) *follower {
	f := &follower{t: t, store: log, snaps: store.MemorySnapshots()}
	_, trans := raft.NewInmemTransport("a")
	conf := raft.DefaultConfig()
	conf.LocalID = "a"
	conf.Logger = hclog.NewNullLogger()
	mustDo(t, raft.BootstrapCluster(conf, log, log, f.snaps, trans, serversOf("a", "b", "c")))
	return f
}

// start runs Raft with timeouts so long that it never campaigns during a test.
func (f *follower) start() {
	f.t.Helper()
	log := newFailStop(unclosed{f.store}, failStopConfig{OnPoison: func(err error) { f.t.Errorf("got OnPoison(%v), want no call", err) }})
	cache := store.CacheRecent(log, 1<<10)
	confs, err := watchConfigurations(cache, log.Snapshots(f.snaps))
	mustDo(f.t, err)
	_, inner := raft.NewInmemTransport("a")
	trans := newValidator(nil, inner, localLog{cache, func() uint64 {
		if r := f.raft.Load(); r != nil {
			return r.AppliedIndex()
		}
		return 0
	}}, nil, func(raft.ServerID, uint64) bool { return false })
	conf := raft.DefaultConfig()
	conf.LocalID = "a"
	conf.Logger = hclog.NewNullLogger()
	conf.TrailingLogs = 1024
	conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour
	f.news = make(chan struct{}, 1000)
	f.fsm = &listFSM{apply: func(uint64) { f.news <- struct{}{} }}
	r, err := raft.NewRaft(conf, log.FSM(f.fsm), confs.Log(), log, confs.Snapshots(), trans)
	mustDo(f.t, err)
	f.raft.Store(r)
	f.trans = trans
	_, f.peer = raft.NewInmemTransportWithTimeout("b", time.Minute)
	f.peer.Connect("a", inner)
	f.stop = func() {
		f.raft.Store(nil)
		mustDo(f.t, r.Shutdown().Error())
		mustDo(f.t, trans.Close())
		mustDo(f.t, log.Close())
	}
}

// unclosed outlives its failStop, as a log outlives a crash.
type unclosed struct{ store.Store }

func (unclosed) Close() error { return nil }

func headerOf(from string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from)}
}

// votesFor reports whether the follower votes for a candidate whose log ends at (index, term).
func (f *follower) votesFor(candidate string, term, lastIndex, lastTerm uint64) bool {
	f.t.Helper()
	var resp raft.RequestVoteResponse
	mustDo(f.t, f.peer.RequestVote("a", "a", &raft.RequestVoteRequest{
		RPCHeader: headerOf(candidate), Term: term, LastLogIndex: lastIndex, LastLogTerm: lastTerm,
	}, &resp))
	return resp.Granted
}

// Hazard 33. The voter dies after it has saved the term of a vote, but before it has saved the
// candidate.
func TestVoteThatWasCutShortIsNoVote(t *testing.T) {
	stores(t, func(t *testing.T, s store.Store, reopen func() store.Store) {
		f := newFollower(t, s)
		f.start()
		if !f.votesFor("c", 2, 1, 1) {
			t.Fatal("no vote for the candidate of term 2")
		}
		f.stop()
		mustDo(t, s.StoreLogs(entries(2, 9, 2)))
		mustDo(t, s.SetUint64(keyCurrentTerm, 3)) // "b" asks for a vote in term 3
		mustDo(t, s.SetUint64(keyVoteTerm, 3))
		f.store = reopen() // the process dies before it has saved the candidate

		f.start()
		defer f.stop()
		if f.votesFor("c", 3, 1, 1) {
			t.Fatal("a vote for a candidate that lacks entries, because it had one in an earlier term")
		}
		if !f.votesFor("b", 3, 9, 2) || f.votesFor("c", 3, 9, 2) {
			t.Fatal("want one vote in term 3, for the first candidate that has all entries")
		}
	})
}

// numbered returns entries whose data is their index.
func numbered(first, last, term uint64) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: binary.BigEndian.AppendUint64(nil, i)})
	}
	return logs
}

// append sends entries that follow (prev, prevTerm) and reports whether the follower took them.
func (f *follower) append(term, prev, prevTerm, commit uint64, logs []*raft.Log) bool {
	f.t.Helper()
	var resp raft.AppendEntriesResponse
	mustDo(f.t, f.peer.AppendEntries("a", "a", &raft.AppendEntriesRequest{
		RPCHeader: headerOf("b"), Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm,
		Entries: logs, LeaderCommitIndex: commit,
	}, &resp))
	return resp.Success
}

// install sends the snapshot that ends with entry (index, lastTerm).
func (f *follower) install(term, index, lastTerm uint64) error {
	var state []byte
	for i := uint64(2); i <= index; i++ {
		state = binary.BigEndian.AppendUint64(state, i)
	}
	var resp raft.InstallSnapshotResponse
	err := f.peer.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{
		RPCHeader: headerOf("b"), SnapshotVersion: 1, Term: term,
		LastLogIndex: index, LastLogTerm: lastTerm, Size: int64(len(state)),
		Configuration: raft.EncodeConfiguration(serversOf("a", "b", "c")), ConfigurationIndex: 1,
	}, &resp, bytes.NewReader(state))
	if err == nil && !resp.Success {
		err = errors.New("not installed")
	}
	return err
}

// applied waits until the follower has applied the entries up to last, each once and in order.
func (f *follower) applied(last uint64) {
	f.t.Helper()
	var want []uint64
	for i := uint64(2); i <= last; i++ {
		want = append(want, i)
	}
	for !slices.Equal(f.fsm.list(), want) {
		select {
		case <-f.news:
		case <-time.After(5 * time.Second):
			f.t.Fatalf("applied %v, want 2 to %d", f.fsm.list(), last)
		}
	}
}

// Hazard 34. A snapshot may reach a follower that has its entries: the answer to an earlier request
// was lost, or an old request comes late. The follower keeps the entries that it has acknowledged.
func TestSnapshotWithinTheLog(t *testing.T) {
	for name, c := range map[string]struct{ committed, snapshot uint64 }{
		"applied entries":                {10, 5},
		"entries that are not committed": {2, 5},
		"all entries":                    {10, 10},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				f := newFollower(t, store.Memory())
				f.start()
				defer f.stop()
				if !f.append(2, 1, 1, c.committed, numbered(2, 10, 2)) {
					t.Fatal("entries 2 to 10 were refused")
				}
				f.applied(c.committed)
				mustDo(t, f.install(2, c.snapshot, 2))
				if last, err := f.store.LastIndex(); err != nil || last != 10 {
					t.Fatalf("the log ends at %d, %v: acknowledged entries are lost", last, err)
				}
				if !f.append(2, 10, 2, 11, numbered(11, 11, 2)) {
					t.Fatal("entry 11 was refused")
				}
				f.applied(11)
			})
		})
	}
}

// Hazard 34. A snapshot that comes late may end before the log begins. The leader continues from
// its end.
func TestSnapshotBeforeTheLog(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFollower(t, store.Memory())
		f.start()
		defer f.stop()
		mustDo(t, f.install(2, 20, 2))
		if !f.append(2, 20, 2, 21, numbered(21, 21, 2)) {
			t.Fatal("entry 21 was refused")
		}
		f.applied(21)
		mustDo(t, f.install(2, 5, 2))
		if !f.append(2, 5, 2, 22, numbered(6, 22, 2)) {
			t.Fatal("entries 6 to 22 were refused")
		}
		f.applied(22)
	})
}

// Hazard 34. A configuration takes effect as soon as it is in the log, so an earlier snapshot must
// not undo it.
func TestSnapshotKeepsALaterConfiguration(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFollower(t, store.Memory())
		f.start()
		defer f.stop()
		larger := &raft.Log{Index: 6, Term: 2, Type: raft.LogConfiguration}
		larger.Data = raft.EncodeConfiguration(serversOf("a", "b", "c", "d"))
		if !f.append(2, 1, 1, 2, append(numbered(2, 5, 2), larger)) {
			t.Fatal("entries 2 to 6 were refused")
		}
		mustDo(t, f.install(2, 5, 2))
		if servers := f.raft.Load().GetConfiguration().Configuration().Servers; len(servers) != 4 {
			t.Fatalf("the configuration is %v, want the four servers of entry 6", servers)
		}
	})
}

// Hazard 34. The log of a deposed leader reaches the end of its successor's snapshot, or goes
// beyond it, with other entries. The follower still takes the entries that follow the snapshot.
func TestSnapshotOverALongerLog(t *testing.T) {
	for name, c := range map[string]struct {
		last          uint64 // the deposed leader's last entry
		dies, restart bool
	}{
		"to its end":                      {last: 5},
		"beyond it":                       {last: 10},
		"beyond it, and a restart":        {last: 10, restart: true},
		"dead in the midst of the change": {last: 10, restart: true, dies: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				f := newFollower(t, store.Memory())
				f.start()
				if !f.append(2, 1, 1, 1, numbered(2, c.last, 2)) {
					t.Fatal("the deposed leader's entries were refused")
				}
				mustDo(t, f.install(3, 5, 3))
				if c.restart {
					f.stop()
					if c.dies { // the snapshot is there, but no entry is deleted yet
						mustDo(t, f.store.DeleteRange(1, c.last))
						mustDo(t, f.store.StoreLogs(numbered(2, c.last, 2)))
					}
					f.start()
				}
				defer f.stop()
				if !f.append(3, 5, 3, 7, numbered(6, 7, 3)) {
					t.Fatal("the entries that follow the snapshot were refused")
				}
				f.applied(7)
				first, _ := f.store.FirstIndex()
				if last, err := f.store.LastIndex(); err != nil || first != 6 || last != 7 {
					t.Fatalf("the log has entries %d to %d, %v, want 6 and 7", first, last, err)
				}
			})
		})
	}
}

// Hazard 34. Entries after those that the leader has compared may come from a deposed leader.
func TestCommitIndexCoversWhatWasCompared(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFollower(t, store.Memory())
		f.start()
		defer f.stop()
		if !f.append(2, 1, 1, 1, numbered(2, 10, 2)) || !f.append(3, 1, 1, 10, numbered(2, 4, 2)) {
			t.Fatal("entries were refused")
		}
		if !f.append(3, 4, 2, 5, numbered(5, 5, 3)) {
			t.Fatal("entry 5 was refused")
		}
		f.applied(5)
	})
}
