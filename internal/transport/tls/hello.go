package tls

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
)

// The TLS record format. See RFC 8446, section 5.1.
const (
	recordHeader    = 5          // bytes: type, version and length
	handshakePrefix = "\x16\x03" // the type of a handshake record, and the major version
	failureAlert    = "\x15\x03\x03\x00\x02\x02\x28"
)

// checkClientHello reads the first TLS record of an incoming stream, and reports whether it
// contains a valid authenticator, the dialer's proof of membership. It returns an error if the
// dialer isn't a distlock process, or if an authenticator is required and there is no valid one.
//
// We use a plain byte search, because an attacker can make a ClientHello expensive to parse.
// crypto/tls validates the message later.
func (c *Credentials) checkClientHello(m *metered, self Subject) (member bool, err error) {
	hello, err := readFirstRecord(m)
	if err != nil {
		return false, err
	}
	_, rest, named := bytes.Cut(hello, []byte(protocol))
	if !named {
		return false, reject(m, "it speaks TLS, but is not a distlock process")
	}
	keys, required := c.provider.authenticatorKeys(self)
	// The authenticator is the next ALPN protocol name, after a one-byte length.
	if len(rest) > authenticatorSize {
		member = c.replays.accept(string(rest[1:1+authenticatorSize]), keys)
	}
	if required && !member {
		return false, reject(m, "the peer has a different Secret, or is replaying a recorded handshake; give all processes the same Secret")
	}
	m.unread = hello
	m.left = maxHandshake - len(hello)
	if required {
		m.left = maxAfterHello
	}
	return member, nil
}

// readFirstRecord reads at least one complete handshake record, and returns all the bytes it read.
func readFirstRecord(r io.Reader) ([]byte, error) {
	first := make([]byte, maxClientHello)
	n, err := io.ReadAtLeast(r, first, recordHeader)
	if err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(first, []byte(handshakePrefix)) {
		return nil, tls.RecordHeaderError{Msg: "the first record is not a TLS handshake", RecordHeader: [recordHeader]byte(first)}
	}
	size := recordHeader + int(binary.BigEndian.Uint16(first[recordHeader-2:]))
	if size > maxClientHello {
		return nil, errHandshakeTooLong
	}
	more, err := io.ReadAtLeast(r, first[n:], max(0, size-n))
	return first[:n+more], err
}

// reject sends a TLS alert, so that the dialer can distinguish a rejection from an overloaded peer.
func reject(w io.Writer, reason string) error {
	_, _ = io.WriteString(w, failureAlert) // the stream is about to be closed anyway
	return &RejectedPeerError{Text: reason}
}
