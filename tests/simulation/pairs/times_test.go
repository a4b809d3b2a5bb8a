//go:build long || slowbuild

package pairs_test

import (
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/swarm"
)

// An operator who is told when a wait will end does nothing until then, and takes any further delay
// for a new failure. So this file checks that no announced time is earlier than the real one. A
// page can't foresee the next fault, so that cancels all announcements.

// forecast is a time that a page has announced.
type forecast struct {
	page  page
	words string
	at    time.Time
	// isLate reports whether the announced event has not happened in time.
	isLate func(*timeChecker, forecast) bool
}

const clockTime = `(\d\d:\d\d:\d\d)`

// announcements has the phrases that announce a time of day.
var announcements = []struct {
	phrase *regexp.Regexp
	isLate func(*timeChecker, forecast) bool
}{
	{regexp.MustCompile(`(?:no locks are granted until|grant locks by about|the wait ends at) ` + clockTime), (*timeChecker).grantsNothing},
	{regexp.MustCompile(`takeover is due in [^,]*, at ` + clockTime), (*timeChecker).lacksTakeover},
	{regexp.MustCompile(`Locks held by \S+ expired? by ` + clockTime), (*timeChecker).lockHasLasted},
}

var replacement = regexp.MustCompile(`(\S+) \(\S+\) (?:failed|left|stopped answering the leader \S+) at \S+ \S+ replaces it in (\d+) s`)

// timeChecker checks the forecasts of a run. Only the test's goroutine uses it.
type timeChecker struct {
	*pairObserver
	open      []forecast
	running   map[*swarm.Host]*pairProcess // at the last check
	lastFault time.Time

	cluster      wire.UUID // in the witness's record
	lastTakeover time.Time
}

// note records the forecasts on p.
func (ch *timeChecker) note(p page) {
	text := p.text()
	add := func(words string, at time.Time, isLate func(*timeChecker, forecast) bool) {
		ch.open = append(ch.open, forecast{p, words, at, isLate})
	}
	for _, a := range announcements {
		for _, found := range a.phrase.FindAllStringSubmatch(text, -1) {
			add(found[0], p.endOfSecond(found[1]), a.isLate)
		}
	}
	for _, found := range replacement.FindAllStringSubmatch(text, -1) {
		left, _ := time.ParseDuration(found[2] + "s") // the pattern only matches digits
		add(found[0], p.At.Add(left+time.Second), func(ch *timeChecker, _ forecast) bool { return ch.keepsSilentVoter(found[1]) })
	}
}

// endOfSecond returns when a clock stops showing text. No run lasts until midnight.
func (p page) endOfSecond(text string) time.Time {
	at, err := time.Parse(time.DateTime, p.At.UTC().Format(time.DateOnly)+" "+text)
	if err != nil {
		p.isWrong("has a bad time: %v", err)
	}
	return at.Add(time.Second)
}

func (ch *timeChecker) check() {
	ch.followFaults()
	if ch.stored.Cluster != ch.cluster {
		ch.cluster, ch.lastTakeover = ch.stored.Cluster, time.Now()
	}
	ch.open = slices.DeleteFunc(ch.open, func(f forecast) bool {
		isCancelled := !ch.lastFault.Before(f.page.asked.Add(-pageAge)) || f.page.viewer.cutOffAt.After(f.page.asked.Add(-pageAge))
		if isCancelled {
			return true
		}
		if time.Now().Before(f.at) {
			return false
		}
		if f.isLate(ch, f) {
			f.page.isWrong("announced %q, which was %s ago, too early", f.words, time.Since(f.at))
			return true
		}
		return ch.run.meter.lastGrantAt().After(f.at)
	})
}

// followFaults notes when a process last stopped, was paused or lacked the witness, and when the
// last event began.
func (ch *timeChecker) followFaults() {
	for h, p := range ch.running {
		if ch.processes[h] != p || h.Clock.Stopped() {
			ch.lastFault = time.Now()
		}
	}
	ch.running = maps.Clone(ch.processes)
	ch.lastFault = swarm.Latest(ch.lastFault, ch.witnessAway, ch.run.lastEvent)
}

func (ch *timeChecker) hasGrantedSince(p page) bool { return ch.run.meter.lastGrantAt().After(p.asked) }

func (ch *timeChecker) grantsNothing(f forecast) bool { return !ch.hasGrantedSince(f.page) }

func (ch *timeChecker) lacksTakeover(f forecast) bool {
	return ch.lastTakeover.Before(f.page.asked.Add(-pageAge)) && !ch.hasGrantedSince(f.page)
}

// lockHasLasted reports whether the page's process has lost its lock after the announced time,
// although the outage has continued.
func (ch *timeChecker) lockHasLasted(f forecast) bool {
	return !ch.hasGrantedSince(f.page) && !ch.run.meter.lostAt(f.page.viewer.host).Before(f.at)
}

func (ch *timeChecker) keepsSilentVoter(name string) bool {
	return slices.ContainsFunc(ch.voters, func(s *pairServer) bool { return s.host.Name == name && !s.answers() })
}
