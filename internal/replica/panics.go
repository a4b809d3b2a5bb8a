package replica

import (
	"io"
	"runtime"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// Bug: Raft calls the log and the transport on its own goroutines and never recovers from a panic,
// so a panic in any of this package's layers would crash the application.
//
// Workaround: the outermost layers catch the panic and make the Cluster shut down. Until then, Raft
// just sees a failed call, which it can handle. Panics in the state machine are caught in
// failstop_fsm.go.

// caughtLog is the outermost log layer. It catches panics in the layers below.
type caughtLog struct {
	lateEntryFilter
	spawner *base.Spawner
}

func (l caughtLog) StoreLogs(logs []*raft.Log) (err error) {
	defer l.spawner.Catch(&err)
	return l.lateEntryFilter.StoreLogs(logs)
}

func (l caughtLog) DeleteRange(first, last uint64) (err error) {
	defer l.spawner.Catch(&err)
	return l.lateEntryFilter.DeleteRange(first, last)
}

// GetLog reads an entry. If the read panics, GetLog calls runtime.Goexit rather than return an
// error, because Raft itself panics if it can't read a committed entry. See failStop for why
// exiting is safe.
func (l caughtLog) GetLog(index uint64, entry *raft.Log) error {
	var panicked error
	defer func() {
		if panicked != nil {
			runtime.Goexit()
		}
	}()
	defer l.spawner.Catch(&panicked)
	return l.lateEntryFilter.GetLog(index, entry)
}

// caughtTransport is the outermost transport layer. It catches panics in the layers below.
type caughtTransport struct {
	raftTransport
	spawner *base.Spawner
}

func (t caughtTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	defer t.spawner.Catch(&err)
	return t.raftTransport.AppendEntries(id, addr, req, resp)
}

func (t caughtTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	defer t.spawner.Catch(&err)
	return t.raftTransport.InstallSnapshot(id, addr, req, resp, data)
}

func (t caughtTransport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) (err error) {
	defer t.spawner.Catch(&err)
	return t.raftTransport.RequestPreVote(id, addr, req, resp)
}

func (t caughtTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) (err error) {
	defer t.spawner.Catch(&err)
	return t.raftTransport.RequestVote(id, addr, req, resp)
}

func (t caughtTransport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) (err error) {
	defer t.spawner.Catch(&err)
	return t.raftTransport.TimeoutNow(id, addr, req, resp)
}
