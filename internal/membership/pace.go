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
// the silence that starts an election. So each server measures its pace, a slow leader asks the
// voters for theirs, and planner.FasterVoter decides.

const (
	// sampleInterval spreads the samples of a period evenly over the 100 ms of a CPU limit. At whole
	// seconds, all of them could fall into the part in which the process runs.
	sampleInterval   = time.Second + 100*time.Millisecond/samplesPerPeriod
	samplesPerPeriod = 5
	// paceSamples covers four periods, so a burst of ten seconds leaves one of them untouched.
	paceSamples = 4 * samplesPerPeriod
	// compareInterval is the time between two questions of a slow leader. Each costs a handshake.
	compareInterval = 5 * time.Second
	// firstRest is how long a process declines further handovers after its first one. If leading is
	// what makes a process slow, every follower looks faster, and the leadership would circle. The
	// rest doubles each time, so such attempts die out, and so do those that fail.
	firstRest = 5 * time.Minute
)

var errNoPace = errors.New("this process has not measured its pace yet")

// paceMeter holds what a process knows about its own pace.
type paceMeter struct {
	mu         sync.Mutex      // guards the fields below
	delays     []time.Duration // the latest samples, oldest first
	rest       time.Duration   // the length of the latest rest
	restsUntil time.Time
}

func (m *paceMeter) add(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delays = append(m.delays, delay)
	m.delays = m.delays[max(len(m.delays)-paceSamples, 0):]
}

func (m *paceMeter) forgetSamples() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delays = nil
}

func (m *paceMeter) beginRest() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rest = max(2*m.rest, firstRest)
	m.restsUntil = time.Now().Add(m.rest)
}

// read returns the pace, which is known once there are enough samples.
func (m *paceMeter) read() (pace planner.Pace, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.delays) < paceSamples {
		return planner.Pace{}, false
	}
	means := make([]time.Duration, paceSamples/samplesPerPeriod)
	for i, delay := range m.delays {
		means[i/samplesPerPeriod] += delay / samplesPerPeriod
	}
	return planner.Pace{Best: slices.Min(means), Worst: slices.Max(means), Declines: time.Now().Before(m.restsUntil)}, true
}

// MeasureSchedulingDelay samples the delay of this process while it runs Raft. It returns when ctx ends.
func (mg *Manager) MeasureSchedulingDelay(ctx context.Context) {
	for {
		isServer := mg.host.Facts().Replica != nil
		due := base.NextTick(sampleInterval)
		if !isServer {
			mg.pace.forgetSamples()
			due = base.NextTick(base.RefreshInterval) // costs a client no wake-up of its own
		}
		select {
		case <-time.After(time.Until(due)):
		case <-ctx.Done():
			return
		}
		if isServer {
			mg.pace.add(mg.peers.Lag.Delay(due))
		}
	}
}

// AnswerSchedulingDelay answers wire.CallSchedulingDelay.
func (mg *Manager) AnswerSchedulingDelay() ([]byte, error) {
	pace, known := mg.pace.read()
	if !known {
		return nil, errNoPace
	}
	return encodePace(pace), nil
}

// gatherPaces sends the paces of the voters to out while this leader is slow, until ctx ends. It
// has a goroutine of its own, because the wait for an answer must not delay a change of the
// voters.
func (mg *Manager) gatherPaces(ctx context.Context, term *leader.Term, out chan<- map[wire.UUID]planner.Pace) {
	for {
		select {
		case <-time.After(compareInterval):
		case <-ctx.Done():
			return
		}
		ttl, _ := term.Replica.FSM.SessionTTL()
		own, known := mg.pace.read()
		if !known || !own.SeeksFasterVoter(ttl) {
			continue
		}
		paces := mg.askForPaces(ctx, term)
		paces[mg.host.Facts().Server] = own
		select {
		case out <- paces:
		case <-time.After(compareInterval): // Run makes a long change, and the answers are too old
		case <-ctx.Done():
			return
		}
	}
}

// askForPaces returns the pace of each other voter that tells it. A release without wire.CallSchedulingDelay
// answers with an error.
func (mg *Manager) askForPaces(ctx context.Context, term *leader.Term) map[wire.UUID]planner.Pace {
	var mu sync.Mutex // guards paces
	paces := make(map[wire.UUID]planner.Pace)
	mg.peers.ForEach(mg.fitVoters(term, gossip.IsLive), func(m gossip.Member) {
		reply, err := mg.peers.CallAddr(ctx, m.Addr, m.Server, wire.CallSchedulingDelay, nil)
		if err != nil {
			return
		}
		pace, err := decodePace(reply)
		if err != nil {
			return
		}
		if m.Exhausted || m.WitnessDown || m.DiskHangs {
			pace.Declines = true // it would have to pass the leadership on
		}
		mu.Lock()
		defer mu.Unlock()
		paces[m.Server] = pace
	})
	return paces
}

// stepDownIfSlow transfers the leadership if paces shows a much faster voter.
func (mg *Manager) stepDownIfSlow(term *leader.Term, paces map[wire.UUID]planner.Pace) {
	conf, index, err := term.Replica.Configuration()
	if err != nil || term.HasEnded() {
		return
	}
	v := mg.situation(term, conf, index)
	ttl, _ := term.Replica.FSM.SessionTTL()
	successor, ok := planner.FasterVoter(v, paces, ttl)
	if !ok {
		return
	}
	if !mg.tryBeginTransfer() {
		return
	}
	mg.pace.beginRest()
	mg.cfg.Logger.Warn("this leader lacks processor time; it hands over the leadership",
		"member", mg.cfg.Name, "took", paces[v.Leader].Best)
	mg.transferLeadership(term, successor)
}

func encodePace(p planner.Pace) []byte {
	w := wire.NewWriter()
	w.Int(int64(p.Best))
	w.Int(int64(p.Worst))
	w.Bool(p.Declines)
	return w.Bytes()
}

func decodePace(body []byte) (planner.Pace, error) {
	r := wire.NewReader(body)
	p := planner.Pace{Best: time.Duration(r.Int()), Worst: time.Duration(r.Int()), Declines: r.Bool()}
	return p, r.End()
}
