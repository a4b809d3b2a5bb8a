package witnessio

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// A takeover need not wait for the lease if a platform, such as Kubernetes, reports that all old
// servers have terminated. For that, the record must have each server's ID on the platform.
//
// This file asks the platform where this process is, and which servers have ended.
// witness/platform.go says what the answers mean.

// maxLocatePause bounds the pause after a failed call of Self, which doubles. So a process soon
// learns its location when the platform works again.
const maxLocatePause = 30 * time.Second

// platform is the state of the calls of Config.Platform.
type platform struct {
	PlatformClient
	locating sync.Once
	tried    chan struct{} // closed when the first call of Self has ended
	asking   atomic.Bool   // a call of collectTerminations is in progress
	askLog   base.Repeats  // belongs to that call
}

func newPlatform(cfg Config) *platform {
	if cfg.Platform == nil || !cfg.MayVote {
		return nil
	}
	return &platform{PlatformClient: PlatformClient{Platform: cfg.Platform, Spawner: cfg.Spawner}, tried: make(chan struct{})}
}

// beginLocating starts locate once. The record must exist, because an ID may refer to it.
func (w *Witness) beginLocating() {
	if w.platform != nil {
		w.platform.locating.Do(func() { w.node.Go(w.locate) }) // ends with the node
	}
}

// locate asks for the PlatformIdentity of this process until it has one, and then passes that on.
func (w *Witness) locate() {
	var log base.Repeats
	hasTried := sync.OnceFunc(func() { close(w.platform.tried) })
	defer hasTried()
	for pause := base.RefreshInterval; ; pause = min(2*pause, maxLocatePause) {
		location, err := w.platform.Self(w.ctx)
		if err == nil {
			w.mu.Lock()
			w.location = location
			w.mu.Unlock()
			w.BeatSoon()
			w.node.Announce() // the zone
			w.node.Notify()
			return
		}
		hasTried()
		w.warnOfPlatform(&log, err)
		if base.Sleep(w.ctx, pause, nil) != nil {
			return
		}
	}
}

// PlatformZone returns gossip.Meta.PlatformZone for a process with this Config.Zone. A Zone that
// says more than the name of the machine is the user's choice, and overrules the platform.
func (w *Witness) PlatformZone(configured gossip.FailureDomain) gossip.FailureDomain {
	w.mu.Lock()
	defer w.mu.Unlock()
	if configured != 0 && configured != gossip.FailureDomainOf(w.location.Machine) {
		return 0
	}
	return gossip.FailureDomainOf(w.location.Zone)
}

// awaitLocation waits briefly for the first call of Self. A process that restarts in place takes
// over at once, and if it then dies without a PlatformIdentity in the record, the next takeover
// must wait for the WitnessTimeout.
func (w *Witness) awaitLocation() {
	if w.platform != nil && !w.LastSeen().Vacant() {
		_ = base.Sleep(w.ctx, base.ProbeTimeout, w.platform.tried)
	}
}

func (w *Witness) warnOfPlatform(log *base.Repeats, err error) {
	if w.ctx.Err() != nil {
		return
	}
	if log.Due(time.Now()) {
		w.cfg.Logger.Warn("a call of the platform has failed; this process will retry; "+
			"fix the error if it persists, because until then a takeover may have to wait for WitnessTimeout", "error", printableText(err))
	}
}

// askPlatform asks whether the ServersToCheck have terminated. It waits only briefly, so that a
// slow platform delays no takeover. Later answers count in the next round.
func (w *Witness) askPlatform() {
	f := w.Facts()
	servers, needsEach := f.ServersToCheck()
	if len(servers) == 0 {
		return
	}
	if !w.platform.asking.CompareAndSwap(false, true) {
		return
	}
	done := make(chan struct{})
	w.node.Go(func() { // ends with the timeouts of its calls
		defer close(done)
		defer w.platform.asking.Store(false)
		w.collectTerminations(f.Seen.Record, servers, needsEach)
	})
	_ = base.Sleep(w.ctx, base.ProbeTimeout, done)
}

// collectTerminations asks about these servers of r. See witness.Facts.ServersToCheck.
func (w *Witness) collectTerminations(r witness.Record, servers []witness.Server, needsEach bool) {
	for _, s := range servers {
		isGone, err := w.platform.Gone(w.ctx, s.Platform)
		if err != nil {
			w.warnOfPlatform(&w.platform.askLog, err)
		}
		switch {
		case isGone:
			w.addTermination(r, s.ID)
		case !needsEach:
			return
		}
	}
}

func (w *Witness) addTermination(r witness.Record, server wire.UUID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.terminations = w.terminations.With(r, server)
}

// PresumedGone returns the servers that have ended according to the record or the platform.
func (w *Witness) PresumedGone() []wire.UUID {
	if !w.IsConfigured() {
		return nil
	}
	return w.Facts().PresumedGone()
}
