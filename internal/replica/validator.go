package replica

import (
	"sync"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// newValidator wraps t and checks requests before Raft gets them. Use the result in place of t;
// closing it closes t.
//
// It takes two callbacks, neither of which may block:
//
//   - edit, if not nil, may change or reject a request other than a snapshot before Raft gets it.
//   - follows reports whether this server is following the given leader in the given term.
func newValidator(spawner *base.Spawner, t raftTransport, local localLog, edit func(command any) error, follows func(leader raft.ServerID, term uint64) bool) *validator {
	v := &validator{
		spawner: spawner, raftTransport: t, local: local, edit: edit, follows: follows,
		heartbeats: make(chan raft.RPC, 1), installations: make(chan raft.RPC), snapshotting: make(chan struct{}, 1),
		own: make(chan raft.RPC), out: make(chan raft.RPC), stop: make(chan struct{}),
	}
	v.spawner.GoIn(&v.wg, v.pump) // exits on Close
	return v
}

// validator is the receiving side of Raft's transport. A single goroutine, the pump, passes every
// request to Raft's main loop, applying the workarounds in badrequests.go, heartbeatrace.go,
// knownentries.go, refusedvotes.go and snapshotrace.go along the way.
type validator struct {
	raftTransport
	spawner    *base.Spawner
	local      localLog
	edit       func(command any) error
	follows    func(leader raft.ServerID, term uint64) bool
	heartbeats chan raft.RPC // heartbeats waiting to be passed to Raft's main loop
	// installations carries InstallSnapshot requests that are ready to be passed to Raft, because no
	// other snapshot is in progress.
	installations chan raft.RPC
	// snapshotting is a semaphore of capacity 1, held while taking or installing a snapshot.
	snapshotting  chan struct{}
	installing    atomic.Bool               // Raft is receiving or restoring a snapshot
	own           chan raft.RPC             // requests this server sends to itself
	lastHeartbeat atomic.Pointer[contactID] // term, time and sender of the latest heartbeat
	out           chan raft.RPC
	stop          chan struct{}
	once          sync.Once
	wg            base.WaitGroup
}

func (v *validator) Consumer() <-chan raft.RPC { return v.out }

func (v *validator) Close() error {
	err := v.raftTransport.Close()
	v.once.Do(func() { close(v.stop) })
	v.wg.Wait()
	return err
}

func (v *validator) pump() {
	in := v.raftTransport.Consumer()
	for {
		select {
		case rpc := <-in:
			v.handle(rpc)
		case rpc := <-v.heartbeats:
			v.handle(rpc)
		case rpc := <-v.own:
			v.handle(rpc)
		case rpc := <-v.installations:
			v.install(rpc)
		case <-v.stop:
			return
		}
	}
}

func (v *validator) handle(rpc raft.RPC) {
	if err := checkRequest(rpc.Command); err != nil {
		rpc.Respond(nil, err) // does not block: the response channel is buffered
		return
	}
	switch c := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		v.spawner.GoIn(&v.wg, func() { v.queueInstallation(rpc) }) // exits once queued, or on Close
		return
	case *raft.AppendEntriesRequest:
		v.local.adapt(c)
	}
	if v.edit != nil {
		if err := v.edit(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
	}
	v.forward(rpc)
}

// forward blocks until Raft's main loop takes rpc. It returns false if v is closed first.
func (v *validator) forward(rpc raft.RPC) bool {
	select {
	case v.out <- rpc:
		return true
	case <-v.stop:
		return false
	}
}

// deliver sends a locally generated request to Raft and waits for the response.
func (v *validator) deliver(command any) error {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case v.own <- raft.RPC{Command: command, RespChan: answer}:
	case <-v.stop:
	}
	select {
	case a := <-answer:
		return a.Error
	case <-v.stop:
		return raft.ErrTransportShutdown
	}
}
