package peers

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/transport/discovery"
)

// MaxFounderAddresses bounds the result of FounderAddresses.
const MaxFounderAddresses = 16

const maxVanished = 8 // addresses that are kept after their names have stopped resolving

// knownSeeds keeps the result of the latest lookup, so that a new leader can dial at once.
type knownSeeds struct {
	self string // the address of this process

	mu     sync.Mutex // guards the fields below
	addrs  []string   // replaced, never changed
	timing lookupTiming
}

// lookupPeakKept is how long a slow lookup counts for LookupTime.
const lookupPeakKept = 30 * time.Second

// lookupTiming measures lookups. Callers may share a lookup, so the wait of one caller can be much
// shorter than the lookup.
type lookupTiming struct {
	gaveUp   time.Time // when the last caller began that timed out; zero after an answer
	peak     time.Duration
	peakAt   time.Time
	listedAt time.Time // the first result that named this process, or else the first with any address
	listed   bool      // a result has named this process
}

// answered records a lookup that began at began and did not time out.
func (t *lookupTiming) answered(began time.Time, foundAny, foundSelf bool) {
	now := time.Now()
	took := now.Sub(began)
	if sinceFirst := now.Sub(t.gaveUp); sinceFirst <= discovery.MaxLookup {
		took = max(took, sinceFirst)
	}
	t.gaveUp = time.Time{}
	if took >= t.peak || now.Sub(t.peakAt) >= lookupPeakKept {
		t.peak, t.peakAt = took, now
	}
	if foundAny && t.listedAt.IsZero() || foundSelf && !t.listed {
		t.listedAt, t.listed = now, foundSelf
	}
}

// recording returns lookUp with the side effect of keeping its result. After an error or an empty
// result some earlier addresses stay: the name of a stopped process often does not resolve.
func (k *knownSeeds) recording(lookUp func(context.Context) ([]string, error)) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		began := time.Now()
		found, err := lookUp(ctx)
		sorted := slices.Sorted(slices.Values(found))
		k.mu.Lock()
		defer k.mu.Unlock()
		if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) {
			k.timing.gaveUp = began
		} else {
			k.timing.answered(began, len(found) > 0, slices.Contains(found, k.self))
		}
		switch {
		case len(found) == 0:
		case err == nil:
			k.addrs = sorted
		default:
			vanished := slices.DeleteFunc(slices.Clone(k.addrs), func(addr string) bool {
				_, ok := slices.BinarySearch(sorted, addr)
				return ok
			})
			k.addrs = append(sorted, vanished[:min(len(vanished), maxVanished)]...)
		}
		return found, err
	}
}

func (k *knownSeeds) addresses() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.addrs
}

// LookUpSeeds refreshes SeedAddresses. Gossip looks the seeds up too, and logs the errors.
func (ps *Peers) LookUpSeeds(ctx context.Context) error {
	if ps.cfg.Seeds == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, discovery.MaxLookup)
	defer cancel()
	_, err := ps.cfg.Seeds(ctx)
	return err
}

// RefreshSeeds looks the configured addresses up. It waits for at most limit or until ctx ends, so
// that a hanging name server leaves the caller time to dial. The lookup then goes on.
func (ps *Peers) RefreshSeeds(ctx context.Context, limit time.Duration) {
	done := make(chan struct{})
	started := ps.local.Go(func() { // ends with its timeout
		defer close(done)
		_ = ps.LookUpSeeds(ps.ctx)
	})
	if !started {
		return
	}
	select {
	case <-done:
	case <-time.After(limit):
	case <-ctx.Done():
	}
}

// LookupTime returns how long the slowest recent lookup took that did not time out.
func (ps *Peers) LookupTime() time.Duration { return ps.seeds.times().peak }

// DiscoveredBy returns the time by which other processes should have looked up this process's
// address. They need the lookup in progress and one more, and their lookups probably take as long
// as those of this process.
func (ps *Peers) DiscoveredBy() time.Time {
	t := ps.seeds.times()
	return t.listedAt.Add(2 * t.peak)
}

func (k *knownSeeds) times() lookupTiming {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.timing
}

// FounderAddresses returns up to MaxFounderAddresses addresses at which a new process may have
// started: first configured addresses, then the last known addresses of other processes.
func (ps *Peers) FounderAddresses() []string {
	configured, seen := ps.addressLists()
	for _, some := range [][]string{configured, seen} {
		rand.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
	}
	seen = slices.DeleteFunc(seen, func(addr string) bool { return slices.Contains(configured, addr) })
	out := slices.Concat(configured, seen)
	return out[:min(len(out), MaxFounderAddresses)]
}

// KnownAddresses returns all addresses at which another process may run, sorted.
func (ps *Peers) KnownAddresses() []string {
	out := slices.Concat(ps.addressLists())
	slices.Sort(out)
	return slices.Compact(out)
}

// ConfiguredAddresses returns the addresses from the last lookup, without this process's own.
func (ps *Peers) ConfiguredAddresses() []string {
	configured, _ := ps.addressLists()
	return configured
}

// addressLists returns the configured addresses, and those where this process has last seen others,
// without its own.
func (ps *Peers) addressLists() (configured, seen []string) {
	configured = ps.seeds.addresses()
	seen = ps.Remembered()
	for _, m := range ps.Gossip.Members() {
		seen = append(seen, m.Addr)
	}
	others := func(addrs []string) []string {
		addrs = slices.Sorted(slices.Values(addrs))
		return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == ps.cfg.Addr || addr == ps.cfg.SelfAddr })
	}
	return others(configured), others(seen)
}
