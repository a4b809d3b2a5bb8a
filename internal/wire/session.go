package wire

import "time"

// MaxID is the maximum length in bytes of each identifier in a Proof.
const MaxID = 255

// Proof identifies a process by kernel resources that it holds exclusively. If a later process
// holds the same ones, the earlier process must be dead; see ProvesDead.
type Proof struct {
	Boot  string // the kernel's boot ID; "" if unavailable, which makes ProvesDead return false
	NetNS string // identifies the process's network namespace
	Bound string // the listener's actual address, not the advertised one
	Dir   string // device and inode of DataDir's lock file while it is locked; "" without a DataDir

	// Started is a time, in µs since boot, by which the process had bound its address and locked its
	// DataDir. It tells which of two processes on the same kernel came first. Without it, a delayed
	// message from a dead process would appear to prove that the process's successor is dead.
	Started int64
}

// ProvesDead reports whether the existence of process p proves that process old is dead. A Proof
// also matches itself, so a caller that needs old to have exited must check that p is a different
// instance.
//
// Invariant: for two different processes, it never returns true while old can still use its locks,
// because those locks are then released without waiting for old's session to expire. The kernel
// lets only one process at a time bind an address in a network namespace, or lock a file. If both
// ran on the same boot and held the same resource, and p didn't start before old, then old must
// have released it first. This relies on a process keeping both resources for as long as it uses
// its locks. Work that outlives its Cluster has a safeguard of its own, in lifecycle/lingering.go.
//
// It also assumes that boot IDs are unique. Cloning a VM's memory would break that: the clones
// share a boot ID but run separate kernels, so a process in one could appear to prove a live
// process in another dead.
func (p Proof) ProvesDead(old Proof) bool {
	if p.Boot == "" || p.Boot != old.Boot || p.Started < old.Started {
		return false
	}
	sameNetwork := p.NetNS != "" && p.NetNS == old.NetNS
	sameAddr := sameNetwork && p.Bound != "" && p.Bound == old.Bound
	sameDir := p.Dir != "" && p.Dir == old.Dir
	return sameAddr || sameDir
}

// Encode appends p.
func (p Proof) Encode(w *Writer) {
	w.Array(5)
	w.String(p.Boot)
	w.String(p.NetNS)
	w.String(p.Bound)
	w.String(p.Dir)
	w.Int(p.Started)
}

// DecodeProof reads a Proof.
func DecodeProof(r *Reader) Proof {
	f := r.Fields("proof", 5)
	p := Proof{Boot: r.String(MaxID), NetNS: r.String(MaxID), Bound: r.Text(MaxAddr), Dir: r.String(MaxID), Started: r.Int()}
	f.End()
	return p
}

// CreateSession requests a session. A retry has the same Nonce, and gets the session that the first
// attempt created.
type CreateSession struct {
	Nonce    UUID
	Name     string
	Server   UUID
	Instance UUID
	Proof    Proof
	// Previous is the ID of the last session that this process had since it started, or 0 if none.
	// That session is terminated in the same log entry that creates the new one.
	Previous uint64
}

// Encode appends c.
func (c CreateSession) Encode(w *Writer) {
	w.Array(6)
	w.UUID(c.Nonce)
	w.String(c.Name)
	w.UUID(c.Server)
	w.UUID(c.Instance)
	c.Proof.Encode(w)
	w.Uint(c.Previous)
}

// DecodeCreateSession reads a CreateSession.
func DecodeCreateSession(r *Reader) CreateSession {
	f := r.Fields("session", 6)
	c := CreateSession{
		Nonce: r.UUID(), Name: r.Text(MaxName), Server: r.UUID(), Instance: r.UUID(),
		Proof: DecodeProof(r), Previous: r.Uint(),
	}
	f.End()
	if c.Name == "" || c.Nonce.IsZero() || c.Instance.IsZero() {
		r.Fail("session without a name, a nonce or an instance")
	}
	return c
}

// SessionReply is the response to a CreateSession. For CodeNameTaken, it describes the session that
// is using the name. If the Renewals count increases between two replies from the same Raft term,
// that session is still being renewed.
type SessionReply struct {
	Code     Code
	Session  uint64
	Term     uint64
	Renewals uint64
	Text     string
	TTL      time.Duration // the cluster's SessionTTL
}

// Encode appends s.
func (s SessionReply) Encode(w *Writer) {
	w.Array(6)
	w.Uint(uint64(s.Code))
	w.Uint(s.Session)
	w.Uint(s.Term)
	w.Uint(s.Renewals)
	w.String(s.Text)
	EncodeTTL(w, s.TTL)
}

// DecodeSessionReply reads a SessionReply.
func DecodeSessionReply(r *Reader) SessionReply {
	f := r.Fields("session reply", 6)
	s := SessionReply{Code: Code(small(r)), Session: r.Uint(), Term: r.Uint(), Renewals: r.Uint(), Text: r.Text(MaxText), TTL: DecodeTTL(r)}
	f.End()
	if s.Code == CodeOK && s.TTL == 0 {
		r.Fail("session without a SessionTTL")
	}
	return s
}

// EncodeTTL appends a duration of at most MaxHeldFor in whole milliseconds, rounded down.
func EncodeTTL(w *Writer, ttl time.Duration) { w.Uint(uint64(ttl.Milliseconds())) }

// DecodeTTL reads a duration that EncodeTTL wrote.
func DecodeTTL(r *Reader) time.Duration {
	ms := r.Uint()
	if ms > uint64(MaxHeldFor.Milliseconds()) {
		r.Fail("a duration of %d ms, at most %s is allowed", ms, MaxHeldFor)
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}
