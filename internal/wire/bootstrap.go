package wire

import "slices"

// Limits on bootstrap messages.
const (
	MaxSpecVoters = 7       // servers in the initial Raft configuration
	MaxSpecExpect = 1 << 20 // processes that a new cluster may wait for before it forms
)

// ClusterSpec holds the parameters that a cluster is bootstrapped with. It is immutable once the
// first BootstrapInvite has carried it to another process.
type ClusterSpec struct {
	Cluster UUID
	Inviter UUID   // the server that chose the cluster ID; only it may bootstrap the cluster
	Name    string // name of the process that proposed the cluster, for display
	Expect  int    // how many processes must confirm that they joined before the cluster forms
	// ReformConfirmed is true if the cluster waits for fewer processes than configured, because an
	// operator confirmed that the rest are gone.
	ReformConfirmed bool
	Size            int    // the target number of voters
	Durable         bool   // the voters have a DataDir
	Voters          []UUID // the initial Raft configuration, including the inviter
}

// IsZero reports whether c has no cluster ID.
func (c ClusterSpec) IsZero() bool { return c.Cluster.IsZero() }

// Has reports whether server is one of the initial voters.
func (c ClusterSpec) Has(server UUID) bool {
	return slices.Contains(c.Voters, server)
}

// Encode appends the encoding of c to w.
func (c ClusterSpec) Encode(w *Writer) {
	w.Array(8)
	w.UUID(c.Cluster)
	w.UUID(c.Inviter)
	w.String(c.Name)
	w.Uint(uint64(c.Expect))
	w.Uint(uint64(c.Size))
	w.Bool(c.ReformConfirmed)
	w.Bool(c.Durable)
	w.Array(len(c.Voters))
	for _, v := range c.Voters {
		w.UUID(v)
	}
}

// DecodeClusterSpec reads a ClusterSpec.
func DecodeClusterSpec(r *Reader) ClusterSpec {
	f := r.Fields("cluster spec", 8)
	c := ClusterSpec{Cluster: r.UUID(), Inviter: r.UUID(), Name: r.Text(MaxName)}
	expect := r.Uint()
	size := r.Uint()
	c.ReformConfirmed = r.Bool()
	c.Durable = r.Bool()
	n := r.Array(MaxSpecVoters)
	validExpect := expect >= 1 && expect <= MaxSpecExpect
	validVoters := size >= 1 && size <= MaxSpecVoters && n >= 1
	if !validExpect || !validVoters {
		r.Fail("cluster spec that expects %d processes and wants %d voters, with %d named", expect, size, n)
	}
	if r.Err() != nil {
		return ClusterSpec{}
	}
	c.Expect, c.Size = int(expect), int(size)
	c.Voters = make([]UUID, 0, n)
	for range n {
		v := r.UUID()
		if v.IsZero() || c.Has(v) {
			r.Fail("cluster spec with a duplicate or zero voter")
		}
		c.Voters = append(c.Voters, v)
	}
	f.End()
	if c.Cluster.IsZero() || !c.Has(c.Inviter) {
		r.Fail("cluster spec without a cluster, or whose inviter is not a voter")
	}
	if r.Err() != nil {
		return ClusterSpec{}
	}
	return c
}

// BootstrapKind is the type of a bootstrap message.
type BootstrapKind uint8

const (
	// BootstrapInvite invites a server to help found a new cluster. The message's Target field names
	// the server, and Spec describes the cluster.
	BootstrapInvite BootstrapKind = 1
	// BootstrapAnswer responds to BootstrapInvite with a Verdict. If the sender already belongs to a
	// cluster (VerdictKnown), the message's Known field holds that cluster's ID.
	BootstrapAnswer BootstrapKind = 2
	// BootstrapRelease announces that the inviter has abandoned the cluster that it proposed, and will
	// never bootstrap it.
	BootstrapRelease BootstrapKind = 3
	// BootstrapBegun announces that the cluster described by Spec has been bootstrapped.
	BootstrapBegun BootstrapKind = 4
	// BootstrapBound responds to BootstrapBegun. VerdictAccepted means that the sender belongs to the
	// announced cluster. VerdictRefused means that the sender will never again participate in that
	// cluster under the server ID in Bootstrap.Target.
	BootstrapBound BootstrapKind = 5
	// BootstrapAsk asks a member of a cluster for its ClusterSpec. The member responds with
	// BootstrapBegun.
	BootstrapAsk BootstrapKind = 6
)

