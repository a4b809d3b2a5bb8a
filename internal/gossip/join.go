package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// memberlist only joins the addresses it's given, and it tries them only once. That isn't enough:
// peers start in any order, discovery results change, and the two sides of a partition forget each
// other. A process therefore keeps searching for peers for as long as it runs. Many addresses may
// have nothing listening, so attempts run concurrently.

// Timing of the search for peers. While this process knows no peers, or fewer than it expects, the
// delay between searches grows exponentially from firstRetry to fastRetry. Once it knows enough
// peers, it still searches every slowRetry, so that the two sides of a healed partition find each
// other again.
//
// Rediscover shortens the delay from slowRetry to firstRediscover. If Rediscover keeps being
// called, the shortened delay doubles after each search, up to slowRetry.
const (
	firstRetry      = 50 * time.Millisecond // initial backoff; processes often start together
	fastRetry       = 2 * time.Second       // maximum backoff; short, so startup isn't delayed
	slowRetry       = 2 * exchangeInterval
	firstRediscover = base.RefreshInterval

	nextAddress = firstRetry // delay between a failed attempt and trying another address

	maxSeeds = 4096 // maximum number of addresses tracked
	// minAttempts is the initial number of concurrent attempts to reach seed addresses. It is also the
	// separate limit for attempts to reach the addresses from Config.Remembered.
	minAttempts = 2
	// maxAttempts caps the concurrent attempts to reach seeds as the search for peers ramps up.
	maxAttempts = 32

	// rampInterval is how often the search adds one concurrent attempt while peers are missing. It
	// ramps up gradually because, when many processes start on a busy machine, all replies are late
	// and more attempts would delay them further.
	rampInterval = base.PollInterval
)

// seedTable tracks the attempts to find peers at the addresses from Config.Seeds and
// Config.Remembered.
type seedTable struct {
	own []netip.AddrPort

	mu        sync.Mutex // guards the fields below
	exchanged bool       // true once we exchanged member lists with any address
	// tried maps each known address to whether an attempt to reach it has finished.
	tried    map[netip.AddrPort]bool
	learned  []string                // the last result of Config.Seeds
	current  []netip.AddrPort        // the parsed seed addresses, excluding our own
	old      []netip.AddrPort        // resolved addresses from Config.Remembered
	inFlight map[netip.AddrPort]bool // addresses being tried; true if from Config.Remembered
}

func (b *seedTable) init(advertise netip.AddrPort, bound net.Addr) {
	b.own = []netip.AddrPort{advertise}
	if bound != nil {
		if ap, err := netip.ParseAddrPort(bound.String()); err == nil {
			b.own = append(b.own, unmap(ap))
		}
	}
	b.tried = map[netip.AddrPort]bool{}
	b.inFlight = map[netip.AddrPort]bool{}
}

// learn stores the latest addresses from Config.Seeds and, after resolution, from
// Config.Remembered.
func (b *seedTable) learn(seeds, old []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(seeds, b.learned) {
		b.current = b.appendAddrs(b.current[:0], seeds)
		b.learned = slices.Clone(seeds)
	}
	b.old = b.appendAddrs(b.old[:0], old)
}

// appendAddrs records addrs as known and appends them to list, skipping this process's own
// addresses. b.mu must be held.
func (b *seedTable) appendAddrs(list []netip.AddrPort, addrs []string) []netip.AddrPort {
	for _, s := range addrs[:min(len(addrs), maxSeeds)] {
		ap, err := netip.ParseAddrPort(s)
		if err != nil {
			continue // cannot happen: Resolve returns valid addresses
		}
		ap = unmap(ap)
		if slices.Contains(b.own, ap) {
			continue
		}
		list = append(list, ap)
		if _, ok := b.tried[ap]; !ok && len(b.tried) < maxSeeds {
			b.tried[ap] = false
		}
	}
	return list
}

// begin picks random addresses to try, marks them as in flight, and returns them. It picks enough
// to have up to n seed addresses in flight, plus up to minAttempts addresses from
// Config.Remembered. Addresses in the skip set are never picked.
func (b *seedTable) begin(n int, skip map[netip.AddrPort]bool) []netip.AddrPort {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append(b.pick(b.current, n, seedAddrs, skip), b.pick(b.old, minAttempts, rememberedAddrs, skip)...)
}

// Values that tell seedTable.pick which kind of address it is choosing.
const (
	rememberedAddrs = true
	seedAddrs       = false
)

// pick chooses random addresses from the given list and marks them as in flight, until n addresses
// of the same origin are in flight. The origin is either seedAddrs (Config.Seeds) or
// rememberedAddrs (Config.Remembered). b.mu must be held.
func (b *seedTable) pick(from []netip.AddrPort, n int, old bool, skip map[netip.AddrPort]bool) []netip.AddrPort {
	for _, o := range b.inFlight {
		if o == old {
			n--
		}
	}
	var picked []netip.AddrPort
	for _, i := range rand.Perm(len(from)) {
		ap := from[i]
		if len(picked) >= n {
			break
		}
		if _, running := b.inFlight[ap]; !running && !skip[ap] {
			b.inFlight[ap] = old
			picked = append(picked, ap)
		}
	}
	return picked
}

// finish records the outcome of an attempt to reach ap.
func (b *seedTable) finish(ap netip.AddrPort, answered bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.inFlight, ap)
	b.exchanged = b.exchanged || answered
	if _, ok := b.tried[ap]; ok {
		b.tried[ap] = true
	}
}

// beginUntried picks an address that hasn't been tried yet, if any, and marks it in flight.
func (b *seedTable) beginUntried() (netip.AddrPort, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ap, tried := range b.tried { // in random order
		if _, running := b.inFlight[ap]; !running && !tried {
			b.inFlight[ap] = false
			return ap, true
		}
	}
	return netip.AddrPort{}, false
}

