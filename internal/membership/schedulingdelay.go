package membership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
)

// A CPU limit can throttle the leader for most of every 100 ms period. That slows down every lock,
// but is nowhere near long enough to trigger an election. Each server therefore measures its
// scheduling delay (how long it waits for a CPU), a slow leader collects the voters' measurements,
// and planner.FasterVoter decides whether to transfer leadership.

const (
	// sampleInterval is slightly over a second, so that consecutive samples are spread evenly across
	// the 100 ms cycle of CPU throttling. At whole seconds, they could all land in the part where the
	// process is running.
	sampleInterval   = time.Second + 100*time.Millisecond/samplesPerPeriod
	samplesPerPeriod = 5
	// delaySamples is how many samples are kept. They are averaged in four periods of about five
	// seconds, so a ten-second burst of load leaves at least one period unaffected.
	delaySamples = 4 * samplesPerPeriod
	// compareInterval is how often a slow leader queries the voters. Each query costs a handshake.
	compareInterval = 5 * time.Second
	// firstHandoverBackoff is how long a process that gave up leadership for being slow declines
	// further such handovers. If being the leader is what makes a process slow, every follower looks
	// faster, and leadership would rotate forever. The backoff doubles each time, so futile or failing
	// handovers die out.
	firstHandoverBackoff = 5 * time.Minute
)

var errDelayUnknown = errors.New("this process has not measured its scheduling delay yet")

// delayMeter tracks this process's scheduling delay.
type delayMeter struct {
	mu            sync.Mutex      // guards the fields below
	samples       []time.Duration // the latest samples, oldest first
	backoff       time.Duration   // duration of the latest handover backoff; initially 0
	declinesUntil time.Time
}

func (m *delayMeter) add(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = append(m.samples, delay)
	m.samples = m.samples[max(len(m.samples)-delaySamples, 0):]
}

func (m *delayMeter) forgetSamples() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = nil
}

func (m *delayMeter) beginBackoff() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.backoff = max(2*m.backoff, firstHandoverBackoff)
	m.declinesUntil = time.Now().Add(m.backoff)
}

// read returns the scheduling delay, which is known once there are enough samples.
func (m *delayMeter) read() (delay planner.SchedulingDelay, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) < delaySamples {
		return planner.SchedulingDelay{}, false
	}
	means := make([]time.Duration, delaySamples/samplesPerPeriod)
	for i, sample := range m.samples {
		means[i/samplesPerPeriod] += sample / samplesPerPeriod
	}
	return planner.SchedulingDelay{Best: slices.Min(means), Worst: slices.Max(means), Declines: time.Now().Before(m.declinesUntil)}, true
}

// MeasureSchedulingDelay samples this process's scheduling delay whenever it is running Raft. It
// returns when ctx is done.
func (mg *Manager) MeasureSchedulingDelay(ctx context.Context) {
	for {
		isServer := mg.host.Facts().Replica != nil
		due := base.NextTick(sampleInterval)
		if !isServer {
			mg.delayMeter.forgetSamples()
			due = base.NextTick(base.RefreshInterval) // align with other timers to save wake-ups
		}
		select {
		case <-time.After(time.Until(due)):
		case <-ctx.Done():
			return
		}
		if isServer {
			mg.delayMeter.add(mg.peers.Lag.Delay(due))
		}
	}
}

// HandleSchedulingDelay handles wire.CallSchedulingDelay.
func (mg *Manager) HandleSchedulingDelay() ([]byte, error) {
	delay, known := mg.delayMeter.read()
	if !known {
		return nil, errDelayUnknown
	}
	return encodeSchedulingDelay(delay), nil
}

// gatherDelays periodically sends the voters' scheduling delays to out while this leader is slow,
// until ctx is done. It runs in its own goroutine, because waiting for responses must not delay
// voter changes.
func (mg *Manager) gatherDelays(ctx context.Context, term *leader.Term, out chan<- map[wire.UUID]planner.SchedulingDelay) {
	for {
		select {
		case <-time.After(compareInterval):
		case <-ctx.Done():
			return
		}
		ttl, _ := term.Replica.FSM.SessionTTL()
		own, known := mg.delayMeter.read()
		if !known || !own.SeeksFasterVoter(ttl) {
			continue
		}
		delays := mg.askForDelays(ctx, term)
		delays[mg.host.Facts().Server] = own
		select {
		case out <- delays:
		case <-time.After(compareInterval): // Run is busy with a change; these results are now stale
		case <-ctx.Done():
			return
		}
	}
}

// askForDelays returns the scheduling delay of every other voter that reports one. Releases that
// predate wire.CallSchedulingDelay respond with an error.
func (mg *Manager) askForDelays(ctx context.Context, term *leader.Term) map[wire.UUID]planner.SchedulingDelay {
	var mu sync.Mutex // guards delays
	delays := make(map[wire.UUID]planner.SchedulingDelay)
	mg.peers.ForEach(mg.successorCandidates(term, gossip.IsLive), func(m gossip.Member) {
		reply, err := mg.peers.CallAddr(ctx, m.Addr, m.Server, wire.CallSchedulingDelay, nil)
		if err != nil {
			return
		}
		delay, err := decodeSchedulingDelay(reply)
		if err != nil {
			return
		}
		if m.Exhausted || m.WitnessDown || m.DiskHangs {
			delay.Declines = true // this voter is unfit to lead, and would have to step down again
		}
		mu.Lock()
		defer mu.Unlock()
		delays[m.Server] = delay
	})
	return delays
}

// stepDownIfSlow transfers leadership if delays shows a much faster voter.
func (mg *Manager) stepDownIfSlow(term *leader.Term, delays map[wire.UUID]planner.SchedulingDelay) {
	conf, index, err := term.Replica.Configuration()
	if err != nil || term.HasEnded() {
		return
	}
	v := mg.plannerInputs(term, conf, index)
	ttl, _ := term.Replica.FSM.SessionTTL()
	successor, ok := planner.FasterVoter(v, delays, ttl)
	if !ok {
		return
	}
	if !mg.tryBeginTransfer() {
		return
	}
	mg.delayMeter.beginBackoff()
	mg.cfg.Logger.Warn("this leader lacks processor time; it is transferring leadership; raise its CPU limit, or reduce its load",
		"member", mg.cfg.Name, "took", delays[v.Leader].Best)
	mg.transferLeadership(term, successor)
}

func encodeSchedulingDelay(d planner.SchedulingDelay) []byte {
	w := wire.NewWriter()
	w.Int(int64(d.Best))
	w.Int(int64(d.Worst))
	w.Bool(d.Declines)
	return w.Bytes()
}

func decodeSchedulingDelay(body []byte) (planner.SchedulingDelay, error) {
	r := wire.NewReader(body)
	d := planner.SchedulingDelay{Best: time.Duration(r.Int()), Worst: time.Duration(r.Int()), Declines: r.Bool()}
	return d, r.End()
}