// Verdict is a process's response to an invitation to found a cluster.
type Verdict uint8

const (
	VerdictAccepted Verdict = 1
	VerdictBusy     Verdict = 2 // the process accepted another invitation; retry later
	VerdictRefused  Verdict = 3 // the process refuses permanently, so don't retry
	VerdictKnown    Verdict = 4 // the process already belongs to the cluster in Bootstrap.Known
)

// Bootstrap is a bootstrap protocol message. Fields that don't apply to its Kind are zero.
type Bootstrap struct {
	Kind    BootstrapKind
	Cluster UUID
	Spec    ClusterSpec // the cluster's parameters, for BootstrapInvite and BootstrapBegun
	Target  UUID        // the server that BootstrapInvite or BootstrapBound is about
	// Round numbers the inviter's attempts to found a cluster, so that the receiver of a
	// BootstrapInvite can refuse one from an earlier attempt.
	Round   uint64
	Verdict Verdict // the response, for BootstrapAnswer and BootstrapBound
	Known   UUID    // the sender's cluster, for a BootstrapAnswer with VerdictKnown
	// Text is the human-readable detail of a BootstrapAnswer. For VerdictBusy, it names the inviter
	// whose invitation the sender already accepted, or is "".
	Text string
}

// Encode appends the encoding of m to w.
func (m Bootstrap) Encode(w *Writer) {
	switch m.Kind {
	case BootstrapInvite:
		w.Array(4)
		w.Uint(uint64(m.Kind))
		m.Spec.Encode(w)
		w.UUID(m.Target)
		w.Uint(m.Round)
	case BootstrapAnswer:
		w.Array(5)
		w.Uint(uint64(m.Kind))
		w.UUID(m.Cluster)
		w.Uint(uint64(m.Verdict))
		w.UUID(m.Known)
		w.String(m.Text)
	case BootstrapBegun:
		w.Array(2)
		w.Uint(uint64(m.Kind))
		m.Spec.Encode(w)
	case BootstrapBound:
		w.Array(4)
		w.Uint(uint64(m.Kind))
		w.UUID(m.Cluster)
		w.UUID(m.Target)
		w.Uint(uint64(m.Verdict))
	default:
		w.Array(2)
		w.Uint(uint64(m.Kind))
		w.UUID(m.Cluster)
	}
}

// DecodeBootstrap reads one bootstrap message.
func DecodeBootstrap(r *Reader) Bootstrap {
	f := r.Fields("bootstrap message", 2)
	m := Bootstrap{Kind: BootstrapKind(small(r))}
	switch m.Kind {
	case BootstrapInvite:
		f.Require(2)
		m.Spec = DecodeClusterSpec(r)
		m.Target = r.UUID()
		m.Round = r.Uint()
		m.Cluster = m.Spec.Cluster
	case BootstrapAnswer:
		f.Require(3)
		m.Cluster = r.UUID()
		m.Verdict = Verdict(small(r))
		m.Known = r.UUID()
		m.Text = r.Text(MaxText)
	case BootstrapBegun:
		m.Spec = DecodeClusterSpec(r)
		m.Cluster = m.Spec.Cluster
	case BootstrapBound:
		f.Require(2)
		m.Cluster = r.UUID()
		m.Target = r.UUID()
		m.Verdict = Verdict(small(r))
	case BootstrapRelease, BootstrapAsk:
		m.Cluster = r.UUID()
	default:
		r.Fail("unknown bootstrap message %d", m.Kind)
	}
	f.End()
	needsVerdict := m.Kind == BootstrapAnswer || m.Kind == BootstrapBound
	hasVerdict := m.Verdict >= VerdictAccepted && m.Verdict <= VerdictKnown
	if m.Cluster.IsZero() || needsVerdict && !hasVerdict {
		r.Fail("bootstrap message %d without a cluster or with verdict %d", m.Kind, m.Verdict)
	}
	if r.Err() != nil {
		return Bootstrap{}
	}
	return m
}
