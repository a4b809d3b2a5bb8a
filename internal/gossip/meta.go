package gossip

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

// MetaVersion is the version of Meta's encoding. A process with another version is not listed.
const MetaVersion = 1

// MaxMeta is the size limit for a node's metadata, in bytes. memberlist panics if it is exceeded.
const MaxMeta = memberlist.MetaMaxSize

// Meta is the metadata that a process publishes about itself. It is only a hint: a peer with access
// to the port can publish any values.
type Meta struct {
	Instance wire.UUID // random ID for this run of the process
	Server   wire.UUID // Raft server ID
	Cluster  wire.UUID // cluster ID; zero if the process doesn't know of a cluster
	Name     string
	Addr     string // host:port that peers dial
	Term     uint64 // Raft term; if two processes claim leadership, the higher term wins
	Expect   uint8
	Voters   uint8
	Format   uint64 // newest log format the process can read, at most MaxFormat

	MayVote bool
	Durable bool
	Open    bool // the process's cluster has formed
	Voter   bool
	Leader  bool
	Standby bool
	Leaving bool // the process is leaving or has left
	// Overdue is true if the process is a voter that is leaving, and can't wait any longer for another
	// process to replace it.
	Overdue bool

	OmitsSelf bool // the process's seed list (Peers and Discover) lacks its own address
	Exhausted bool // accepting connections recently failed for lack of descriptors or memory
	DiskHangs bool // a DataDir write is stalled, so the process neither votes nor leads

	Witness     bool // the process has a Config.Witness
	WitnessDown bool // the process's calls to the witness are failing
	// Unverified is true if the process has a Config.Witness, but hasn't yet proved that it can use
	// the record that its cluster keeps in the witness. One such proof is seeing the leader's
	// heartbeat advance.
	Unverified bool

	Zone    FailureDomain // hash of the process's Config.Zone
	Machine FailureDomain // hash of the kernel's boot ID
	// PlatformZone is the hash of the zone reported by the process's Config.Platform. If it is set,
	// the Zone field identifies the host that the process runs on, rather than a zone.
	PlatformZone FailureDomain

	SessionTTL time.Duration // at most wire.MaxHeldFor; sent in milliseconds, rounded up

	MaxState int64 // the process's memory limit for lock state, in bytes; 0 means no limit
	// Capacity is the value that MaxState would have if the application used no heap memory. Unlike
	// MaxState, it is the same on all pods of the same size.
	Capacity int64

	Started uint64 // join time on the process's wall clock (see Millis); only for ordering
}

// FailureDomain identifies a zone or machine whose processes may fail together. It is a short hash
// of the name, or zero if the name is unknown. Two names collide with a probability of one in 16
// million, and are then treated as one domain.
type FailureDomain uint32

// FailureDomainOf returns the hash of name, or zero for "". The hash must never change, because
// processes running different releases compare it.
func FailureDomainOf(name string) FailureDomain {
	if name == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(name))
	return max(FailureDomain(binary.BigEndian.Uint32(sum[:]))&maxFailureDomain, 1)
}

// Meta.Zone and Meta.Machine are packed into bits 16 to 63 of the flags. They can't move to
// fields of their own, because other releases read them there.
const (
	failureDomainBits = 24
	maxFailureDomain  = 1<<failureDomainBits - 1
	zoneShift         = 16
	machineShift      = zoneShift + failureDomainBits
)

// MaxFormat is the highest log format version that Meta.Format can hold.
const MaxFormat = 255

const (
	flagMayVote = 1 << iota
	flagDurable
	flagOpen
	flagVoter
	flagLeader
	flagStandby
	flagLeaving
	flagExhausted
	flagDiskHangs
	_ // retired
	flagOmitsSelf
	flagWitness
	flagWitnessDown
	_ // retired
	flagUnverified
	flagOverdue // the last flag that fits; higher bits hold Zone and Machine
)

const metaFields = 14

// Millis converts t to the unit of Meta.Started: milliseconds since 2000, and at least 1. Seconds
// would be too coarse to order two processes with the same identity that start at about the same
// time.
func Millis(t time.Time) uint64 {
	return uint64(max(t.Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Milliseconds(), 1))
}

