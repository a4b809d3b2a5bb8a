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

// A CPU limit can stop the leader for most of each 100 ms. That slows every lock, but is far from
// the silence that starts an election. So each server measures its scheduling delay (how long it
// waits for a processor), a slow leader asks the voters for theirs, and planner.FasterVoter
// decides.

const (
	// sampleInterval spreads the samples of a period evenly over the 100 ms of a CPU limit. At whole
	// seconds, all of them could fall into the part in which the process runs.
	sampleInterval   = time.Second + 100*time.Millisecond/samplesPerPeriod
	samplesPerPeriod = 5
	// delaySamples covers four periods, so a burst of ten seconds leaves one of them untouched.
	delaySamples = 4 * samplesPerPeriod
	// compareInterval is the time between two questions of a slow leader. Each costs a handshake.
	compareInterval = 5 * time.Second
	// firstHandoverBackoff is how long a process declines further handovers after its first one. If
	// leading is what makes a process slow, every follower looks faster, and the leadership would
	// circle. The backoff doubles each time, so such attempts die out, and so do those that fail.
	firstHandoverBackoff = 5 * time.Minute
)

var errDelayUnknown = errors.New("this process has not measured its pace yet")

// delayMeter holds what a process knows about its own scheduling delay.
type delayMeter struct {
	mu            sync.Mutex      // guards the fields below
	samples       []time.Duration // the latest samples, oldest first
	backoff       time.Duration   // how long the latest handover bars the next one; 0 before the first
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

// MeasureSchedulingDelay samples the delay of this process while it runs Raft. It returns when ctx
// ends.
func (mg *Manager) MeasureSchedulingDelay(ctx context.Context) {
	for {
		isServer := mg.host.Facts().Replica != nil
		due := base.NextTick(sampleInterval)
		if !isServer {
			mg.delayMeter.forgetSamples()
			due = base.NextTick(base.RefreshInterval) // costs a client no wake-up of its own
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

// AnswerSchedulingDelay answers wire.CallSchedulingDelay.
func (mg *Manager) AnswerSchedulingDelay() ([]byte, error) {
	delay, known := mg.delayMeter.read()
	if !known {
		return nil, errDelayUnknown
	}
	return encodeSchedulingDelay(delay), nil
}

// gatherDelays sends the scheduling delays of the voters to out while this leader is slow, until
// ctx ends. It has a goroutine of its own, because the wait for an answer must not delay a change
// of the voters.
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
		case <-time.After(compareInterval): // Run makes a long change, and the answers are too old
		case <-ctx.Done():
			return
		}
	}
}

// askForDelays returns the scheduling delay of each other voter that tells it. A library version
// without wire.CallSchedulingDelay answers with an error.
func (mg *Manager) askForDelays(ctx context.Context, term *leader.Term) map[wire.UUID]planner.SchedulingDelay {
	var mu sync.Mutex // guards delays
	delays := make(map[wire.UUID]planner.SchedulingDelay)
	mg.peers.ForEach(mg.fitVoters(term, gossip.IsLive), func(m gossip.Member) {
		reply, err := mg.peers.CallAddr(ctx, m.Addr, m.Server, wire.CallSchedulingDelay, nil)
		if err != nil {
			return
		}
		delay, err := decodeSchedulingDelay(reply)
		if err != nil {
			return
		}
		if m.Exhausted || m.WitnessDown || m.DiskHangs {
			delay.Declines = true // it would have to pass the leadership on
		}
		mu.Lock()
		defer mu.Unlock()
		delays[m.Server] = delay
	})
	return delays
}

// stepDownIfSlow transfers the leadership if delays shows a much faster voter.
func (mg *Manager) stepDownIfSlow(term *leader.Term, delays map[wire.UUID]planner.SchedulingDelay) {
	conf, index, err := term.Replica.Configuration()
	if err != nil || term.HasEnded() {
		return
	}
	v := mg.situation(term, conf, index)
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
