//go:build long || slowbuild

package pairs_test

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file reads the dashboard of every running process, as an operator would, and compares it
// with what has happened:
//
//   - It never calls a running, connected process missing.
//   - It names every dead voter that its process knew, until the cluster has all its voters again.
//   - Its headline says that locks are granted only if they are.
//   - A time that it announces isn't earlier than the real one (times_test.go).

const (
	lookEvery = 3 * time.Second
	// pageAge is how old a page can be: the leader and the serving process each cache it for a second.
	pageAge = 2 * time.Second
)

// page is one response of a dashboard.
type page struct {
	diagnose.Overview
	viewer          *pairProcess
	node            *node.Node
	asked, answered time.Time
}

// text returns the headline and the findings.
func (p page) text() string {
	lines := []string{p.Verdict.Text}
	for _, f := range p.Findings {
		lines = append(lines, f.Text+" "+f.Help)
	}
	return strings.Join(lines, "\n")
}

// callsMissing matches a sentence that says that the processes in it have stopped.
var callsMissing = regexp.MustCompile(`(?i)missing|^start .* again|(failed|left) at`)

var sentenceEnd = regexp.MustCompile(`\.( |$)|\n`)

// missing returns the names and addresses that the page presents as those of stopped processes,
// along with the other words of those sentences.
func (p page) missing() (words []string) {
	for _, sentence := range sentenceEnd.Split(p.text(), -1) {
		if callsMissing.MatchString(sentence) {
			words = append(words, strings.FieldsFunc(sentence, func(r rune) bool { return strings.ContainsRune(` ,;()"`, r) })...)
		}
	}
	for _, m := range p.Members {
		if m.State == diagnose.Failed {
			words = append(words, m.Name)
		}
	}
	return words
}

// pageChecker checks the dashboards of a run. Only the test's goroutine may call its methods.
type pageChecker struct {
	*pairObserver
	times timeChecker

	requests sync.WaitGroup
	answers  chan page
	unread   []page
	askedAt  time.Time

	// awayAt is the latest moment at which a host was paused or cut off, and unlinkedAt that at which
	// one of its links was broken.
	awayAt, unlinkedAt map[*swarm.Host]time.Time
	// knownVoters has the processes that have voted since the cluster last had all its voters.
	knownVoters map[*pairServer]*knownVoter
}

// knownVoter is a process that was seen to vote.
type knownVoter struct {
	since  time.Time
	diedAt time.Time // zero while it runs
	// knownBy has the processes that were connected to the cluster while it voted, for long enough to
	// hear of that.
	knownBy map[*node.Node]bool
}

func newPageChecker(o *pairObserver) *pageChecker {
	return &pageChecker{
		pairObserver: o, times: timeChecker{pairObserver: o}, answers: make(chan page, 100),
		awayAt: map[*swarm.Host]time.Time{}, unlinkedAt: map[*swarm.Host]time.Time{}, knownVoters: map[*pairServer]*knownVoter{},
	}
}

func (ch *pageChecker) check() {
	ch.followConnections()
	ch.followVoters()
	ch.times.check()
	for len(ch.answers) > 0 {
		ch.unread = append(ch.unread, <-ch.answers)
	}
	// A page is read a second late, so that the calls of its time have had their grants.
	for len(ch.unread) > 0 && time.Since(ch.unread[0].answered) >= time.Second {
		ch.read(ch.unread[0])
		ch.unread = ch.unread[1:]
	}
	if time.Since(ch.askedAt) >= lookEvery {
		ch.askAll()
	}
}

// askAll requests the page of each running process, even if it is still in Join.
func (ch *pageChecker) askAll() {
	ch.askedAt = time.Now()
	for _, h := range ch.run.AllHosts() {
		viewer, n := ch.processes[h], h.RunningNode()
		if viewer == nil || n == nil || h.Clock.Stopped() {
			continue
		}
		p := page{viewer: viewer, node: n, asked: time.Now()}
		ch.requests.Go(func() {
			p.Overview = n.Dashboard.Overview(context.Background())
			p.answered = time.Now()
			ch.answers <- p
		})
	}
}

func (ch *pageChecker) read(p page) {
	h := p.viewer.host
	if ch.processes[h] != p.viewer || h.RunningNode() != p.node {
		return // the process has stopped meanwhile
	}
	ch.checkRunning(p)
	ch.checkDead(p)
	ch.checkHeadline(p)
	ch.times.note(p)
}

func (ch *pageChecker) followConnections() {
	for _, h := range ch.run.AllHosts() {
		if !h.Answers() {
			ch.awayAt[h] = time.Now()
		}
		if slices.ContainsFunc(ch.run.brokenLinks, func(link [2]string) bool { return slices.Contains(link[:], h.Machine) }) {
			ch.unlinkedAt[h] = time.Now()
		}
	}
}

