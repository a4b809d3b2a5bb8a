//go:build long && unix

package process

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock"
)

// plan describes a worker's next lock.
type plan struct {
	lockOptions
	key       string
	hold      time.Duration // how long the worker relies on the grant
	downgrade bool          // downgrade the grant halfway
	hand      bool          // send the handle to the test halfway
	expire    bool          // let the grant expire
}

const (
	shortTime = 60 * time.Millisecond // duration of a grant that is meant to expire
	shortCool = 30 * time.Millisecond // cooldown of such a grant
	longTime  = 2 * time.Second       // duration of other detached grants
	// longCooldown is for grants that are lost only with their process. It is longer than a restarted
	// process needs to end the old session.
	longCooldown = 2 * time.Second
	unitsOf      = 3
)

// pick chooses the next plan.
func (l load) pick(rnd *rand.Rand) plan {
	n := rnd.IntN(l.Keys)
	w := plan{key: fmt.Sprintf("key-%d", n), hold: l.Hold}
	if !l.Kinds {
		return w
	}
	switch rnd.IntN(12) {
	case 0:
	case 1:
		w.Cooldown = longCooldown
	case 2, 3, 4:
		w.Shared = true
	case 5, 6:
		w.Also, w.Shared = fmt.Sprintf("key-%d", (n+1)%l.Keys), rnd.IntN(3) == 0
	case 7:
		w.TTL, w.Cooldown = time.Minute, longCooldown
	case 8:
		w.Detached = longTime
	case 9, 10:
		w.key = fmt.Sprintf("units-%d", n)
		w.Limit, w.Weight = unitsOf, 1+rnd.IntN(unitsOf)
	case 11: // rare, because the key is blocked meanwhile
		switch w.expire = true; rnd.IntN(6) {
		case 0:
			w.TTL, w.Cooldown = shortTime, shortCool
		case 1:
			w.Detached, w.Cooldown = shortTime, shortCool
		default:
			w.expire = false
		}
	}
	w.downgrade = w.mode() == exclusive && rnd.IntN(4) == 0
	w.hand = !w.expire && rnd.IntN(8) == 0
	return w
}

// trackedGrant is a grant and its record.
type trackedGrant struct {
	p     *process
	lock  *distlock.Lock
	holds []hold // one per key; otherwise identical
}

// each changes the record, and tell reports it. The process can be killed at any time, so it
// reports at the grant, before each action that may end the grant, and at the end.
func (g *trackedGrant) each(change func(*hold)) {
	for i := range g.holds {
		change(&g.holds[i])
	}
}

func (g *trackedGrant) tell() {
	if len(g.holds) > 0 {
		g.p.say(answer{Holds: g.holds})
	}
}

// take locks as planned, relies on the grant for a while, unlocks and reports.
func (p *process) take(ctx context.Context, w plan) {
	g, err := p.lockAs(ctx, w)
	if err != nil {
		if ctx.Err() == nil {
			p.fault("Lock(%s, %+v): %v", w.key, w.lockOptions, err)
		}
		return
	}
	middle := now() + instant(w.hold/2)
	until := now() + instant(w.hold)
	if w.downgrade || w.hand {
		g.rely(middle)
	}
	if w.downgrade {
		g.downgrade()
	}
	if w.hand {
		g.hand()
	}
	if w.expire {
		until = never
	}
	g.rely(until)
	if w.expire {
		g.tell()
		return
	}
	g.unlock()
}

// lockAs locks as planned and reports the grant.
func (p *process) lockAs(ctx context.Context, w plan) (*trackedGrant, error) {
	h := hold{
		Process: p.config.Process, Key: w.key, Asked: now(), Ended: never, Mode: w.mode(), Limit: w.Limit, Weight: w.Weight,
		Detached: w.Detached, Cooldown: w.Cooldown,
	}
	g := &trackedGrant{p: p, holds: []hold{h}}
	var err error
	if w.Also != "" {
		h.Key = w.Also
		g.holds = append(g.holds, h)
		g.lock, err = p.cluster.LockAll(ctx, []string{w.key, w.Also}, w.options()...)
	} else {
		g.lock, err = p.cluster.Lock(ctx, w.key, w.options()...)
	}
	if err != nil {
		return nil, err
	}
	g.granted()
	return g, nil
}

// granted reports the grant. A grant that has already ended is left out of the history.
func (g *trackedGrant) granted() {
	at := now()
	if g.lock.Err() != nil {
		g.holds = nil
		return
	}
	g.each(func(h *hold) {
		h.Granted, h.Kept = at, at
		if h.Part == 0 {
			h.Fence = uint64(g.lock.Fence())
		} else {
			h.NewFence = uint64(g.lock.Fence())
		}
	})
	g.tell()
}

