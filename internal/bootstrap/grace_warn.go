package bootstrap

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// A process that has lost its leader warns the founders of a new cluster: it dials every configured
// address, and its Hello names its own cluster. See grace_period.go. Most elections finish before
// the first dial.

const (
	// A new process must be dialed within listenFor, so warnAfter + 1.5*warnEvery must be less than
	// listenFor.
	warnAfter = 100 * time.Millisecond // delay of the first round
	warnEvery = 130 * time.Millisecond // pause between two rounds, with a jitter of 50%

	// warnEach is the pause per member, so that a whole fleet dials an address 50 times a second. More
	// dials would take the processor time that the next election needs.
	warnEach = 20 * time.Millisecond

	aloneAfter  = 400 * time.Millisecond // a process is alone if no member answers for this long
	DialTimeout = time.Second            // DialTimeout bounds one dial.

	// maxWarnings bounds the concurrent dials. It suffices if every dial of every round times out, so
	// addresses that drop packets cannot displace a founder.
	maxWarnings = peers.MaxFounderAddresses * int(DialTimeout/(warnEvery/2)+1)
)

// WarnWhileLeaving warns the founders of a new cluster until released is called. A leaving process
// still holds locks, but discovery may no longer return its address to the processes that replace
// it.
func (gr *Grace) WarnWhileLeaving() (released func()) {
	ctx, cancel := context.WithCancel(gr.ctx)
	gr.host.Go(func() { // ends soon after ctx
		if gr.warnFounders(ctx) {
			gr.dialFounders(gr.ctx, newWarnings()) // this Hello says that the locks are released
		}
	})
	return func() {
		gr.released.Store(true)
		cancel()
	}
}

// BeginWarning warns the founders of a new cluster in the background, until end is called or ctx
// ends.
func (gr *Grace) BeginWarning(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	gr.host.Go(func() { gr.warnFounders(ctx) }) // ends with ctx
	return cancel
}

// warnFounders repeatedly dials the addresses where a new cluster may bootstrap, as long as a lock
// of this cluster may be held. The Hello carries the whole warning. warnFounders reports whether it
// may have dialed an address.
//
// The members of a fleet take turns, since any of them warns for all. Between its turns a process
// keeps one connection to another member. If no member answers, the process may be the last one
// alive, and takes every turn.
func (gr *Grace) warnFounders(ctx context.Context) (warned bool) {
	w := newWarnings()
	turn, answered := time.Now().Add(rand.N(gr.warnPause())), time.Now()
	for wait := warnAfter; ; wait = warnEvery/2 + rand.N(warnEvery) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return warned
		}
		if gr.membership.Leaving() || gr.HeldFor() == 0 {
			return warned
		}
		connected := w.open.Load() > 0
		if connected {
			answered = time.Now()
		}
		pause, alone := gr.warnPause(), time.Since(answered) > aloneAfter+4*gr.peers.Backoff()
		switch {
		case pause == warnEvery || alone || time.Until(turn) < warnEvery/2:
			gr.dialFounders(ctx, w)
			turn = time.Now().Add(pause/2 + rand.N(pause))
		case !connected && len(w.slots) < 2:
			gr.dialAll(ctx, w, gr.anyClient())
		}
		warned = true
	}
}

// anyClient returns the address of another random live member that is not a voter, or nil.
func (gr *Grace) anyClient() []string {
	members := gr.peers.Gossip.Members()
	for _, i := range rand.Perm(len(members)) {
		if m := members[i]; gossip.IsLive(m) && !m.Voter && m.Instance != gr.cfg.Instance {
			return []string{m.Addr}
		}
	}
	return nil
}

// warnings tracks the dials of one call of warnFounders or WatchSeeds.
type warnings struct {
	slots   chan struct{} // holds one value for each dial that is under way
	warned  sync.Map      // the addresses of members that need no further warning now
	open    atomic.Int32  // the number of addresses in warned
	dialing sync.Map      // address -> start time of its latest dial, while that dial is pending

	introduce bool // gossip with processes that belong to no cluster, so that they join this one
}

func newWarnings() *warnings { return &warnings{slots: make(chan struct{}, maxWarnings)} }

// dialFounders dials the known addresses at once, and new ones as soon as a lookup finds them. It
// waits neither for the lookup nor for the answers.
func (gr *Grace) dialFounders(ctx context.Context, w *warnings) {
	known := gr.peers.SeedAddresses()
	gr.dialAll(ctx, w, gr.peers.FounderAddresses())
	gr.host.Go(func() { // ends with the timeout of the lookup
		_ = gr.peers.LookUpSeeds(gr.ctx) // gossip logs the error
		found := without(gr.peers.SeedAddresses(), known)
		gr.dialAll(ctx, w, found[:min(len(found), peers.MaxFounderAddresses)])
	})
}

// without returns the addrs that are not in known.
func without(addrs, known []string) []string {
	if slices.Equal(addrs, known) {
		return nil
	}
	known = slices.Sorted(slices.Values(known))
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool {
		_, ok := slices.BinarySearch(known, addr)
		return ok
	})
}

// dialAll starts a warning for each of addrs that needs one, while w has free slots.
func (gr *Grace) dialAll(ctx context.Context, w *warnings, addrs []string) {
	for _, addr := range addrs {
		if _, ok := w.warned.Load(addr); ok {
			continue
		}
		if began, ok := w.dialing.Load(addr); ok && time.Since(began.(time.Time)) < gr.peers.Backoff() {
			continue // the answer may only be late
		}
		select {
		case w.slots <- struct{}{}:
			began := time.Now()
			w.dialing.Store(addr, began)
			gr.host.Go(func() { gr.warn(ctx, w, addr, began) }) // ends with its timeouts
		default: // addresses that do not answer must not block the caller
		}
	}
}

// warn dials one address. If a member of this process's own cluster answers, no founder is there
// yet. Then the connection stays open in place of further dials, whose handshakes would take the
// processor time that an election needs. The member closes it when it stops or leaves the cluster.
func (gr *Grace) warn(ctx context.Context, w *warnings, addr string, began time.Time) {
	dialing, cancel := context.WithTimeout(ctx, DialTimeout+gr.peers.Backoff())
	conn, welcome, err := gr.peers.Dial(dialing, addr, wire.KindCall, wire.UUID{})
	cancel()
	w.dialing.CompareAndDelete(addr, began)
	<-w.slots
	if err != nil {
		return
	}
	defer conn.Close()
	if welcome.Cluster != gr.self.ClusterID() {
		if w.introduce && welcome.Cluster.IsZero() {
			_ = gr.peers.Gossip.SyncWith(addr) // the next round tries again
		}
		return
	}
	if _, ok := w.warned.LoadOrStore(addr, true); ok {
		return
	}
	defer w.warned.Delete(addr)
	w.open.Add(1)
	defer w.open.Add(-1)
	// The member's record of the Hello must not expire.
	open, cancel := context.WithTimeout(ctx, gr.HeldFor()/2)
	defer cancel()
	defer context.AfterFunc(open, func() { conn.Close() })()
	// The member sends nothing but a ping after rpc.PingAfter. Only an overloaded process waits
	// longer.
	// A machine that loses power sends no reset.
	_ = conn.SetReadDeadline(time.Now().Add(rpc.BrokenAfter))
	if _, err := conn.Read(make([]byte, 1)); err == nil && gr.peers.Lag.InBurst() {
		_, _ = io.Copy(io.Discard, conn)
	}
}

// warnPause returns the average pause between two turns of this process.
func (gr *Grace) warnPause() time.Duration {
	return max(warnEvery, time.Duration(gr.peers.Gossip.Size())*warnEach)
}
