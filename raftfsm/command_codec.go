package raftfsm

import (
	"github.com/godistlock/distlock/internal/wire"
)

// This file encodes and decodes log entries.

// Tags that identify each command type in the log. A tag must never be reused.
const (
	tagOps            = 1
	tagCreate         = 2
	tagClose          = 3
	tagExpire         = 4
	tagInitCluster    = 5
	tagConfirmFounder = 6
	tagEndGracePeriod = 7
	tagNoop           = 8
	tagDissolve       = 9
	tagUpdateTimers   = 10
	tagBind           = 13
	tagUnbind         = 14
	tagEndDue         = 15
	tagRejectDeadlock = 16
	tagSetTTL         = 17
	tagRetire         = 18
	tagRaiseFences    = 19
	tagSetWitness     = 20
	tagExtend         = 21
	tagRestore        = 22
	tagMerge          = 23
)

// Encode returns e in the log format.
func (e Entry) Encode() []byte {
	w := wire.NewWriter()
	e.AppendTo(w)
	return w.Bytes()
}

// AppendTo is like Encode, but appends to w, so that the caller can reuse the Writer.
func (e Entry) AppendTo(w *wire.Writer) {
	w.Array(4)
	w.Uint(e.Version)
	w.Uint(e.Term)
	w.Int(e.Wall)
	w.Array(len(e.Commands))
	for _, c := range e.Commands {
		c.encode(w)
	}
}

func (c Ops) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagOps)
	w.Uint(c.Session)
	wire.EncodeOps(w, c.Ops)
}

func (c Create) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagCreate)
	c.CreateSession.Encode(w)
}

func (c Close) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagClose)
	w.Uint(c.Session)
}

func (c Expire) encode(w *wire.Writer) {
	w.Array(4)
	w.Uint(tagExpire)
	w.Uint(c.Session)
	w.Uint(c.Term)
	w.Uint(c.Seen)
}

func (c InitCluster) encode(w *wire.Writer) {
	w.Array(7)
	w.Uint(tagInitCluster)
	w.UUID(c.Cluster)
	w.Int(int64(c.Expect))
	w.Int(int64(c.Voters))
	w.Bool(c.GracePeriod)
	w.Bool(c.Durable)
	w.Int(c.TTL)
}

func (c ConfirmFounder) encode(w *wire.Writer) {
	w.Array(7)
	w.Uint(tagConfirmFounder)
	w.UUID(c.Cluster)
	w.UUID(c.Server)
	w.UUID(c.Instance)
	w.String(c.Name)
	w.Int(c.Clock)
	encodeUUIDs(w, c.Predecessors)
}

func (c EndGracePeriod) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagEndGracePeriod)
	w.Uint(c.Term)
}

func (c Bind) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagBind)
	w.UUID(c.Server)
	w.String(c.Name)
}

func (c Unbind) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagUnbind)
	w.UUID(c.Server)
	w.Uint(c.Term)
}

func (c EndDue) encode(w *wire.Writer) {
	w.Array(4)
	w.Uint(tagEndDue)
	w.Uint(c.Session)
	w.Uint(c.Seq)
	w.Uint(c.Moves)
}

func (c RejectDeadlock) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagRejectDeadlock)
	w.Array(len(c.Links))
	for _, l := range c.Links {
		w.Array(6)
		w.Uint(l.Session)
		w.Uint(l.Seq)
		w.String(l.Key)
		w.Uint(l.Holder.Session)
		w.Uint(l.Holder.Seq)
		w.Uint(l.Fence)
	}
}

func (c SetTTL) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagSetTTL)
	w.Uint(c.Term)
	w.Int(c.TTL)
}

func (c Retire) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagRetire)
	w.Uint(c.Term)
}

func (c RaiseFences) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagRaiseFences)
	w.Uint(c.Term)
}

func (c SetWitness) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagSetWitness)
	w.Uint(c.Term)
	w.Bool(c.On)
}

