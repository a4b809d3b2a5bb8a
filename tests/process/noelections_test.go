//go:build long && unix

package process

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// Three durable members with default settings serve a light load. Meanwhile, one process per
// processor computes at the same priority as the members. No election may happen.
func TestBusyProcessorsCauseNoElection(t *testing.T) {
	duration := scaledTime(t, "DISTLOCK_NO_ELECTIONS", 20*time.Second)
	f := startFleet(t, 3, true, 0)
	f.voters(3)
	f.load(load{Workers: 1, Keys: 5, Hold: 5 * time.Millisecond, Rest: 100 * time.Millisecond})
	f.progress(50)
	leader := f.leader()
	before, nearBefore := f.lines(election), f.lines(nearMiss)
	if len(before) == 0 {
		t.Fatal("no election is seen, but there is a leader")
	}

	began, cores := now(), runtime.NumCPU()
	var burners []*outsider
	for range cores {
		burners = append(burners, startOutsider(t, burnEnv))
	}
	for left := duration; left > 0; left = duration - time.Duration(now()-began) {
		time.Sleep(min(left, 5*time.Second))
		for _, line := range f.lines(election, before...) {
			t.Errorf("after %v: %s", time.Duration(now()-began).Round(time.Second), line)
			before = append(before, line)
		}
	}
	took := time.Duration(now() - began)
	var burnt time.Duration
	for _, b := range burners {
		burnt += b.end(t).UserTime()
	}
	if busy := burnt.Seconds() / took.Seconds(); busy < float64(cores)/4 {
		t.Errorf("the processes that compute had %.2f of %d processors: these were not busy with them", busy, cores)
	}
	if last := f.leader(); last != leader {
		t.Errorf("%s leads, and %s did before", last.id, leader.id)
	}
	f.stopLoad()

	waits, missed := f.waits(began), f.lines(nearMiss, nearBefore...)
	t.Logf("%v with %d processes that computed for %v on %d processors: %d grants, median %v, 99 of 100 within %v, worst %v after they were asked for; "+
		"%d times it came near an election", took.Round(time.Second), cores, burnt.Round(time.Second), cores,
		len(waits), waits[len(waits)/2], waits[len(waits)*99/100], waits[len(waits)-1], len(missed))
	for _, line := range missed[:min(len(missed), 40)] {
		t.Log(line)
	}

	leader.kill() // proves that the test can detect an election
	f.leader(f.others(leader)...)
	if len(f.lines(election, before...)) == 0 {
		t.Error("the leader was killed, and no election is seen")
	}
	f.verify()
}

// election matches the logs of a server that starts a new term or wins it. nearMiss matches events
// that may lead to an election: a pre-vote, a leader without contact to a follower for longer than
// its lease, or a disk that does not respond.
var (
	election = regexp.MustCompile(`msg="?(pre-vote successful|election won|entering leader state)`)
	nearMiss = regexp.MustCompile(`msg="?(entering candidate state|failed to contact|disk does not respond|disk responds)`)
)

// lines returns the matching lines of all logs, except the known lines.
func (f *fleet) lines(what *regexp.Regexp, known ...string) (found []string) {
	f.t.Helper()
	logs, err := filepath.Glob(filepath.Join(f.dir, "*.log"))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, path := range logs {
		text, err := os.ReadFile(path)
		if err != nil {
			f.t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if line = filepath.Base(path) + ": " + strings.TrimSpace(line); what.MatchString(line) && !slices.Contains(known, line) {
				found = append(found, line)
			}
		}
	}
	return found
}

// waits returns the sorted latencies of the grants requested since the given time.
func (f *fleet) waits(since instant) []time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	waits := []time.Duration{}
	for _, h := range f.holds {
		if h.Asked >= since {
			waits = append(waits, time.Duration(h.Granted-h.Asked))
		}
	}
	slices.Sort(waits)
	if len(waits) == 0 {
		f.t.Fatal("no grants")
	}
	return waits
}

func TestElectionsAreFoundInLogs(t *testing.T) {
	for line, want := range map[string]bool{
		`time=2026-01-01T00:00:00Z level=INFO msg="pre-vote successful, starting election" term=2 tally=2 refused=0`:           true,
		`time=2026-01-01T00:00:00Z level=INFO msg="entering candidate state" node="Node at a [Candidate]" term=2`:              false,
		`time=2026-01-01T00:00:00Z level=INFO msg="entering leader state" leader="Node at a [Leader]"`:                         true,
		`time=2026-01-01T00:00:00Z level=INFO msg="entering follower state" follower="Node at a [Follower]" leader-address=""`: false,
		`time=2026-01-01T00:00:00Z level=WARN msg="failed to contact" server-id=a time=260ms`:                                  false,
	} {
		if election.MatchString(line) != want {
			t.Errorf("an election: %v: %s", !want, line)
		}
	}
}

// burnEnv makes the test's binary a process that computes until its standard input ends.
const burnEnv = "DISTLOCK_TEST_BURN"

func burnUntil(in io.Reader) {
	done := make(chan struct{})
	go func() { // ends with the test that started this process
		defer close(done)
		_, _ = io.Copy(io.Discard, in)
	}()
	for n := uint64(1); ; n++ {
		if n%(1<<20) == 0 {
			select {
			case <-done:
				return
			default:
			}
		}
	}
}
