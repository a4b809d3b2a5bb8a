package wire

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// UUID is a random ID. It identifies a cluster, a server (one Raft log) or an instance (one run of
// a process), or serves as a nonce. The zero UUID means "none".
type UUID [16]byte

// NewUUID returns a random UUID.
func NewUUID() UUID {
	var u UUID
	rand.Read(u[:]) // never fails: crypto/rand crashes the program instead
	return u
}

// A stamped UUID reveals which release generated it. It consists of 88 random bits, a fixed
// four-byte marker (stamp), and one byte with that release's Format. A fully random UUID has a one
// in four billion chance of looking stamped.
const (
	stamp   = "\xd1\x57\x10\xc4"
	stampAt = len(UUID{}) - len(stamp) - 1
)

// NewStampedUUID returns a random UUID that embeds this release's Format. It is used for server
// IDs, so that other members can tell which log format a server supports. After restarts, the ID
// may be all that they know about the server.
func NewStampedUUID() UUID {
	u := NewUUID()
	copy(u[stampAt:], stamp)
	u[len(u)-1] = Format
	return u
}

// StampedFormat returns the Format of the release that generated u, or 0 if u isn't stamped.
func (u UUID) StampedFormat() uint64 {
	if !bytes.HasPrefix(u[stampAt:], []byte(stamp)) {
		return 0
	}
	return uint64(u[len(u)-1])
}

func (u UUID) IsZero() bool     { return u == UUID{} }
func (u UUID) String() string   { return hex.EncodeToString(u[:]) }
func (u UUID) Less(v UUID) bool { return bytes.Compare(u[:], v[:]) < 0 }

// SortedUUIDs returns the keys of m in ascending order, so that equal maps get equal encodings.
func SortedUUIDs[V any](m map[UUID]V) []UUID {
	return slices.SortedFunc(maps.Keys(m), func(u, v UUID) int { return bytes.Compare(u[:], v[:]) })
}

// ParseUUID parses the result of UUID.String. It rejects other spellings, such as upper case,
// because UUIDs are also compared as strings.
func ParseUUID(s string) (UUID, error) {
	var u UUID
	if len(s) != hex.EncodedLen(len(u)) {
		return UUID{}, fmt.Errorf("%w: %q is not a UUID", ErrMalformed, s)
	}
	if _, err := hex.Decode(u[:], []byte(s)); err != nil || u.String() != s {
		return UUID{}, fmt.Errorf("%w: %q is not a UUID", ErrMalformed, s)
	}
	return u, nil
}
