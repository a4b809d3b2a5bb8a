package wire

// These constants bound the bootstrap messages.
const (
	MaxSpecVoters = 7       // servers in the initial Raft configuration
	MaxSpecExpect = 1 << 20 // processes that a cluster may wait for before it opens
)

// ClusterSpec holds the parameters with which a cluster is bootstrapped. It does not change after
// the first invitation.
type ClusterSpec struct {
	Cluster UUID
	Inviter UUID   // the server that generated Cluster; only this server may bootstrap it
	Name    string // the inviter's name, for messages
	Expect  int    // processes that must confirm before the cluster opens
	// Expect is smaller than configured, because an operator has confirmed that the others are gone.
	ReformConfirmed bool
	Size            int    // the target number of voters
	Durable         bool   // the voters have a DataDir
	Voters          []UUID // servers of the initial Raft configuration, including the inviter
}

// IsZero reports whether c names no cluster.
func (c ClusterSpec) IsZero() bool { return c.Cluster.IsZero() }

// Has reports whether server is one of the initial voters.
func (c ClusterSpec) Has(server UUID) bool {
	for _, v := range c.Voters {
		if v == server {
			return true
		}
	}
	return false
}

// Encode appends c.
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
	// BootstrapInvite asks the server Target to accept Spec, in the inviter's Round.
	BootstrapInvite BootstrapKind = 1
	// BootstrapAnswer answers BootstrapInvite with a Verdict. With VerdictKnown, Known is the sender's
	// cluster.
	BootstrapAnswer BootstrapKind = 2
	// BootstrapRelease says that the inviter has given up Cluster and will never bootstrap it.
	BootstrapRelease BootstrapKind = 3
	// BootstrapBegun says that the cluster of Spec has been bootstrapped.
	BootstrapBegun BootstrapKind = 4
	// BootstrapBound answers BootstrapBegun. VerdictAccepted means that the sender belongs to Cluster.
	// VerdictRefused means that the sender will never again act in Cluster as the server Target.
	BootstrapBound BootstrapKind = 5
	// BootstrapAsk asks a process of Cluster for the cluster spec. The answer is BootstrapBegun.
	BootstrapAsk BootstrapKind = 6
)

// Verdict is an invited process's answer.
type Verdict uint8

const (
	VerdictAccepted Verdict = 1
	VerdictBusy     Verdict = 2 // the process has accepted another invitation; retry later
	VerdictRefused  Verdict = 3 // the refusal is permanent
	VerdictKnown    Verdict = 4 // the process belongs to the cluster Known
)

// Bootstrap is a message of the bootstrap protocol. Fields that Kind does not use are zero.
type Bootstrap struct {
	Kind    BootstrapKind
	Cluster UUID
	Spec    ClusterSpec // Invite, Begun
	Target  UUID        // Invite, Bound
	Round   uint64      // Invite
	Verdict Verdict     // Answer, Bound
	Known   UUID        // Answer
	Text    string      // Answer; human-readable; with VerdictBusy, the other inviter's name or ""
}

// Encode appends m.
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