// tellEvery is how often a long hold is reported.
const tellEvery = instant(20 * time.Millisecond)

// rely keeps the grant until the given time, or until it is lost.
func (g *trackedGrant) rely(until instant) {
	for told := now(); ; {
		at := now() // read first: if the lock is valid below, it was held at this time
		if err := g.lock.Err(); err != nil {
			if errors.Is(err, distlock.ErrClosed) {
				g.each(func(h *hold) { h.LetGo = true }) // by Leave
			}
			return
		}
		g.each(func(h *hold) { h.Kept = at })
		if at >= until {
			return
		}
		if at-told > tellEvery {
			told = at
			g.tell()
		}
		nap(g.lock.Done(), min(time.Duration(until-at), time.Millisecond))
	}
}

// outcomeTime is the timeout of Downgrade and Unlock.
const outcomeTime = 20 * time.Second

func (g *trackedGrant) downgrade() {
	bounded, cancel := context.WithTimeout(g.p.lifetime, outcomeTime)
	defer cancel()
	at := now()
	g.each(func(h *hold) { h.Downgrading = at })
	g.tell()
	if err := g.lock.Downgrade(bounded); err == nil {
		at := now()
		g.each(func(h *hold) { h.Downgraded = at })
	} else if !errors.Is(err, distlock.ErrNotHeld) && g.p.lifetime.Err() == nil {
		g.p.fault("Downgrade(%s): %v", g.lock.Key(), err)
	}
}

// handTime is how long a holder waits for another process to use its handle.
const handTime = time.Second

// hand sends the handle to the test and relies on the grant until another process uses it.
func (g *trackedGrant) hand() {
	g.each(func(h *hold) { h.Hand = true })
	if len(g.holds) == 0 {
		return
	}
	g.p.say(answer{Holds: g.holds, Handle: string(g.lock.Handle())})
	g.rely(now() + instant(handTime))
}

func (g *trackedGrant) unlock() {
	bounded, cancel := context.WithTimeout(g.p.lifetime, outcomeTime)
	defer cancel()
	lost := g.lock.Err() != nil
	// Unlock ends a detached grant also after Done has closed.
	g.each(func(h *hold) { h.LetGo = h.LetGo || !lost || h.Detached > 0 })
	g.tell()
	err := g.lock.Unlock(bounded)
	switch {
	case err == nil && lost:
		g.p.fault("Unlock(%s) of a lost lock: no error", g.lock.Key())
	case err == nil:
		at := now()
		g.each(func(h *hold) { h.Ended = at })
	case !errors.Is(err, distlock.ErrNotHeld) && g.p.lifetime.Err() == nil:
		g.p.fault("Unlock(%s): %v", g.lock.Key(), err)
	}
	g.tell()
}

// takeFor executes the commands "take" and "keep". It returns after the unlock for "take", and
// after the grant for "keep".
func (p *process) takeFor(ctx context.Context, c command) error {
	w := plan{key: c.Key}
	if c.Options != nil {
		w.lockOptions = *c.Options
	}
	g, err := p.lockAs(ctx, w)
	switch {
	case err != nil:
		return err
	case c.Do == "take":
		g.unlock()
	default:
		p.tasks.Go(func() { // ends with the lock, at the latest with the Cluster or the process
			g.rely(never)
			g.tell()
		})
	}
	return nil
}

// adopt takes a grant over by its handle, relies on it for a moment and unlocks it.
func (p *process) adopt(ctx context.Context, c command) (fence uint64, err error) {
	g := p.part(c)
	if g.lock, err = p.cluster.Adopt(ctx, distlock.Handle(c.Handle)); err != nil {
		return 0, err
	}
	g.granted()
	g.rely(now() + instant(2*time.Millisecond))
	g.unlock()
	return uint64(g.lock.Fence()), nil
}

// release ends a grant by its handle.
func (p *process) release(ctx context.Context, c command) error {
	g := p.part(c)
	if err := p.cluster.Release(ctx, distlock.Handle(c.Handle)); err != nil {
		return err
	}
	at := now()
	g.each(func(h *hold) { h.Granted, h.Released = at, true })
	g.tell()
	return nil
}

// part returns the record for the next part of the grant in c.Holds.
func (p *process) part(c command) *trackedGrant {
	g := &trackedGrant{p: p}
	asked := now()
	for _, b := range c.Holds {
		g.holds = append(g.holds, hold{
			Process: p.config.Process, Key: b.Key, Fence: b.Fence, Asked: asked, Ended: never, Part: b.Part + 1,
			Mode: b.finalMode(), Limit: b.Limit, Weight: b.Weight, Cooldown: b.Cooldown,
		})
	}
	return g
}
