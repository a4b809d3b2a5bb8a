package wire

import "fmt"

// Revision is incremented in each release, and rpc.Conn announces it to the peer.
//
//	10  v1.0.0-rc.9
//	11  adds Restored.Value, Outcome.Expiry, RecordReply.IsPaced and RecordCall.Job
const Revision = 11

// MinRevision is the oldest Revision that may share a cluster with this release.
const MinRevision = 10

// CheckRevision returns an error if a call of the given kind must not be exchanged with a peer of
// the given Revision.
//
// Probes are exempt. They find a running cluster, prevent a takeover from it and resolve a split
// brain, so refusing them could give a key two holders. A relay announces no revision in its reply.
func CheckRevision(revision, kind uint8) error {
	switch kind {
	case CallFindLeader, CallTakeoverProbe, CallSplitBrain, CallRelay:
		return nil
	}
	if revision < MinRevision {
		return fmt.Errorf("a process is too old to share a cluster with this release (protocol revision %d, want %d): "+
			"update all processes to v1.0.0-rc.9 first, or stop them all", revision, MinRevision)
	}
	return nil
}

// SplitBrainRevision is the first Revision that handles CallSplitBrain.
const SplitBrainRevision = 3

// Fields tracks a record's unread fields. A decoder reads the required fields directly from the
// Reader, then each optional field for which More returns true, and finally calls End.
type Fields struct {
	r     *Reader
	name  string // the record's name, for error messages
	total int
	left  int // number of fields not yet accounted for by calls to Require or More
}

// Fields starts reading a record, and fails if it has fewer than the required number of fields.
func (r *Reader) Fields(name string, required int) Fields {
	n := r.Array(MaxFrame)
	f := Fields{r: r, name: name, total: n, left: n}
	f.Require(required)
	return f
}

// Require records an error unless the record has at least n more fields. Use it when a record's
// leading fields determine which other fields must follow.
func (f *Fields) Require(n int) {
	if n > f.left {
		f.r.Fail("%s with %d fields", f.name, f.total)
		n = f.left
	}
	f.left -= n
}

// More reports whether the next field is present. If so, the caller must read it.
func (f *Fields) More() bool {
	if f.left == 0 {
		return false
	}
	f.left--
	return f.r.present()
}

// End skips the record's unknown fields. A strict Reader fails if there are any.
func (f *Fields) End() {
	if f.left > 0 && f.r.strict {
		f.r.Fail("%s with %d fields", f.name, f.total)
	}
	f.r.skip(f.left)
	f.left = 0
}

// More is like Fields.More, but for an optional value at the end of a message body.
func (r *Reader) More() bool {
	if r.Len() == 0 {
		return false
	}
	return r.present()
}

// End skips the unknown values at the end of a body, and returns Err. A strict Reader fails if
// there are any.
func (r *Reader) End() error {
	if r.Len() > 0 && r.strict {
		r.Fail("%d bytes left over", r.Len())
	}
	for r.err == nil && r.Len() > 0 {
		r.skip(1)
	}
	return r.err
}

// present reports whether the next value is non-nil. If it is nil, present consumes it.
func (r *Reader) present() bool {
	const nilCode = 0xc0
	if r.peek() == nilCode {
		r.skip(1)
		return false
	}
	return r.err == nil
}

// peek returns the first byte of the next value.
func (r *Reader) peek() byte {
	if r.err != nil {
		return 0
	}
	c, err := r.dec.PeekCode()
	return checked(r, c, err)
}

// skip skips n values of any type. Unlike msgpack's own Skip, it counts nested values instead of
// recursing and doesn't copy strings, so deep or long input costs no memory.
func (r *Reader) skip(n int) {
	for left := int64(n); left > 0 && r.err == nil; left-- {
		var inside, size int // how many values this one contains, and its payload size in bytes
		var err error
		switch c := r.peek(); { // ranges from the msgpack specification
		case c >= 0x90 && c <= 0x9f, c == 0xdc, c == 0xdd: // array
			inside, err = r.dec.DecodeArrayLen()
		case c >= 0x80 && c <= 0x8f, c == 0xde, c == 0xdf: // map
			inside, err = r.dec.DecodeMapLen()
			left += int64(inside) // a map entry is two values, so count the keys too
		case c >= 0xa0 && c <= 0xbf, c >= 0xd9 && c <= 0xdb, c >= 0xc4 && c <= 0xc6: // str, bin
			size, err = r.dec.DecodeBytesLen()
		case c >= 0xd4 && c <= 0xd8, c >= 0xc7 && c <= 0xc9: // ext
			_, size, err = r.dec.DecodeExtHeader()
		default: // a number, boolean or nil, which takes at most nine bytes
			err = r.dec.Skip()
		}
		left += int64(inside)
		switch { // each remaining value takes at least one byte
		case err != nil:
			r.Fail("unknown field: %v", err)
		case inside < 0 || size < 0 || left-1+int64(size) > int64(r.Len()):
			r.Fail("unknown fields are longer than the %d bytes left", r.Len())
		default:
			r.take(size)
		}
	}
}
