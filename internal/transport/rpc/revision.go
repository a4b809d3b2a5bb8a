package rpc

import "github.com/godistlock/distlock/internal/wire"

// Both peers announce their wire.Revision in call IDs. An ID has three parts:
//
//	caller's revision (1 byte), callee's revision (1 byte), serial number (6 bytes)
//
// A revision 0 process treats the ID as a single opaque number and echoes it unchanged. It also
// looks up its own calls by that number, so a callee only adds its revision if the caller announced
// one.
//
// We can't send the revision in the handshake: a revision 0 process rejects a longer Hello, and a
// relayed connection's handshake is with the relay. Call IDs pass through every relay unchanged.
const (
	callerShift = 56
	calleeShift = 48

	serialMask uint64 = 1<<calleeShift - 1
	calleeMask uint64 = 0xff << calleeShift
)

// PeerRevision returns the wire.Revision of the process that receives what c sends, even if it is
// behind a relay. It returns 0 until a call or reply has arrived from that process. A call carries
// its sender's revision, so Handler.Call always knows it. To learn the revision ahead of a
// particular call, make any other call first, even one that fails with a *RemoteError.
func (c *Conn) PeerRevision() uint8 { return uint8(c.peerRevision.Load()) }

// CheckPeer returns an error if the peer is too old for a call of the given kind, and reports that
// to a stream that records rejected peers, as a *mux.Conn does. The peer's revision must be known.
func (c *Conn) CheckPeer(kind uint8) error {
	err := wire.CheckRevision(c.PeerRevision(), kind)
	if stream, ok := c.nc.(interface{ RejectVersion(error) }); ok && err != nil {
		stream.RejectVersion(err)
	}
	return err
}

// callID returns the ID of an outgoing call.
func callID(serial uint64) uint64 { return wire.Revision<<callerShift | serial&serialMask }

// replyID returns the ID to use in the reply to a call. That is the call's ID, with this process's
// protocol revision added if the caller announced its own. A relay (see Splice) doesn't add its
// revision, because the caller's subsequent frames go to a different process.
func (c *Conn) replyID(id uint64) uint64 {
	if id>>callerShift == 0 || c.onward.Load() != nil {
		return id
	}
	return id | wire.Revision<<calleeShift
}

// observeCall records the caller's revision from an incoming call's ID.
func (c *Conn) observeCall(id uint64) { c.peerRevision.Store(uint32(id >> callerShift)) }

// observeReply records the callee's revision from a reply's ID, and returns the original call ID.
func (c *Conn) observeReply(id uint64) uint64 {
	c.peerRevision.Store(uint32(id & calleeMask >> calleeShift))
	return id &^ calleeMask
}
