//go:build !linux

package node

import "github.com/godistlock/distlock/internal/wire"

// MachineProof returns the zero value. Without a boot ID, we can't prove that two processes ran
// under the same kernel, so a predecessor's session has to expire through its TTL.
func MachineProof() wire.Proof { return wire.Proof{} }