func (c Extend) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagExtend)
	c.Handle.Encode(w)
	w.Int(c.Time)
}

func (c Restore) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagRestore)
	wire.EncodeRestored(w, c.Locks)
}

func (c Merge) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagMerge)
	wire.EncodeRestored(w, c.Locks)
}

func (c Noop) encode(w *wire.Writer) {
	w.Array(1)
	w.Uint(tagNoop)
}

func (c Dissolve) encode(w *wire.Writer) {
	w.Array(2)
	w.Uint(tagDissolve)
	w.UUID(c.Cluster)
}

func (c UpdateTimers) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(tagUpdateTimers)
	w.Uint(c.Term)
	w.Array(len(c.Timers))
	for _, t := range c.Timers {
		w.Array(4)
		w.String(t.Key)
		w.Uint(t.Fence)
		w.Uint(t.Armed)
		w.Int(t.Left)
	}
}

// encode writes c as an UpdateTimers for a single timer with no key or token. No such timer can
// exist, so releases that predate PassTime ignore the command. That is safe, because no outcome
// depends on a timer's remaining time (see timers.go).
func (c PassTime) encode(w *wire.Writer) {
	UpdateTimers{Term: c.Term, Timers: []Timer{{Left: c.Elapsed}}}.encode(w)
}

// DecodeEntry is the inverse of Encode. Its error matches wire.ErrMalformed or ErrVersion.
func DecodeEntry(p []byte) (Entry, error) { return decodeEntry(wire.NewStrictReader(p), Version) }

// decodeEntry decodes an entry, rejecting versions newer than maxVersion.
func decodeEntry(r *wire.Reader, maxVersion uint64) (Entry, error) {
	if r.Len() > MaxEntry {
		r.Fail("log entry of %d bytes, limit %d", r.Len(), MaxEntry)
	}
	n := r.Array(64)
	e := Entry{Version: r.Uint()}
	switch {
	case r.Err() != nil:
		return Entry{}, r.Err()
	case e.Version > maxVersion:
		return Entry{}, versionError("log entry", e.Version, maxVersion)
	case e.Version == 0 || n != 4:
		r.Fail("log entry of version %d with %d fields", e.Version, n)
	}
	e.Term = r.Uint()
	e.Wall = r.Int()
	count := r.Array(MaxCommands)
	e.Commands = make([]Command, 0, count) // safe: Array bounds count by the remaining input
	for range count {
		c := decodeCommand(r)
		if r.Err() != nil {
			return Entry{}, r.Err()
		}
		e.Commands = append(e.Commands, c)
	}
	if err := r.End(); err != nil {
		return Entry{}, err
	}
	return e, nil
}

