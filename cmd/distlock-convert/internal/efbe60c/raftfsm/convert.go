// Package raftfsm is the v0.0.1 state machine. It replays a log and writes the locks
// that outlive their processes as a snapshot for the current state machine.
package raftfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/cmd/distlock-convert/internal/efbe60c/wire"
)

// Bounds of today's SessionTTL, in ms. The new leader replaces the value by that of Config.
const defaultTTL, maxTTL = 10_000, 60_000

// State is the state of a cluster whose processes have all stopped.
type State struct {
	m   *machine
	ttl int64 // ms
}

// Replay applies tail to snapshot, which is nil if there is none. Then it lets all sessions expire
// in one more entry, which has the given index and term.
func Replay(snapshot []byte, tail []raft.Log, index, term uint64) (*State, error) {
	m := newMachine()
	if snapshot != nil {
		var err error
		if m.state, err = readSnapshot(bytes.NewReader(snapshot)); err != nil {
			return nil, err
		}
	}
	for _, l := range tail {
		if l.Type != raft.LogCommand {
			continue
		}
		e, err := decodeEntry(wire.NewReader(l.Data))
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", l.Index, err)
		}
		m.apply(l.Index, l.Term, e)
	}
	s := &State{m: m, ttl: defaultTTL}
	var end Entry
	m.sessions.Ascend(func(ses *session) bool {
		end.Commands = append(end.Commands, Expire{Session: ses.id, Term: term, Seen: ses.renewed})
		s.ttl = min(ses.who.TTL, maxTTL)
		return true
	})
	// A silent cluster grants nothing. Otherwise a waiter could get a key from a session that expires
	// before its own, and leave a detached lock or a cooldown that no caller knows of.
	m.silent = true
	m.apply(index, term, end)
	return s, nil
}

// Cluster returns the ID of the cluster, or zero if the cluster has never opened.
func (s *State) Cluster() [16]byte {
	if !s.m.open {
		return [16]byte{}
	}
	return s.m.cluster
}

// Summary describes the contents of s for people.
func (s *State) Summary() string {
	count := map[requestState]int{}
	s.m.requests.Ascend(func(r *request) bool {
		count[r.state]++
		return true
	})
	return fmt.Sprintf("detached locks: %d, cooldowns: %d, last fence: %d", count[granted], count[cooling], s.m.fence)
}

// Snapshot returns s in the snapshot format 1 of v0.1.0, which every later release reads.
// The snapshot belongs to cluster, and keeps the names of the servers in conf.
func (s *State) Snapshot(cluster [16]byte, conf raft.Configuration) []byte {
	var out bytes.Buffer // never fails, so w.err stays nil
	w := &blockWriter{out: &out, sum: crc64.New(crcTable()), Writer: wire.NewWriter()}
	w.write([]byte(snapshotMagic))
	s.convertHeader(w.Writer, cluster)
	encodeBindings(w.Writer, &Bindings{slices.DeleteFunc(s.m.bindings.All(), func(b Binding) bool {
		return !slices.ContainsFunc(conf.Servers, func(in raft.Server) bool { return string(in.ID) == b.Server.String() })
	})})
	w.flush()
	s.m.requests.Ascend(func(r *request) bool {
		convertRequest(w.Writer, r)
		return w.next()
	})
	w.flush()
	w.write(binary.BigEndian.AppendUint32(nil, 0))
	w.write(w.sum.Sum(nil))
	return out.Bytes()
}

// convertHeader writes the header up to its last field, the bindings.
func (s *State) convertHeader(w *wire.Writer, cluster wire.UUID) {
	m := s.m
	w.Array(32)
	w.Uint(1) // format
	w.Uint(m.index)
	w.Uint(m.term)
	w.UUID(cluster)
	w.Int(int64(m.expect))
	w.Int(int64(m.voters))
	w.Bool(true)  // open
	w.Bool(false) // grace period: no earlier holder runs
	w.Bool(false) // dissolved
	w.Bool(true)  // durable
	w.Array(0)    // predecessors
	w.Int(s.ttl)
	w.Int(s.ttl) // previous SessionTTL
	w.Int(m.clock)
	w.Array(0) // founders
	w.Uint(m.fence)
	w.Array(0)            // skipped fences
	w.Uint(m.lastSession) // handles contain session IDs, so no ID may return
	w.Uint(m.lastTicket)
	w.Array(0) // dead servers
	w.Uint(m.grants)
	w.Uint(m.releases)
	w.Uint(m.expirations)
	w.Int(0) // sessions
	w.Int(0) // ended sessions
	w.Int(0) // gaps
	w.Int(int64(m.requests.Len()))
	w.Int(0)     // due requests
	w.Int(0)     // keys in the backlog
	w.Int(0)     // pending revocations
	w.String("") // cursor of the backlog
}

// convertRequest writes a detached lock or a cooldown. The new format lacks more.detached, because
// a running timer marks a detached lock there.
func convertRequest(w *wire.Writer, r *request) {
	w.Array(13)
	w.Uint(r.session)
	w.Uint(r.seq)
	w.String(r.key)
	w.Uint(r.ticket)
	w.Uint(r.fence)
	w.Int(r.since)
	w.Uint(uint64(r.state))
	w.Bool(false) // revoked
	w.Uint(0)     // code
	w.String("")  // reason of a failure
	w.Uint(uint64(r.mode))
	w.Uint(uint64(r.weight))

	x := r.more
	w.Array(14)
	w.Array(len(x.keys))
	for _, key := range x.keys {
		w.String(key)
	}
	w.Uint(uint64(x.limit))
	w.Uint(0) // parent request
	w.Int(x.ttl)
	w.Int(x.cooldown)
	w.Blob(x.value)
	w.String(x.where)
	w.Bool(x.adopted)
	w.Int(x.timer.left)
	w.Uint(x.timer.armed)
	w.Uint(x.timer.nth)
	w.Uint(x.origin.Session)
	w.Uint(x.origin.Seq)
	w.UUID(x.nonce)
}
