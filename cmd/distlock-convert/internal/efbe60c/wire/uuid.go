// Code generated from internal/wire/uuid.go of commit efbe60c. DO NOT EDIT.

package wire

import (
	"bytes"
	"encoding/hex"
)

// UUID is 128 random bits: a cluster's, a server's (one Raft log), an instance's (one run of a process) or a nonce.
// The zero UUID means "none".
type UUID [16]byte

func (u UUID) IsZero() bool     { return u == UUID{} }
func (u UUID) String() string   { return hex.EncodeToString(u[:]) }
func (u UUID) Less(v UUID) bool { return bytes.Compare(u[:], v[:]) < 0 }
