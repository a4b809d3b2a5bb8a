package filter

import (
	"errors"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

// maxPacketIn is the maximum size of an incoming packet, in bytes; memberlist itself never sends
// more than 1,400. The limit also bounds the memory used by memberlist's queue, which holds a few
// thousand unprocessed messages.
const maxPacketIn = 4096

var errReplayed = errors.New("the packet is a replay, or is addressed to another instance")

// CheckPacket validates the incoming packet p, and returns a decrypted copy for memberlist. It uses
// the other slice as a scratch buffer for decryption. If the sender is at fault, the error is a
// *Rejection.
func (f *Filter) CheckPacket(p, plain []byte) ([]byte, error) {
	stamped := f.ciphers == nil // only encrypted packets need an anti-replay stamp
	if f.ciphers != nil {
		var s stamp
		p, s, stamped = f.replays.unstamp(p)
		if stamped && !f.replays.tryAccept(s) {
			return nil, errReplayed
		}
	}
	message, why, ok := f.inspect(p, plain)
	if !ok {
		return nil, reject(why)
	}
	if !stamped { // the packet decrypts, but its anti-replay trailer is missing or invalid
		return nil, reject(OtherSecret)
	}
	return memberlist.AddLabelHeaderToPacket(message, f.label)
}

// inspect checks that packet p is safe to pass to memberlist. It returns either the decrypted
// message without its group label, or the reason for rejecting it. The other slice is a scratch
// buffer for decryption. The caller must already have removed the anti-replay trailer.
func (f *Filter) inspect(p, plain []byte) (message []byte, why Reason, ok bool) {
	p, group, err := memberlist.RemoveLabelHeaderFromPacket(p)
	hasLabel := err == nil && group != ""
	switch {
	case !hasLabel || len(p) == 0 || len(p) > maxPacketIn:
		return nil, Malformed, false
	case group == f.otherLabel && f.ciphers == nil:
		return nil, NoLocalSecret, false
	case group == f.otherLabel:
		return nil, OtherSecret, false
	case group != f.label:
		return nil, OtherGroup, false
	case f.ciphers == nil:
		if validatePacket(p) == nil {
			return p, 0, true
		}
		looksEncrypted := p[0] <= sealVersion && len(p) > sealExtra
		if looksEncrypted {
			return nil, NoLocalSecret, false
		}
		return nil, Malformed, false
	}
	plain, err = f.ciphers.open(plain[:0], p, []byte(f.label))
	if err != nil {
		return nil, OtherSecret, false
	}
	return plain, Malformed, validatePacket(plain) == nil
}

// Plaintext strips the label from an outgoing memberlist packet. It returns nil if p is malformed.
func (f *Filter) Plaintext(p []byte) []byte {
	p, _, _ = memberlist.RemoveLabelHeaderFromPacket(p) // nil after an error
	return p
}

// PacketOverhead returns the number of bytes that SealPacket adds.
func (f *Filter) PacketOverhead() int {
	if f.ciphers == nil {
		return 0
	}
	return sealExtra + stampSize
}

// SealPacket encrypts a memberlist packet addressed to node, and adds replay protection. If
// encryption is off, it returns p.
func (f *Filter) SealPacket(p []byte, node string) []byte {
	if f.ciphers == nil {
		return p
	}
	message := f.Plaintext(p)
	label := append(make([]byte, 0, len(p)+f.PacketOverhead()), p[:len(p)-len(message)]...)
	p = f.ciphers.seal(label, message, []byte(f.label))
	// If memberlist doesn't know the recipient's node name, ParseUUID returns the zero ID. No process
	// has that ID, so none will accept the packet.
	to, _ := wire.ParseUUID(node)
	return f.replays.stamp(p, to)
}

// RecordReply records that node replied on a stream, so that the replay check doesn't drop node's
// next packets for arriving late.
func (f *Filter) RecordReply(node string) { f.replays.recordReply(node) }
