package filter

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

const (
	// MaxMembers is the largest number of live processes in a group.
	MaxMembers = 16384

	// maxUserState is the size limit, in bytes, for the user state (memberlist's application payload)
	// that we keep from an exchange. Package gossip sends its metadata and the fleet size there.
	maxUserState = memberlist.MetaMaxSize + 16
)

// Filter validates one process's gossip traffic. It is safe for concurrent use.
type Filter struct {
	label      string
	otherLabel string // the label our group would use if encryption were toggled
	ciphers    ciphers
	replays    *replayDetector // used only with encryption
	budget     budget          // memory budget shared by all incoming streams
}

// New returns a Filter for this run of the process, given its group and instance ID. The first key
// encrypts, and every key decrypts. Without keys, traffic is not encrypted.
func New(group string, self wire.UUID, keys [][]byte) (*Filter, error) {
	c, err := newCiphers(keys)
	if err != nil {
		return nil, err
	}
	encrypted := len(keys) > 0
	return &Filter{
		label:      groupLabel(group, encrypted),
		otherLabel: groupLabel(group, !encrypted),
		ciphers:    c,
		replays:    newReplayDetector(self, c),
	}, nil
}

// Label returns the label that memberlist must put on packets and streams. It separates groups.
func (f *Filter) Label() string { return f.label }

// groupLabel returns the label that identifies a group's packets and streams. It has at most 73
// bytes; memberlist allows 255. A label is never encrypted, so the label of an encrypted group
// contains only a hash of the name.
func groupLabel(group string, encrypted bool) string {
	if encrypted {
		sum := sha256.Sum256([]byte("distlock group " + group))
		group = hex.EncodeToString(sum[:12])
	}
	return "distlock/" + group
}
