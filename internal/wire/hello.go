package wire

import "time"

// ProtocolVersion is the version of the wire protocol. A process refuses connections that use any
// other version, and includes its own version in the refusal.
const ProtocolVersion = 1

// Kind is a header byte that identifies the type of a stream, so that Raft, RPCs and gossip can
// share one port.
type Kind uint8

const (
	KindRaft   Kind = 'R'
	KindCall   Kind = 'C'
	KindGossip Kind = 'G'
	KindPacket Kind = 'P' // gossip packets, if UDP is not used
)

// Hello is the first message on every stream. It identifies the sender, its cluster and the target
// server, and the receiver rejects streams meant for a different server. A zero Cluster means that
// the sender doesn't know of a cluster yet. A zero Target matches any server, and is only allowed
// for RPCs and gossip.
type Hello struct {
	Version  uint64
	Kind     Kind
	Group    string // Config.Group: the name of the deployment, not a Raft group
	Cluster  UUID
	Server   UUID // the sender's ID in Raft
	Instance UUID // this run of the sender's process
	Name     string
	Target   UUID // the server that the sender wants to reach

	// HeldFor is how much longer a process may rely on a lock granted by the sender's cluster, in
	// whole milliseconds. A new cluster that is bootstrapped alongside the sender's delays its first
	// grant by this duration. HeldFor is 0 if the sender's cluster is still forming, or if the sender
	// neither leads nor has a session.
	HeldFor time.Duration
}

// MaxHeldFor bounds Hello.HeldFor. It is also the longest allowed SessionTTL.
const MaxHeldFor = time.Minute

// Encode appends h.
func (h Hello) Encode(w *Writer) {
	w.Array(9)
	w.Uint(h.Version)
	w.Uint(uint64(h.Kind))
	w.String(h.Group)
	w.UUID(h.Cluster)
	w.UUID(h.Server)
	w.UUID(h.Instance)
	w.String(h.Name)
	w.UUID(h.Target)
	EncodeTTL(w, h.HeldFor)
}

// DecodeHello reads a Hello. If the version is not ProtocolVersion, it reads only the version.
func DecodeHello(r *Reader) Hello {
	f := r.Fields("hello", 1)
	h := Hello{Version: r.Uint()}
	if r.Err() != nil || h.Version != ProtocolVersion {
		return h
	}
	f.Require(8)
	h.Kind = Kind(small(r))
	h.Group = r.Text(MaxGroup)
	h.Cluster = r.UUID()
	h.Server = r.UUID()
	h.Instance = r.UUID()
	h.Name = r.Text(MaxName)
	h.Target = r.UUID()
	h.HeldFor = DecodeTTL(r)
	f.End()
	return h
}

// Refusal is the reason a stream was rejected. The zero value means that it was accepted.
type Refusal uint8

const (
	Welcomed       Refusal = 0
	RefusedVersion Refusal = 1
	RefusedGroup   Refusal = 2
	RefusedCluster Refusal = 3 // the sender belongs to another cluster
	RefusedTarget  Refusal = 4 // the receiver is not the target server
	RefusedBusy    Refusal = 5 // too many connections
	// RefusedMuted means that the receiver isn't accepting this kind of stream, for example because it
	// isn't running Raft or its disk has stalled.
	RefusedMuted Refusal = 6

	RefusedIdentity Refusal = 7 // the receiver couldn't verify the identity claimed in the Hello
	// RefusedPlain and RefusedTLS are sent unencrypted.
	RefusedPlain Refusal = 8 // the receiver requires TLS, but the stream is unencrypted
	RefusedTLS   Refusal = 9 // the sender used TLS, but the receiver doesn't use it

	// RefusedClusterEnded means that the receiver abandoned the sender's cluster, because that cluster
	// permanently lost its quorum.
	RefusedClusterEnded Refusal = 10
)

// Welcome is the response to a Hello.
type Welcome struct {
	Version  uint64
	Refusal  Refusal
	Text     string // a human-readable reason
	Cluster  UUID
	Server   UUID
	Instance UUID
	Name     string

	// Arrived is the local host:port on which the receiver accepted the stream. If it matches the
	// dialed address, there is no NAT or proxy between the two processes. It is empty if the receiver
	// doesn't report it.
	Arrived string

	// HeldFor is how much longer a process may rely on a lock granted by the responder's cluster (see
	// Hello.HeldFor). The responder sets it even while shutting down.
	HeldFor time.Duration
}

// Encode appends a.
func (a Welcome) Encode(w *Writer) {
	w.Array(9)
	w.Uint(a.Version)
	w.Uint(uint64(a.Refusal))
	w.String(a.Text)
	w.UUID(a.Cluster)
	w.UUID(a.Server)
	w.UUID(a.Instance)
	w.String(a.Name)
	w.String(a.Arrived)
	EncodeTTL(w, a.HeldFor)
}

// DecodeWelcome reads a Welcome.
func DecodeWelcome(r *Reader) Welcome {
	f := r.Fields("welcome", 3)
	a := Welcome{Version: r.Uint(), Refusal: Refusal(small(r)), Text: r.Text(MaxText)}
	if r.Err() != nil || a.Version != ProtocolVersion {
		return a
	}
	f.Require(6)
	a.Cluster = r.UUID()
	a.Server = r.UUID()
	a.Instance = r.UUID()
	a.Name = r.Text(MaxName)
	a.Arrived = r.Text(MaxAddr)
	a.HeldFor = DecodeTTL(r)
	f.End()
	return a
}
