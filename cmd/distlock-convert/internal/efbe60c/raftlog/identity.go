// Code generated from internal/raftlog/identity.go of commit efbe60c. DO NOT EDIT.

package raftlog

import (
	"encoding/binary"

	"github.com/godistlock/distlock/cmd/distlock-convert/internal/efbe60c/wire"
)

// Bounds of an Identity; SaveIdentity keeps the newest refusals, and any of the peers.
const (
	MaxRefused  = 1024
	MaxPeers    = 1024
	maxIdentity = 1 << 20 // bytes in the file
)

const (
	identityMagic   = "DLKI"
	identityVersion = 1
	identityHeader  = len(identityMagic) + 4
)

// Identity is what a process with a DataDir knows about itself from one start to the next.
type Identity struct {
	Server    wire.UUID         // the Raft server whose log lies beside it
	Group     string            // Config.Group
	Name      string            // of the process, when it was saved
	Cluster   wire.UUID         // zero: knows none
	Confirmed bool              // Cluster is known for good, by a committed entry
	Accepted  wire.UUID         // the unconfirmed cluster whose invitation is accepted now, zero for none
	Refused   []wire.UUID       // clusters refused for good, oldest first
	Peers     map[string]string // address of each peer that was seen, by name
	Founding  []byte            // what the first start has promised, as package founding encodes it

	logged bool      // a log was made for Server: without it the directory is damaged
	former wire.UUID // the server before Server, whose log may still lie here, to be wiped; zero for none
}

func decodeIdentity(p []byte) (Identity, error) {
	if len(p) > maxIdentity {
		return Identity{}, corrupt("more than %d bytes", maxIdentity)
	}
	if len(p) < identityHeader+sumSize || string(p[:len(identityMagic)]) != identityMagic {
		return Identity{}, corrupt("it does not begin as an identity does")
	}
	body, err := unsealed(nil, p)
	if err != nil {
		return Identity{}, err
	}
	if v := binary.BigEndian.Uint32(body[len(identityMagic):]); v > identityVersion {
		return Identity{}, &newerError{what: "file " + identityFile, version: uint64(v), known: identityVersion}
	} else if v == 0 {
		return Identity{}, corrupt("it has no version")
	}
	r := wire.NewReader(body[identityHeader:])
	if n := r.Array(11); n != 11 {
		r.Fail("identity with %d fields", n)
	}
	id := Identity{
		Server: r.UUID(), Group: r.String(wire.MaxGroup), Name: r.String(wire.MaxName), Cluster: r.UUID(), Confirmed: r.Bool(),
		Accepted: r.UUID(), logged: r.Bool(), former: r.UUID(),
	}
	for range r.Array(MaxRefused) {
		id.Refused = append(id.Refused, r.UUID())
	}
	if n := r.Array(2 * MaxPeers); n > 0 {
		id.Peers = make(map[string]string, n/2)
		for range n / 2 {
			name := r.String(wire.MaxName)
			id.Peers[name] = r.String(wire.MaxAddr)
		}
	}
	id.Founding = r.Blob(maxIdentity)
	if err := r.End(); err != nil {
		return Identity{}, err
	}
	if id.Server.IsZero() {
		return Identity{}, corrupt("it names no server")
	}
	return id, nil
}
