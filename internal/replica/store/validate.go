package store

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Transport is the Raft transport that Validate needs. *raft.NetworkTransport and
// *raft.InmemTransport implement it.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// Validate wraps t and checks requests before Raft gets them. Use the result in place of t; closing
// it closes t.
//
// The wrapper itself answers requests that would make Raft panic or damage its log: a configuration
// that can't be decoded, entries of an unknown type or out of order, entries of a later term than
// the sender's, and a snapshot of entries that this server already has (see LocalLog). It also
// prevents heartbeats from changing Raft's state outside Raft's main loop.
//
// edit, if not nil, may change or reject a request other than a snapshot before Raft gets it.
// follows reports whether this server is a follower of leader in term. Neither may block.
func Validate(t Transport, local LocalLog, edit func(command any) error, follows func(leader raft.ServerID, term uint64) bool) *Validator {
	v := &Validator{
		Transport: t, local: local, edit: edit, follows: follows,
		heartbeats: make(chan raft.RPC, 1), installations: make(chan raft.RPC), snapshotting: make(chan struct{}, 1),
		out: make(chan raft.RPC), stop: make(chan struct{}),
	}
	v.wg.Go(v.pump) // ends with Close
	return v
}

// Validator is the Transport that Validate returns.
type Validator struct {
	Transport
	local         LocalLog
	edit          func(command any) error
	follows       func(leader raft.ServerID, term uint64) bool
	heartbeats    chan raft.RPC // queued for Raft's main loop
	installations chan raft.RPC // snapshots of the leader whose turn has come
	snapshotting  chan struct{} // a lock, held while the server takes or installs a snapshot
	out           chan raft.RPC
	stop          chan struct{}
	once          sync.Once
	wg            sync.WaitGroup
}

func (v *Validator) Consumer() <-chan raft.RPC { return v.out }

func (v *Validator) Close() error {
	err := v.Transport.Close()
	v.once.Do(func() { close(v.stop) })
	v.wg.Wait()
	return err
}

func (v *Validator) pump() {
	in := v.Transport.Consumer()
	for {
		select {
		case rpc := <-in:
			v.handle(rpc)
		case rpc := <-v.heartbeats:
			v.handle(rpc)
		case rpc := <-v.installations:
			v.install(rpc)
		case <-v.stop:
			return
		}
	}
}

func (v *Validator) handle(rpc raft.RPC) {
	if err := checkRequest(rpc.Command); err != nil {
		rpc.Respond(nil, err) // does not block: the response channel is buffered
		return
	}
	switch c := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		v.wg.Go(func() { v.queueInstallation(rpc) }) // ends with its turn, or with Close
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
func (v *Validator) forward(rpc raft.RPC) bool {
	select {
	case v.out <- rpc:
		return true
	case <-v.stop:
		return false
	}
}

// checkRequest returns an error if Raft can't handle the request safely.
func checkRequest(command any) error {
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		for i, l := range c.Entries {
			if l == nil {
				return refuse("an entry is missing")
			}
			if err := checkEntry(l); err != nil {
				return err
			}
			if want := c.PrevLogEntry + 1 + uint64(i); l.Index != want {
				return refuse("entry has index %d, expected %d", l.Index, want)
			}
			if l.Term > c.Term { // deposed leaders of release 0dc3aab send such requests (raft #119)
				return refuse("the leader of term %d sends an entry of term %d", c.Term, l.Term)
			}
		}
	case *raft.InstallSnapshotRequest:
		if c.SnapshotVersion != raft.SnapshotVersionMax {
			return refuse("a snapshot of version %d", c.SnapshotVersion)
		}
		if c.LastLogTerm > c.Term {
			return refuse("the leader of term %d sends a snapshot of term %d", c.Term, c.LastLogTerm)
		}
		return checkConfiguration(c.Configuration)
	}
	return nil
}
