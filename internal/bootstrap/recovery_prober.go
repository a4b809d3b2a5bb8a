package bootstrap

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// Prober finds out which voters are missing, and whether they are gone for good.
type Prober struct {
	env
	self     *Self
	rejected func() []mux.RejectedPeer

	voters     atomic.Pointer[map[wire.UUID]gossip.Member] // see RememberVoters; nil at first
	candidates atomic.Pointer[[]gossip.Member]             // see silentCandidates
	unproven   atomic.Pointer[[]gossip.Member]             // members that the last Reform required
	leaderLog  leaderLog                                   // used only by LogLeader
	mapped     IDSet                                       // see diagnose.Missing.Mapped

	mu      sync.Mutex // guards the fields below
	waiting string     // describes what the bootstrap waits for
	refusal string     // see SetRefusal
	// missedEarly holds the instances that were missing at the start of an outage, and when.
	missedEarly map[wire.UUID]time.Time
}

// NewProber returns a Prober. rejected returns a new list at each call.
func NewProber(self *Self, rejected func() []mux.RejectedPeer) *Prober {
	return &Prober{env: self.env, self: self, rejected: rejected, missedEarly: make(map[wire.UUID]time.Time)}
}

// LeaderFound discards the result of the last attempt at recovery.
func (pr *Prober) LeaderFound() {
	pr.candidates.Store(nil)
	pr.unproven.Store(nil)
}

// AddUnproven adds silent addresses to the members that an operator must name in Reform. Outage
// then lists them, with the address in place of the name.
func (pr *Prober) AddUnproven(addrs []string) {
	var all []gossip.Member
	if known := pr.unproven.Load(); known != nil {
		all = slices.Clone(*known)
	}
	for _, addr := range addrs {
		if !slices.ContainsFunc(all, func(m gossip.Member) bool { return m.Addr == addr }) {
			all = append(all, gossip.Member{Meta: gossip.Meta{Name: addr, Addr: addr}})
		}
	}
	pr.unproven.Store(&all)
}
