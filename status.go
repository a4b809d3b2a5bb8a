package distlock

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Status returns this process's view of the cluster. It never blocks.
func (c *Cluster) Status() Status {
	s := Status{Name: c.settings.Name, Addr: c.settings.Advertise, Leader: c.node.Peers.Leader()}
	for _, m := range c.node.Membership.Members() {
		member := Member{Name: m.Name, Addr: m.Addr, Role: roleOf(m.Member), Leader: m.Leader, State: State(m.State)}
		if m.Self {
			s.Role = member.Role
		}
		s.Members = append(s.Members, member)
	}
	for _, m := range c.node.Dashboard.Conflicts() {
		s.Conflicts = append(s.Conflicts, Member{Name: m.Name, Addr: m.Addr, Role: roleOf(m), Leader: m.Leader, State: State(m.State)})
	}
	for _, x := range c.node.Mux().RejectedPeers() {
		s.Rejected = append(s.Rejected, RejectedPeer(x))
		s.Strangers = append(s.Strangers, Stranger(x))
	}
	if err := c.unready(); err != nil {
		s.Reason = err.Error()
	} else {
		grace := c.node.Grace.Status()
		s.Ready = grace.Grants
		s.Reason = grace.Reason
	}
	return s
}

func roleOf(m gossip.Member) Role {
	switch {
	case m.Voter:
		return Voter
	case m.Standby:
		return Standby
	default:
		return Client
	}
}

// unready returns why this process cannot take locks now, or nil. It does not detect reasons that
// only the leader knows.
func (c *Cluster) unready() error {
	switch {
	case c.stopped() != nil:
		return c.stopped()
	case c.isLeaving():
		return ErrLeaving
	case !isClosed(c.joined), !c.sessions.Ready():
		return c.explain(ErrNoQuorum)
	}
	return nil
}

// roleStableTimeout limits the call to the leader for /readyz. Orchestrators commonly wait one
// second for the answer.
const roleStableTimeout = 700 * time.Millisecond

// roleStable returns an error if this process's role is about to change.
func (c *Cluster) roleStable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, roleStableTimeout)
	defer cancel()
	if err := c.node.Membership.RoleStable(ctx); err != nil {
		return c.node.Dashboard.WithNetworkFault(err)
	}
	return nil
}

// Status is a process's view of the cluster.
type Status struct {
	Name, Addr string
	Role       Role
	// Leader is the leader of the Raft group, or "". For your application, see RunSingleton.
	Leader  string
	Ready   bool   // this process can take locks now; /readyz also waits for a stable role
	Reason  string // why Ready is false, and what to do; "" if Ready is true
	Members []Member
	// Conflicts lists up to eight processes that belong to another cluster of this Group and answered
	// a recent probe. One of the two clusters dissolves automatically once both have a leader and can
	// reach each other.
	Conflicts []Member

	// Rejected are the peers whose connections were rejected in the last minutes; at most 128.
	Rejected []RejectedPeer
	// Strangers has the same entries as Rejected.
	//
	// Deprecated: Use Rejected.
	Strangers []Stranger
}

// RejectedPeer is a process whose connection was rejected, by this process or by the other one. The
// two differ in Group, cluster, Secret or protocol version, or the certificate has another name.
// The log reports it too, once a minute.
type RejectedPeer struct {
	Addr     string // host:port if this process dialed the other one, else only its host
	Name     string // as the other process reports it; "" if unknown
	Reason   string // "group", "cluster", "secret", "version", "identity" or "noise" (other protocol)
	Text     string // describes the problem and how to fix it
	Incoming bool   // the other process dialed this one
	Last     time.Time
}

// Stranger is a process whose connection was rejected.
//
// Deprecated: Use RejectedPeer, which has the same fields.
type Stranger RejectedPeer

// Member is a process of the cluster, as this process sees it.
type Member struct {
	Name, Addr string
	Role       Role
	Leader     bool
	State      State
}

// Role is the function of a process in the Raft group.
type Role string

const (
	Voter   Role = "voter"   // votes in elections and counts for the quorum
	Standby Role = "standby" // follows the log, ready to become a voter
	Client  Role = "client"  // takes locks and holds no Raft state
)

// State is the health of a process according to gossip. It is a hint and never ends a session.
type State string

const (
	Alive   State = "alive"
	Suspect State = "suspect"
	Failed  State = "failed"
	Left    State = "left"
)

// LockInfo describes a key that is held, is waited for, or is in its cooldown. A key in its
// cooldown has no Holders.
type LockInfo struct {
	Key     string
	Mode    Mode
	Limit   int // of a semaphore, else 0; if the holders differ, that of the youngest
	Holders []Holder
	Waiters []Waiter // in the order in which they will be served
}

// Mode is how a key is in use.
type Mode string

const (
	Exclusive  Mode = "exclusive"
	SharedMode Mode = "shared"
	LimitMode  Mode = "limit"
)

// Holder describes a grant of a key.
type Holder struct {
	Member   string // name of the process; "" when detached
	Fence    Fence
	Weight   int
	Since    time.Time // the leader's wall clock at the grant; for display only
	Detached bool
	Value    []byte
	Caller   string // file and line of the lock call, if it had the option Caller

	// ExpiresIn is about how long a grant with TTL or Detached still lasts, for display and for a
	// Retry-After header. It does not include the Cooldown. Zero means unknown, as for other grants
	// and if the leader is too old to tell.
	//
	// For a Detached lock, each Extend counts. A TTL counts from Since, because only the holder's
	// process knows that Lock.Extend or Adopt has restarted it. So ExpiresIn is zero once that first
	// TTL has passed.
	ExpiresIn time.Duration
}

// Waiter describes a request that waits for a key.
type Waiter struct {
	Member string
	Since  time.Time
}

// Stats holds the counters of the whole cluster.
type Stats struct {
	Keys, Holders, Waiters, Sessions int    // current numbers
	Grants, Releases, Expirations    uint64 // totals since bootstrap
	LastFence                        Fence
}

// Event describes one change of a key. See Cluster.Watch.
type Event struct {
	Type   EventType
	Index  uint64 // commit order
	Key    string
	Member string
	Fence  Fence
	Time   time.Time
}

// EventType is the kind of an Event.
type EventType string

const (
	EventQueued    EventType = "queued"
	EventGranted   EventType = "granted"
	EventReleased  EventType = "released"
	EventExpired   EventType = "expired"
	EventForced    EventType = "forced"
	EventMoved     EventType = "moved"
	EventCancelled EventType = "cancelled"
	EventMissed    EventType = "missed" // events were lost here; Key is empty
)

func lockInfo(k raftfsm.LockInfo) LockInfo {
	info := LockInfo{Key: k.Key, Mode: modes[k.Mode], Limit: int(k.Limit), Holders: holdersOf(k.Holders)}
	for _, w := range k.Waiters {
		info.Waiters = append(info.Waiters, Waiter{Member: w.Member, Since: time.UnixMicro(w.Since)})
	}
	return info
}

var modes = map[wire.Mode]Mode{wire.Exclusive: Exclusive, wire.Shared: SharedMode, wire.Units: LimitMode}

func holdersOf(grants []raftfsm.GrantInfo) (holders []Holder) {
	for _, g := range grants {
		holders = append(holders, Holder{
			Member: g.Member, Fence: Fence(g.Fence), Weight: int(max(g.Weight, 1)), Since: time.UnixMicro(g.Since),
			Detached: g.Detached, Value: g.Value, Caller: g.Where, ExpiresIn: time.Duration(g.Left) * time.Millisecond,
		})
	}
	return holders
}