// check returns an error if m cannot be sent. A Meta whose name and address are within wire's
// bounds always fits into MaxMeta.
func (m Meta) check() error {
	switch {
	case m.Instance.IsZero():
		return fmt.Errorf("gossip: the instance ID is missing")
	case m.Name == "" || len(m.Name) > wire.MaxName:
		return fmt.Errorf("gossip: name of %d bytes, it must have 1 to %d", len(m.Name), wire.MaxName)
	case m.Addr == "" || len(m.Addr) > wire.MaxAddr:
		return fmt.Errorf("gossip: address of %d bytes, it must have 1 to %d", len(m.Addr), wire.MaxAddr)
	case m.Format > MaxFormat:
		return fmt.Errorf("gossip: format %d, it must be at most %d", m.Format, MaxFormat)
	case m.SessionTTL < 0 || m.SessionTTL > wire.MaxHeldFor:
		return fmt.Errorf("gossip: session TTL %s, it must be at most %s", m.SessionTTL, wire.MaxHeldFor)
	}
	return nil
}

func (m Meta) encode() []byte { return m.encodeWith(0) }

// maxFiller is the maximum size in bytes of the filler, the padding at the end of an encoded Meta.
const maxFiller = 31

// fillerStart returns the first bytes of the padding (the filler) that ends an encoded Meta.
// MaxState, Capacity and PlatformZone are stored there, because the flags have no bits left.
//
// Trailing zeros are left out. A zero MaxState means no limit, a zero Capacity decodes as MaxState,
// and a zero PlatformZone means no zone.
func (m Meta) fillerStart() []byte {
	capacity := int64(0)
	if m.MaxState > 0 && m.Capacity > m.MaxState {
		capacity = m.Capacity
	}
	start := binary.AppendVarint(nil, max(m.MaxState, 0))
	start = binary.AppendVarint(start, capacity)
	start = binary.AppendVarint(start, int64(m.PlatformZone&maxFailureDomain))
	return bytes.TrimRight(start, "\x00")
}

// readFiller decodes MaxState, Capacity and PlatformZone from the padding at the end of an encoded
// Meta, where fillerStart put them.
func (m *Meta) readFiller(filler []byte) {
	next := func() int64 {
		number, n := binary.Varint(filler) // 0 if there is no valid number
		filler = filler[max(n, 0):]
		return max(number, 0)
	}
	m.MaxState = next()
	if capacity := next(); m.MaxState > 0 {
		m.Capacity = max(capacity, m.MaxState)
	}
	m.PlatformZone = FailureDomain(next() & maxFailureDomain)
}

// encodeFilled encodes m with padding of random length, to work around a memberlist bug. If two
// queued messages have the same length and sequence number, memberlist drops one. Sequence numbers
// do repeat, because memberlist resets them to 1 whenever its queue drains.
func (m Meta) encodeFilled() []byte {
	room := MaxMeta - len(m.encode())
	return m.encodeWith(rand.IntN(max(min(room, maxFiller-len(m.fillerStart())), 0) + 1))
}

func (m Meta) encodeWith(filler int) []byte {
	w := wire.NewWriter()
	w.Array(metaFields)
	w.Uint(MetaVersion)
	w.UUID(m.Instance)
	w.UUID(m.Server)
	w.UUID(m.Cluster)
	w.String(m.Name)
	w.String(m.Addr)
	w.Uint(m.Term)
	w.Uint(uint64(m.Expect))
	w.Uint(uint64(m.Voters))
	w.Uint(m.flags())
	w.Uint(m.Format)
	w.Uint(m.Started)
	w.Uint(uint64((m.SessionTTL + time.Millisecond - 1).Milliseconds()))
	w.Blob(append(m.fillerStart(), make([]byte, filler)...))
	return w.Bytes()
}

func (m Meta) flags() uint64 {
	f := uint64(m.Zone&maxFailureDomain)<<zoneShift | uint64(m.Machine&maxFailureDomain)<<machineShift
	for _, b := range []struct {
		on  bool
		bit uint64
	}{
		{m.MayVote, flagMayVote}, {m.Durable, flagDurable}, {m.Open, flagOpen}, {m.Voter, flagVoter},
		{m.Leader, flagLeader}, {m.Standby, flagStandby}, {m.Leaving, flagLeaving}, {m.Exhausted, flagExhausted}, {m.DiskHangs, flagDiskHangs},
		{m.OmitsSelf, flagOmitsSelf}, {m.Witness, flagWitness}, {m.WitnessDown, flagWitnessDown},
		{m.Unverified, flagUnverified}, {m.Overdue, flagOverdue},
	} {
		if b.on {
			f |= b.bit
		}
	}
	return f
}

