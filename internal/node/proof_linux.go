package node

import (
	"os"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
)

// MachineProof identifies the running kernel and this process's network namespace, which lets a
// restarted process prove that its predecessor is dead. A field that can't be read is left empty,
// and then proves nothing.
func MachineProof() wire.Proof {
	var p wire.Proof
	if b, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		p.Boot = strings.TrimSpace(string(b))
	}
	if s, err := os.Readlink("/proc/self/ns/net"); err == nil {
		p.NetNS = s
	}
	return p
}
