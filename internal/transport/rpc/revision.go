package rpc

import "github.com/godistlock/distlock/internal/wire"

// Both ends announce their wire.Revision in the IDs of calls. An ID has three parts:
//
//	caller's revision (1 byte), callee's revision (1 byte), serial number (6 bytes)
//
// A process of revision 0 takes the ID for one number, and returns it unchanged. It finds its own
// calls by that number, so a callee adds its revision only if the caller has announced one.
//
// The handshake could not carry the revision. A process of revision 0 rejects a longer Hello, and a
// relayed connection has its handshake with the relay. IDs pass through every relay unchanged.
const (
	callerShift = 56
	calleeShift = 48

	serialMask uint64 = 1<<calleeShift - 1
	calleeMask uint64 = 0xff << calleeShift
)

// PeerRevision returns the wire.Revision of the process that reads what c sends, also behind a
// relay. It returns 0 until a call or an answer of that process has arrived, so a Handler always
// knows the revision of its caller. To learn it before the first call, make any other call; a
// *RemoteError will do.
func (c *Conn) PeerRevision() uint8 { return uint8(c.peerRevision.Load()) }

// callID returns the ID of an outgoing call.
func callID(serial uint64) uint64 { return wire.Revision<<callerShift | serial&serialMask }

// answerID returns the ID for the answer to the call id. A spliced connection announces nothing,
// because another process reads the caller's next frames.
func (c *Conn) answerID(id uint64) uint64 {
	if id>>callerShift == 0 || c.onward.Load() != nil {
		return id
	}
	return id | wire.Revision<<calleeShift
}

// noteCall records the revision in the ID of an incoming call.
func (c *Conn) noteCall(id uint64) { c.peerRevision.Store(uint32(id >> callerShift)) }

// noteAnswer records the revision in the ID of an answer, and returns the ID of its call.
func (c *Conn) noteAnswer(id uint64) uint64 {
	c.peerRevision.Store(uint32(id & calleeMask >> calleeShift))
	return id &^ calleeMask
}
