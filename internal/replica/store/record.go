package store

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/wire"
)

// Limits on the number and size of the raft.StableStore values (such as the term and vote) read
// from disk. In practice a server stores five short values.
const (
	maxStableValues = 64
	maxStableBytes  = 64 << 10
)

// record describes one atomic change to an on-disk Store.
type record struct {
	span    span              // the log's index range after the change
	stable  map[string][]byte // all raft.StableStore values, or none if they are unchanged
	entries []*raft.Log       // the new entries

	// Entry i occupies bytes [offsets[i]:offsets[i+1]] of the encoded record.
	offsets []int
}

// encode writes r to the empty writer w, and sets r.offsets.
func (r *record) encode(w *wire.Writer) {
	w.Uint(r.span.first)
	w.Uint(r.span.last)
	w.Array(2 * len(r.stable))
	for key, val := range r.stable {
		w.String(key)
		w.Blob(val)
	}
	r.offsets = append(make([]int, 0, len(r.entries)+1), w.Len())
	for _, l := range r.entries {
		encodeLog(w, l)
		r.offsets = append(r.offsets, w.Len())
	}
}

func decodeRecord(p []byte) (record, error) {
	in := wire.NewStrictReader(p)
	r := record{span: span{in.Uint(), in.Uint()}, stable: map[string][]byte{}}
	for range in.Array(2*maxStableValues) / 2 {
		key := in.String(maxStableBytes)
		r.stable[key] = in.Blob(maxStableBytes)
	}
	r.offsets = []int{len(p) - in.Len()}
	for in.Len() > 0 && in.Err() == nil {
		l := decodeLog(in)
		r.entries = append(r.entries, &l)
		r.offsets = append(r.offsets, len(p)-in.Len())
	}
	return r, in.End()
}

// encodeLog appends l to w.
func encodeLog(w *wire.Writer, l *raft.Log) {
	w.Array(6)
	w.Uint(l.Index)
	w.Uint(l.Term)
	w.Uint(uint64(l.Type))
	w.Blob(l.Data)
	w.Blob(l.Extensions)
	var at int64
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	w.Int(at)
}

// decodeLog is the inverse of encodeLog. The result shares no memory with r.
func decodeLog(r *wire.Reader) raft.Log {
	if n := r.Array(6); n != 6 {
		r.Fail("log entry with %d fields", n)
	}
	l := raft.Log{Index: r.Uint(), Term: r.Uint()}
	kind := r.Uint()
	if kind > uint64(raft.LogConfiguration) {
		r.Fail("log entry of type %d", kind)
	}
	l.Type = raft.LogType(kind)
	l.Data = r.Blob(maxEntryData)
	l.Extensions = r.Blob(maxEntryExtensions)
	if at := r.Int(); at != 0 {
		l.AppendedAt = time.Unix(0, at)
	}
	return l
}