// connectedSince returns since when p has been running and has reached all others that do.
func (ch *pageChecker) connectedSince(p *pairProcess) time.Time {
	return swarm.Latest(p.startedAt, ch.awayAt[p.host], ch.unlinkedAt[p.host])
}

// checkRunning checks that the page calls no running, connected process missing. One that has just
// returned gets the time that the manual gives it.
func (ch *pageChecker) checkRunning(p page) {
	missing := p.missing()
	sourceReturned := swarm.Latest(p.viewer.troubledAt(), ch.awayAt[p.viewer.host])
	for h, at := range ch.awayAt {
		if h.Name == p.Leader.Name { // the page has the leader's facts
			sourceReturned = swarm.Latest(sourceReturned, at)
		}
	}
	for _, h := range ch.run.AllHosts() {
		other := ch.processes[h]
		if other == nil {
			continue
		}
		returned := swarm.Latest(other.troubledAt(), ch.awayAt[h], sourceReturned)
		if !ch.hasJoined(h) { // it may need the witness to find the others
			returned = swarm.Latest(returned, ch.witnessAway)
		}
		if !p.Proven { // a process behind a broken link is only connected through a relay to a leader
			returned = swarm.Latest(returned, ch.unlinkedAt[h])
		}
		isSettled := other == p.viewer || p.asked.Sub(returned) >= world.AfterReturn
		if isSettled && (slices.Contains(missing, h.Name) || slices.Contains(missing, h.Config.Bind)) {
			p.isWrong("calls %s missing, which is running and connected", h.Name)
		}
	}
}

func (ch *pageChecker) followVoters() {
	running := 0
	for _, s := range ch.voters {
		if ch.leader == nil || !s.answers() {
			continue
		}
		running++
		v := ch.knownVoters[s]
		if v == nil || !v.diedAt.IsZero() {
			v = &knownVoter{since: time.Now(), knownBy: map[*node.Node]bool{}}
			ch.knownVoters[s] = v
		}
		for h, p := range ch.processes {
			if time.Since(swarm.Latest(v.since, ch.connectedSince(p))) >= world.AMoment && ch.hasJoined(h) {
				v.knownBy[h.RunningNode()] = true
			}
		}
	}
	if running >= ch.run.Plan.Voters {
		maps.DeleteFunc(ch.knownVoters, func(s *pairServer, _ *knownVoter) bool { return !slices.Contains(ch.voters, s) })
	}
	for s, v := range ch.knownVoters {
		if v.diedAt.IsZero() && s.wasKilled() {
			v.diedAt = time.Now()
		}
	}
}

// checkDead checks that the page names the dead voters that its process knew, once gossip has had
// the time to notice their death.
func (ch *pageChecker) checkDead(p page) {
	named := p.missing()
	for _, m := range p.Members {
		if m.State != diagnose.Alive {
			named = append(named, m.Name)
		}
	}
	for s, v := range ch.knownVoters {
		isNoticed := !v.diedAt.IsZero() && p.asked.Sub(v.diedAt) >= base.GossipDelay+pageAge
		if isNoticed && v.knownBy[p.node] && !ch.runsAgain(s.host.Name) && !slices.Contains(named, s.host.Name) {
			p.isWrong("doesn't name the voter %s, which died %s ago", s.host.Name, p.asked.Sub(v.diedAt))
		}
	}
}

func (ch *pageChecker) runsAgain(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(ch.processes)), func(h *swarm.Host) bool { return h.Name == name })
}

// checkHeadline checks that the page doesn't say that locks are granted while its findings deny
// that, or while its process has been calling in vain.
func (ch *pageChecker) checkHeadline(p page) {
	if !strings.HasPrefix(p.Verdict.Text, "Locks are granted") {
		return
	}
	h, before := p.viewer.host, p.asked.Add(-pageAge)
	switch {
	case deniesGrants.MatchString(p.text()):
		p.isWrong("contradicts its headline")
	case h.Clock.Stopped(): // it can't see its grant yet
	case ch.hasJoined(h) && ch.run.meter.waitsSince(h).Before(before):
		p.isWrong("says that locks are granted, but its call has waited for %s", time.Since(ch.run.meter.waitsSince(h)))
	}
}

var deniesGrants = regexp.MustCompile(`no locks are granted (until|yet)|(?m)^No locks can be granted`)

func (p page) isWrong(format string, args ...any) {
	w := p.viewer.host.World
	w.T.Helper()
	args = append([]any{p.viewer.host.Index, time.Since(p.asked)}, args...)
	w.Errorf("the dashboard of m%d, %s ago, "+format+":\n%s\nmembers: %v", append(args, p.text(), p.Members)...)
}
