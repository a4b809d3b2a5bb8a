package wire

import (
	"crypto/sha256"
	"slices"
)

// Roster lists a key's holders, oldest grant first.
type Roster []RosterEntry

// RosterEntry is one grant in a Roster.
type RosterEntry struct {
	Fence  uint64
	Member string // name of the holding process; "" if the grant is detached
}

// Apply updates a key's list of holders with event e. It returns false if the event isn't enough to
// determine the result, in which case the caller must fetch the list again. Applying an event that
// is older than the list can make the list wrong until the later events have been applied too.
func (r *Roster) Apply(e Event) (applied bool) {
	switch e.Type {
	case EventGranted:
		if len(*r) == 0 || e.Fence > (*r)[len(*r)-1].Fence {
			*r = append(*r, RosterEntry{Fence: e.Fence, Member: e.Member})
		}
	case EventReleased, EventExpired:
		*r = slices.DeleteFunc(*r, func(s RosterEntry) bool { return s.Fence == e.Fence })
	default:
		return false
	}
	return true
}

// Encode encodes the reply to a CallRoster.
func (r Roster) Encode() []byte {
	w := NewWriter()
	w.Array(len(r))
	for _, s := range r {
		w.Array(2)
		w.Uint(s.Fence)
		w.String(s.Member)
	}
	return w.Bytes()
}

// DecodeRoster decodes the reply to a CallRoster.
func DecodeRoster(body []byte) (Roster, error) {
	r := NewReader(body)
	n := r.Array(MaxFrame)
	roster := make(Roster, 0, min(n, r.Len()/3)) // an entry takes at least three bytes
	for range n {
		f := r.Fields("seat", 2)
		s := RosterEntry{Fence: r.Uint(), Member: r.Text(MaxName)}
		f.End()
		if r.Err() != nil {
			return nil, r.Err()
		}
		roster = append(roster, s)
	}
	return roster, r.End()
}

// RosterDigest returns a hash of an encoded Roster (a key's list of holders).
func RosterDigest(encoded []byte) string {
	sum := sha256.Sum256(encoded)
	return string(sum[:])
}

// RosterCall is the body of a CallRoster.
type RosterCall struct {
	Key string
	// Known is the hash (RosterDigest) of the caller's cached list of holders. If that list is still
	// current, the reply is empty.
	Known string
}

// Encode encodes c.
func (c RosterCall) Encode() []byte {
	w := NewWriter()
	w.String(c.Key)
	w.String(c.Known)
	return w.Bytes()
}

// DecodeRosterCall decodes the body of a CallRoster.
func DecodeRosterCall(body []byte) (RosterCall, error) {
	r := NewReader(body)
	c := RosterCall{Key: r.String(MaxKey), Known: r.String(sha256.Size)}
	return c, r.End()
}
