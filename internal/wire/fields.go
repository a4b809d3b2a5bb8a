package wire

// Revision is incremented for each backward-compatible addition to the messages of ProtocolVersion.
// All revisions interoperate, and rpc.Conn announces its revision to the peer.
//
//	0  doesn't announce a revision, and rejects unknown fields
//	1  skips unknown fields
//	2  reads Outcome.Holder
//	3  handles CallGrace, CallConfirmReform and CallSplitBrain
//	4  handles CallLease, CallTakeoverProbe and CallTryWitness
//	5  handles CallExtend, CallSubscribe, CallRoster, CallJobs, CallListKey and CallFollowGrant
//	6  reads a grant's remaining time in lock listings, and RequestOptions.Detaches
//	7  reads RoleCall.DialBack, and the response to CallStartRaft, which earlier revisions discard
//	8  reads the caller's server ID in CallLease
const Revision = 8

// DialBackRevision is the first Revision that reads membership.RoleCall.DialBack.
const DialBackRevision = 7

// TimeLeftRevision is the first Revision that reads a grant's remaining time.
const TimeLeftRevision = 6

// DetachesRevision is the first Revision that reads RequestOptions.Detaches.
const DetachesRevision = 6

// ExtendRevision is the first Revision that handles CallExtend.
const ExtendRevision = 5

// FollowRevision is the first Revision that handles CallListKey and CallFollowGrant.
const FollowRevision = 5

// StreamRevision is the first Revision that handles CallSubscribe.
const StreamRevision = 5

// LeaseRevision is the first Revision that handles CallLease.
const LeaseRevision = 4

// SplitBrainRevision is the first Revision that handles CallGrace and CallSplitBrain.
const SplitBrainRevision = 3

// HolderRevision is the first Revision that reads Outcome.Holder.
const HolderRevision = 2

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
