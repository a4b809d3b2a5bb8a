package simnet

import (
	"hash/crc32"
	"time"
)

// Fingerprint returns a hash of everything the hosts have written so far, even if it was lost. It
// covers the data, sender, receiver, time and order of each write.
func (n *Net) Fingerprint() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.fingerprint
}

// record adds a write to the fingerprint; n.mu is held.
func (n *Net) record(from, to string, data []byte) {
	const prime = 0x100000001b3 // the 64-bit FNV prime
	mix := func(part uint64) { n.fingerprint = (n.fingerprint ^ part) * prime }
	for _, letter := range from + ">" + to {
		mix(uint64(letter))
	}
	mix(uint64(time.Now().UnixNano()))
	mix(uint64(crc32.ChecksumIEEE(data)))
}
