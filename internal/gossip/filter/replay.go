package filter

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// An attacker can't read an encrypted packet, but can record and replay it. memberlist would then
// treat a message from an earlier cluster as current. To prevent that, each encrypted packet has a
// trailer (the stamp) that holds its sender, its receiver and the sender's uptime. A process
// rejects packets that are addressed to another instance, as well as duplicate and late packets.
// Duplicate and late packets are detected by comparison with the sender's earlier packets, so those
// checks can't reject the first packet from a new or evicted sender.

const (
	// stampSize is the size in bytes of the anti-replay trailer (the stamp) on an encrypted packet.
	stampSize  = sealExtra + 16 + 16 + 8
	stampOrder = 8          // how many recent packets per sender may arrive out of order
	maxDrift   = 100        // we assume that clock rates differ by under 1/maxDrift
	maxSenders = MaxMembers // maximum number of senders tracked

	// maxLate is the longest a packet may be in transit and still be accepted. Such a delay is
	// harmless: gossip can be equally stale anyway, and failed processes stay listed for longer than
	// maxLate.
	maxLate = base.GossipDelay
)

// stamp is the decrypted anti-replay trailer of a packet.
type stamp struct {
	from, to wire.UUID // instance IDs of the sender and the receiver
	at       uint64    // sender's uptime in microseconds; unique per packet
}

// replayDetector stamps outgoing packets, and detects replays among incoming packets.
type replayDetector struct {
	self    wire.UUID
	ciphers ciphers
	start   time.Time
	last    atomic.Uint64 // uptime (stamp.at) in the last packet sent

	mu      sync.Mutex // guards senders
	senders map[wire.UUID]*sender
}

// sender records the latest packets from one peer.
type sender struct {
	latest [stampOrder]uint64 // sender's uptime in its latest packets, ascending
	heard  time.Time          // arrival of the latest packet, or of a later reply on a stream
}

func newReplayDetector(self wire.UUID, keys ciphers) *replayDetector {
	return &replayDetector{self: self, ciphers: keys, start: time.Now(), senders: make(map[wire.UUID]*sender)}
}

// stamp appends an anti-replay trailer that addresses the packet to the given instance. p must
// already be labelled and encrypted.
func (r *replayDetector) stamp(p []byte, to wire.UUID) []byte {
	at := uint64(time.Since(r.start).Microseconds())
	for last := r.last.Load(); ; last = r.last.Load() {
		at = max(at, last+1)
		if r.last.CompareAndSwap(last, at) {
			break
		}
	}
	text := binary.BigEndian.AppendUint64(slices.Concat(r.self[:], to[:]), at)
	return append(p, r.ciphers.seal(nil, text, p)...)
}

// unstamp splits p into the packet and its anti-replay trailer. ok is false if p has no valid
// trailer.
func (r *replayDetector) unstamp(p []byte) (rest []byte, s stamp, ok bool) {
	if len(p) < stampSize {
		return p, s, false
	}
	rest = p[:len(p)-stampSize]
	text, err := r.ciphers.open(make([]byte, 0, stampSize), p[len(rest):], rest)
	if err != nil {
		return p, s, false
	}
	copy(s.from[:], text)
	copy(s.to[:], text[16:])
	s.at = binary.BigEndian.Uint64(text[32:])
	return rest, s, true
}

// tryAccept reports whether a packet with trailer s is addressed to this instance, and is neither a
// duplicate nor late. If so, it remembers s in order to detect later duplicates.
func (r *replayDetector) tryAccept(s stamp) bool {
	if s.to != r.self {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.senders[s.from]
	now := time.Now()
	if x == nil {
		x = r.remember(s.from)
	} else if x.isLate(s.at, now) {
		return false
	}
	i, seen := slices.BinarySearch(x.latest[:], s.at)
	tooOld := i == 0
	if tooOld || seen {
		return false
	}
	copy(x.latest[:], x.latest[1:i])
	x.latest[i-1] = s.at
	if i == stampOrder {
		x.heard = now
	}
	return true
}

// isLate reports whether a packet was in transit for too long. It compares how far the sender's
// clock and the local clock have advanced since the sender was last heard.
func (x *sender) isLate(at uint64, now time.Time) bool {
	here := now.Sub(x.heard)
	there := time.Duration(int64(at-x.latest[stampOrder-1])) * time.Microsecond
	return here-there > maxLate+here/maxDrift
}

// remember starts tracking a sender. If maxSenders are already tracked, it evicts the one heard
// from least recently. r.mu must be held.
func (r *replayDetector) remember(from wire.UUID) *sender {
	if len(r.senders) >= maxSenders {
		var oldest wire.UUID
		for id, x := range r.senders {
			if o := r.senders[oldest]; o == nil || x.heard.Before(o.heard) {
				oldest = id
			}
		}
		delete(r.senders, oldest)
	}
	x := new(sender)
	r.senders[from] = x
	return x
}

// recordReply records that the named node replied on a stream, so that isLate measures the delay of
// its packets from now. This matters when the sender's machine was suspended: its clock stopped in
// the meantime, so all its later packets would otherwise look late.
func (r *replayDetector) recordReply(node string) {
	id, err := wire.ParseUUID(node)
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.senders[id]; x != nil {
		x.heard = time.Now()
	}
}
