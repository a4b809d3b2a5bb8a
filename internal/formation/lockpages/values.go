package lockpages

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"

	"github.com/godistlock/distlock/internal/wire"
)

// A lock's value is application data, and more people can read the witness than can join the
// cluster.
//
// Invariant: the book only has sealed values, so the witness never sees another. Without a secret,
// values aren't stored. A sealed value's length doesn't depend on the key, so each term can seal it
// again with its own, and the values follow a rotation of the secret.

// A sealer has one cipher for each secret. The first one seals, and any of them opens.
type sealer []cipher.AEAD

// newSealer returns a sealer with the given AES keys.
func newSealer(keys [][]byte) (s sealer) {
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			panic(err) // the keys are derived with the right length
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			panic(err) // it accepts every AES cipher
		}
		s = append(s, aead)
	}
	return s
}

// seal returns what to store for l's value. That is nil if l has none, or if there is no secret.
func (s sealer) seal(l wire.Restored) []byte {
	if len(s) == 0 || len(l.Value) == 0 {
		return nil
	}
	return s[0].Seal(nil, nil, l.Value, idOf(l))
}

// open is the inverse of seal. It returns nil if no secret opens the stored lock's value.
func (s sealer) open(stored wire.Restored) []byte {
	for _, aead := range s {
		if value, err := aead.Open(nil, nil, stored.Value, idOf(stored)); err == nil {
			return value
		}
	}
	return nil
}

// idOf returns the additional data that ties a sealed value to its lock.
func idOf(l wire.Restored) []byte { return binary.BigEndian.AppendUint64(nil, l.Fence) }