func decodeMeta(p []byte) (Meta, error) {
	if len(p) > MaxMeta {
		return Meta{}, fmt.Errorf("%w: metadata of %d bytes", wire.ErrMalformed, len(p))
	}
	r := wire.NewReader(p)
	fields := r.Fields("metadata", 1)
	if v := r.Uint(); r.Err() == nil && v != MetaVersion {
		return Meta{}, fmt.Errorf("metadata of version %d, this process reads version %d: run the same release of distlock everywhere", v, MetaVersion)
	}
	fields.Require(metaFields - 1)
	m := Meta{
		Instance: r.UUID(), Server: r.UUID(), Cluster: r.UUID(), Name: r.Text(wire.MaxName), Addr: r.Text(wire.MaxAddr),
		Term: r.Uint(), Expect: readUint8(r), Voters: readUint8(r),
	}
	f := r.Uint()
	m.MayVote = f&flagMayVote != 0
	m.Durable = f&flagDurable != 0
	m.Open = f&flagOpen != 0
	m.Voter = f&flagVoter != 0
	m.Leader = f&flagLeader != 0
	m.Standby = f&flagStandby != 0
	m.Leaving = f&flagLeaving != 0
	m.Overdue = f&flagOverdue != 0
	m.Exhausted = f&flagExhausted != 0
	m.OmitsSelf = f&flagOmitsSelf != 0
	m.Witness = f&flagWitness != 0
	m.WitnessDown = f&flagWitnessDown != 0
	m.Unverified = f&flagUnverified != 0
	m.DiskHangs = f&flagDiskHangs != 0
	m.Zone = FailureDomain(f >> zoneShift & maxFailureDomain)
	m.Machine = FailureDomain(f >> machineShift & maxFailureDomain)
	m.Format = r.Uint()
	m.Started = r.Uint()
	ttl := r.Uint()
	if ttl > uint64(wire.MaxHeldFor.Milliseconds()) {
		r.Fail("session TTL of %d ms", ttl)
	}
	m.SessionTTL = time.Duration(ttl) * time.Millisecond
	m.readFiller(r.Blob(maxFiller))
	fields.End()
	if err := r.End(); err != nil {
		return Meta{}, err
	}
	if err := m.check(); err != nil {
		return Meta{}, fmt.Errorf("%w: %v", wire.ErrMalformed, err)
	}
	return m, nil
}

func readUint8(r *wire.Reader) uint8 {
	v := r.Uint()
	if v > 255 {
		r.Fail("%d is greater than 255", v)
		return 0
	}
	return uint8(v)
}

var stateCodes = []State{Alive, Suspect, Failed, Left} // indexed by the wire encoding of the state

// EncodeMembers writes a list of members.
func EncodeMembers(w *wire.Writer, members []Member) {
	now := time.Now()
	w.Array(len(members))
	for _, m := range members {
		w.Blob(m.encode())
		w.Uint(uint64(slices.Index(stateCodes, m.State)))
		w.Uint(uint64(max(now.Sub(m.Since), 0).Milliseconds()))
	}
}

// DecodeMembers reads a list that EncodeMembers wrote. Errors are recorded in r.
func DecodeMembers(r *wire.Reader) (members []Member) {
	now := time.Now()
	for range r.Array(maxMembers + maxDead + 1) {
		m, err := decodeMeta(r.Blob(MaxMeta))
		state := r.Uint()
		age := r.Uint()
		if r.Err() == nil && (err != nil || state >= uint64(len(stateCodes))) {
			r.Fail("malformed member")
		}
		if r.Err() != nil {
			return nil
		}
		since := now.Add(-time.Duration(min(age, uint64(maxAge.Milliseconds()))) * time.Millisecond)
		members = append(members, Member{Meta: m, State: stateCodes[state], Since: since})
	}
	return members
}

const maxAge = 100 * 365 * 24 * time.Hour // maximum encoded age of Member.Since
