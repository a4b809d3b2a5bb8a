package wire

// Under memory pressure, the leader rejects requests for detached locks first. Such a request looks
// like any other until it is granted, so the sender has to mark it. Adding a flag to the encoded Op
// would change the Raft log format, so MsgOps instead has a second list with the indexes of these
// requests.

// EncodeDetaches appends the indexes of the ops that have RequestOptions.Detaches set.
func EncodeDetaches(w *Writer, ops []Op) {
	var positions []uint64
	for i := range ops {
		if ops[i].Detaches() {
			positions = append(positions, uint64(i))
		}
	}
	w.Array(len(positions))
	for _, i := range positions {
		w.Uint(i)
	}
}

// DecodeDetaches reads the list written by EncodeDetaches and sets RequestOptions.Detaches in ops.
func DecodeDetaches(r *Reader, ops []Op) {
	for range r.Array(len(ops)) {
		i := r.Uint()
		if i >= uint64(len(ops)) || ops[i].Kind != OpRequest {
			r.Fail("operation %d is marked as detached, but is not a lock request", i)
			return
		}
		ops[i].Options.Detaches = true
	}
}

// Detaches reports whether o requests a lock that will outlive its session.
func (o *Op) Detaches() bool { return o.Kind == OpRequest && o.Options.Detaches }
