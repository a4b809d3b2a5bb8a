package filter

import (
	"bytes"
	"encoding/binary"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/vmihailenco/msgpack/v5"
)

// PingSeq returns the sequence number of the probe in an outgoing plaintext packet, if there is
// one. memberlist puts a probe first in its packet.
func PingSeq(b []byte) (uint32, bool) {
	if len(b) > 5 && b[0] == msgCRC {
		b = b[5:]
	}
	if len(b) > 2 && b[0] == msgCompound {
		n := int(b[1])
		if n == 0 || len(b) < 2+2*n {
			return 0, false
		}
		first := int(binary.BigEndian.Uint16(b[2:]))
		b = b[2+2*n:]
		if first > len(b) {
			return 0, false
		}
		b = b[:first]
	}
	if len(b) < 2 || b[0] != msgPing {
		return 0, false
	}
	d := msgpack.NewDecoder(bytes.NewReader(b[1:]))
	fields, err := d.DecodeMapLen()
	for i := 0; err == nil && i < fields; i++ {
		var name string
		name, err = d.DecodeString()
		if err != nil {
			break
		}
		if name == "SeqNo" {
			seq, err := d.DecodeUint32()
			return seq, err == nil
		}
		err = d.Skip()
	}
	return 0, false
}

// AckPacket returns a packet that memberlist accepts as the reply to its probe seq.
func (f *Filter) AckPacket(seq uint32) (*memberlist.Packet, error) {
	return f.localPacket(encodeMessage(msgAck, struct{ SeqNo uint32 }{seq}))
}

// localPacket wraps the message b in a packet that can be fed to the local memberlist.
func (f *Filter) localPacket(b []byte) (*memberlist.Packet, error) {
	b, err := memberlist.AddLabelHeaderToPacket(b, f.label)
	return &memberlist.Packet{Buf: b, From: &net.UDPAddr{}, Timestamp: time.Now()}, err
}
