package filter

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// KeySize is the size of a key in bytes. The cipher is AES-256.
const KeySize = 32

// maxKeys limits the number of keys, and thus the decryption attempts that one message can cost.
const maxKeys = 8

// An encrypted memberlist message consists of a version, a nonce and the AES-GCM ciphertext (see
// memberlist's security.go). We never send version 0, which uses padding, so we reject it.
const (
	sealVersion = 1
	nonceSize   = 12
	sealExtra   = 1 + nonceSize + 16
)

var errSealed = errors.New("no key decrypts the message")

// ciphers encrypts and decrypts messages in memberlist's format. Nil means no encryption.
//
// We don't let memberlist do the encryption, because the filter has to decrypt the traffic anyway,
// and because GODEBUG=fips140=only forbids the way memberlist uses GCM.
type ciphers []cipher.AEAD

// newCiphers returns a cipher for each key. The first one encrypts.
func newCiphers(keys [][]byte) (ciphers, error) {
	if len(keys) > maxKeys {
		return nil, fmt.Errorf("gossip: %d keys, at most %d", len(keys), maxKeys)
	}
	var all ciphers
	for i, key := range keys {
		if len(key) != KeySize {
			return nil, fmt.Errorf("gossip: key %d has %d bytes, it must have %d", i, len(key), KeySize)
		}
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, fmt.Errorf("gossip: key %d: %w", i, err)
		}
		aead, err := cipher.NewGCMWithRandomNonce(block) // prepends the nonce to the ciphertext
		if err != nil {
			return nil, fmt.Errorf("gossip: key %d: %w", i, err)
		}
		all = append(all, aead)
	}
	return all, nil
}

// open decrypts p, authenticates it together with the given additional data, and appends the
// plaintext to dst.
func (s ciphers) open(dst, p, extra []byte) ([]byte, error) {
	if len(p) < sealExtra || p[0] != sealVersion {
		return nil, errSealed
	}
	for _, aead := range s {
		if plain, err := aead.Open(dst, nil, p[1:], extra); err == nil {
			return plain, nil
		}
	}
	return nil, errSealed
}

// seal encrypts a message in memberlist's format, and appends the result to dst.
func (s ciphers) seal(dst, plain, extra []byte) []byte {
	return s[0].Seal(append(dst, sealVersion), nil, plain, extra)
}

// SealStream encrypts a single stream write by memberlist. Each write is either the label, which is
// left unencrypted, or a complete message.
func (f *Filter) SealStream(p []byte) []byte {
	isLabel := len(p) == 2+len(f.label) && p[0] == labelMark
	if f.ciphers == nil || isLabel {
		return p
	}
	head := binary.BigEndian.AppendUint32([]byte{msgSealed}, uint32(len(p)+sealExtra))
	return f.ciphers.seal(head, p, slices.Concat(head, []byte(f.label)))
}
