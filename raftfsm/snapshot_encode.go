package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// This file encodes the items of a snapshot. snapshot_decode.go reads them.

// headerFields returns the number of fields in a snapshot header of the given version.
func headerFields(version uint64) int {
	if version < WitnessVersion {
		return 32
	}
	return 33
}

func (s *state) encodeHeader(w *wire.Writer) {
	w.Array(headerFields(s.format))
	w.Uint(s.format)
	w.Uint(s.index)
	w.Uint(s.term)
	w.UUID(s.cluster)
	w.Int(int64(s.expect))
	w.Int(int64(s.voters))
	w.Bool(s.open)
	w.Bool(s.gracePeriod)
	w.Bool(s.terminated)
	w.Bool(s.durable)
	encodeUUIDs(w, s.predecessors)
	w.Int(s.ttl)
	w.Int(s.previousTTL)
	w.Int(s.clock)
	encodeUUIDs(w, s.founders)
	w.Uint(s.fence)
	w.Array(2 * len(s.skipped))
	for _, l := range s.skipped {
		w.Uint(l.from)
		w.Uint(l.to)
	}
	w.Uint(s.lastSession)
	w.Uint(s.lastTicket)
	encodeUUIDs(w, s.dead)
	w.Uint(s.grants)
	w.Uint(s.releases)
	w.Uint(s.expirations)
	w.Int(int64(s.sessions.Len()))
	w.Int(int64(s.ended.Len()))
	w.Int(int64(s.gaps.Len()))
	w.Int(int64(s.requests.Len()))
	w.Int(int64(len(s.dueRequests())))
	w.Int(int64(s.backlog.Len()))
	w.Int(int64(s.revoking.Len()))
	w.String(s.backlogCursor)
	encodeBindings(w, s.bindings)
	if s.format >= WitnessVersion {
		w.Bool(s.witnessed)
	}
}

func (ses *session) encode(w *wire.Writer) {
	w.Array(5)
	w.Uint(uint64(ses.end))
	w.Uint(ses.id)
	w.Uint(ses.next)
	w.Uint(ses.renewed)
	ses.owner.Encode(w)
}

func (g gap) encode(w *wire.Writer) {
	w.Array(3)
	w.Uint(g.session)
	w.Uint(g.from)
	w.Uint(g.to)
}

func (f fenceRange) encode(w *wire.Writer) {
	w.Array(3)
	w.String(f.key)
	w.Uint(f.from)
	w.Uint(f.to)
}

func (r *request) encode(w *wire.Writer, elapsed int64) {
	w.Array(13)
	w.Uint(r.session)
	w.Uint(r.seq)
	w.String(r.key)
	w.Uint(r.ticket)
	w.Uint(r.fence)
	w.Int(r.since)
	w.Uint(uint64(r.state))
	w.Bool(r.revoked)
	w.Uint(uint64(r.code))
	w.String(r.text())
	w.Uint(uint64(r.mode))
	w.Uint(uint64(r.weight))
	r.extras.encode(w, elapsed)
}

func (x *extras) encode(w *wire.Writer, elapsed int64) {
	if x == nil || x.hasOnlyText() {
		w.Array(0)
		return
	}
	fields := 14
	switch {
	case x.holder != "":
		fields = 16
	case x.timer.byHandle:
		fields = 15
	}
	w.Array(fields)
	w.Array(len(x.keys))
	for _, k := range x.keys {
		w.String(k)
	}
	w.Uint(uint64(x.limit))
	w.Uint(x.parent)
	w.Int(x.ttl)
	w.Int(x.cooldown)
	w.Blob(x.value)
	w.String(x.where)
	w.Bool(x.adopted)
	w.Int(x.timer.left(elapsed))
	w.Uint(x.timer.armed)
	w.Uint(x.timer.revision)
	w.Uint(x.origin.Session)
	w.Uint(x.origin.Seq)
	w.UUID(x.nonce)
	if fields >= 15 {
		w.Bool(x.timer.byHandle)
	}
	if fields >= 16 {
		w.String(x.holder)
	}
}