// Exchanged reports whether this process has completed an exchange of member lists with a peer.
func (g *Gossip) Exchanged() bool {
	b := &g.seeds
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.exchanged
}

// joiner searches for peers until Close. Each connection attempt runs on its own goroutine, so a
// slow one doesn't delay later attempts.
func (g *Gossip) joiner() {
	if g.cfg.Seeds == nil {
		return
	}
	wait := firstRetry // next backoff to use while peers are missing
	// If Rediscover is called, we wait for this long between searches instead of slowRetry.
	soon := firstRediscover
	since := time.Now() // when we began to ramp up the number of concurrent attempts
	for {
		g.lookUpSeeds()
		enough := g.members.hasEnoughPeers()
		n := minAttempts
		if !enough && !g.cfg.isLagging() {
			n = min(n+int(time.Since(since)/rampInterval), maxAttempts)
		}
		living := g.members.livingAt()
		for _, ap := range g.seeds.begin(n, living) {
			g.cfg.Spawner.GoIn(&g.wg, func() { g.attempt(ap) }) // exits on streamTimeout or Shutdown
		}
		if !enough {
			if g.pause(jitter(wait), 0) == pauseClosed {
				return
			}
			wait = min(2*wait, fastRetry)
			soon = firstRediscover
			continue
		}
		switch g.pause(jitter(slowRetry), jitter(soon)) {
		case pauseClosed:
			return
		case pauseShortened:
			soon = min(2*soon, slowRetry)
		default:
			soon = firstRediscover
		}
		wait = firstRetry
		since = time.Now()
	}
}

func jitter(d time.Duration) time.Duration { return d/2 + base.Jitter(d) }

// lookUpSeeds refreshes the seed list and the remembered addresses. Each time the seed lookup times
// out, the next one switches from the short timeout to the long one, or back. The long timeout lets
// a slow lookup succeed. The short one keeps a hung lookup from holding up the search for long.
func (g *Gossip) lookUpSeeds() {
	limit := lookupTimeout
	if g.slowLookups {
		limit = discovery.MaxLookup
	}
	ctx, cancel := context.WithTimeout(g.ctx, limit)
	defer cancel()
	seeds, err := g.cfg.Seeds(ctx)
	timedOut := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
	if err != nil && timedOut {
		g.slowLookups = !g.slowLookups
	}
	stopping := g.ctx.Err() != nil || g.cfg.Spawner.Err() != nil
	if !stopping {
		g.lookupLog.note(err)
	}
	var old []string
	if g.cfg.Remembered != nil {
		// Don't log the error, because these are addresses of earlier peers, which often no longer exist.
		old, _ = g.resolve(ctx, g.cfg.Remembered())
	}
	g.seeds.learn(seeds, old)
}

// attempt exchanges member lists with ap. If that fails and peers are still missing, it moves on to
// an untried address, since most addresses in a long seed list may have nothing listening.
func (g *Gossip) attempt(ap netip.AddrPort) {
	for more := true; more; ap, more = g.seeds.beginUntried() {
		_, err := g.ml.Join([]string{ap.String()})
		g.seeds.finish(ap, err == nil)
		if err == nil {
			base.Wake(g.changed)
			return
		}
		select {
		case <-time.After(nextAddress):
		case <-g.ctx.Done():
			return
		}
		if g.members.hasEnoughPeers() || g.cfg.isLagging() {
			return
		}
	}
}

// SyncWith exchanges member lists with the process at addr, which may have a host name. It blocks
// for a few seconds at most. ctx only bounds the lookup.
func (g *Gossip) SyncWith(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, discovery.MaxLookup)
	defer cancel()
	found, err := g.resolve(ctx, []string{addr})
	if len(found) == 0 {
		return err
	}
	_, err = g.ml.Join(found)
	return err
}

// pauseResult indicates why pause returned.
type pauseResult int

const (
	pauseElapsed   pauseResult = iota
	pauseShortened             // Rediscover was called, and may have shortened the wait
	pauseClosed
)

// pause waits for d between two searches for peers. It returns early on Close, or if this process
// abandons its cluster, because another cluster may then accept the process.
//
// The second duration is positive only when enough peers are known. In that case, a call to
// Rediscover shortens the wait to that duration, and the wait ends immediately if too few peers
// remain.
func (g *Gossip) pause(d, soon time.Duration) pauseResult {
	began := time.Now()
	end := pauseElapsed
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return end
		case <-g.recheck:
			if soon > 0 && !g.members.hasEnoughPeers() {
				return pauseElapsed
			}
		case <-g.abandonedCluster:
			return pauseElapsed
		case <-g.rediscover:
			if soon > 0 && end != pauseShortened {
				end = pauseShortened
				timer.Reset(min(soon, d) - time.Since(began))
			}
		case <-g.ctx.Done():
			return pauseClosed
		}
	}
}

// Advertised returns the IP address and port by which peers know this process.
func (g *Gossip) Advertised() netip.AddrPort { return g.seeds.own[0] }

// advertised returns the address to which peers send packets.
func advertised(cfg Config) (netip.AddrPort, error) {
	addr := cmp.Or(cfg.Advertise, cfg.Self.Addr)
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("gossip: %q is not an IP:port: %w", addr, err)
	}
	if ap.Port() == 0 || ap.Addr().IsUnspecified() {
		return netip.AddrPort{}, fmt.Errorf("gossip: no peer can reach %s: advertise an address with a host and a port", addr)
	}
	return unmap(ap), nil
}

func unmap(ap netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}