func decodeCommand(r *wire.Reader) Command {
	n := r.Array(8)
	num := r.Uint()
	var c Command
	want := 0
	switch num {
	case tagOps:
		want, c = 3, Ops{Session: r.Uint(), Ops: wire.DecodeOps(r)}
	case tagCreate:
		want, c = 2, Create{wire.DecodeCreateSession(r)}
	case tagClose:
		want, c = 2, Close{Session: r.Uint()}
	case tagExpire:
		want, c = 4, Expire{Session: r.Uint(), Term: r.Uint(), Seen: r.Uint()}
	case tagInitCluster:
		want, c = 7, InitCluster{
			Cluster: r.UUID(), Expect: number(r, MaxExpect), Voters: number(r, MaxVoters), GracePeriod: r.Bool(), Durable: r.Bool(), TTL: r.Int(),
		}
	case tagConfirmFounder:
		want, c = 7, ConfirmFounder{
			Cluster: r.UUID(), Server: r.UUID(), Instance: r.UUID(), Name: r.Text(wire.MaxName), Clock: r.Int(),
			Predecessors: decodeUUIDs(r, MaxPredecessors),
		}
	case tagEndGracePeriod:
		want, c = 2, EndGracePeriod{Term: r.Uint()}
	case tagNoop:
		want, c = 1, Noop{}
	case tagDissolve:
		want, c = 2, Dissolve{Cluster: r.UUID()}
	case tagUpdateTimers:
		want, c = 3, decodeTimeCommand(r)
	case tagBind:
		want, c = 3, Bind{Server: r.UUID(), Name: r.Text(wire.MaxName)}
	case tagUnbind:
		want, c = 3, Unbind{Server: r.UUID(), Term: r.Uint()}
	case tagEndDue:
		want, c = 4, EndDue{Session: r.Uint(), Seq: r.Uint(), Moves: r.Uint()}
	case tagRejectDeadlock:
		want, c = 2, RejectDeadlock{Links: decodeEdges(r)}
	case tagSetTTL:
		want, c = 3, SetTTL{Term: r.Uint(), TTL: r.Int()}
	case tagRetire:
		want, c = 2, Retire{Term: r.Uint()}
	case tagRaiseFences:
		want, c = 2, RaiseFences{Term: r.Uint()}
	case tagSetWitness:
		want, c = 3, SetWitness{Term: r.Uint(), On: r.Bool()}
	case tagExtend:
		want, c = 3, Extend{Handle: wire.DecodeHandle(r), Time: duration(r)}
	case tagRestore:
		want, c = 2, Restore{Locks: wire.DecodeRestored(r, wire.MaxRestored, wire.MaxValue)}
	case tagMerge:
		want, c = 2, Merge{Locks: wire.DecodeRestored(r, wire.MaxRestored, wire.MaxValue)}
	default:
		r.Fail("unknown command %d", num)
	}
	if n != want {
		r.Fail("command %d with %d fields", num, n)
	}
	return c
}

// decodeTimeCommand decodes an UpdateTimers or a PassTime, which share a tag.
func decodeTimeCommand(r *wire.Reader) Command {
	term := r.Uint()
	timers := decodeTimers(r)
	if len(timers) == 1 && timers[0] == (Timer{Left: timers[0].Left}) {
		return PassTime{Term: term, Elapsed: timers[0].Left}
	}
	return UpdateTimers{Term: term, Timers: timers}
}

func decodeTimers(r *wire.Reader) []Timer {
	n := r.Array(MaxTimers)
	timers := make([]Timer, 0, min(n, r.Len()/6+1)) // a timer takes at least six bytes
	for range n {
		if f := r.Array(4); f != 4 {
			r.Fail("timer with %d fields", f)
		}
		t := Timer{Key: r.String(wire.MaxKey), Fence: r.Uint(), Armed: r.Uint(), Left: r.Int()}
		if t.Left < 0 || t.Left > wire.MaxTime {
			r.Fail("%d ms left", t.Left)
		}
		if r.Err() != nil {
			return nil
		}
		timers = append(timers, t)
	}
	return timers
}

func decodeEdges(r *wire.Reader) (edges []Edge) {
	for range r.Array(MaxLinks) {
		if f := r.Array(6); f != 6 {
			r.Fail("edge with %d fields", f)
		}
		l := Edge{Session: r.Uint(), Seq: r.Uint(), Key: r.String(wire.MaxKey)}
		l.Holder = wire.Origin{Session: r.Uint(), Seq: r.Uint()}
		l.Fence = r.Uint()
		edges = append(edges, l)
		if r.Err() != nil {
			return nil
		}
	}
	return edges
}

// number reads an integer in the range [0, limit].
func number(r *wire.Reader, limit int) int {
	v := r.Int()
	if v < 0 || v > int64(limit) {
		r.Fail("got %d, want a number up to %d", v, limit)
		return 0
	}
	return int(v)
}

func encodeUUIDs(w *wire.Writer, ids []wire.UUID) {
	w.Array(len(ids))
	for _, id := range ids {
		w.UUID(id)
	}
}

func decodeUUIDs(r *wire.Reader, limit int) []wire.UUID {
	var ids []wire.UUID
	for range r.Array(limit) {
		ids = append(ids, r.UUID())
	}
	return ids
}
