//go:build long && unix

package process

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Getenv(memberEnv) != "" {
		runMember(os.Stdin, os.Stdout)
		os.Exit(0)
	}
	if os.Getenv(burnEnv) != "" {
		burnUntil(os.Stdin)
		os.Exit(0)
	}
	if os.Getenv(floodEnv) != "" {
		runFlood(os.Stdin, os.Stdout)
		os.Exit(0)
	}
	os.Exit(run(m))
}

// run runs the tests. On Linux, init replaces it with runIsolated.
var run = (*testing.M).Run

// chaos scales the tests from short runs to long runs.
var chaos = os.Getenv("DISTLOCK_CHAOS") != ""

func rounds(short, long int) int {
	if chaos {
		return long
	}
	return short
}

// scaledTime returns the duration in an environment variable, or standard if it is not set.
func scaledTime(t *testing.T, variable string, standard time.Duration) time.Duration {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return standard
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		t.Fatalf("%s=%q is not a positive duration", variable, text)
	}
	return d
}

// parallelIfShort runs a short test in parallel with others, because it mostly waits. A long run
// measures times and needs the machine for itself.
func parallelIfShort(t *testing.T) {
	if !chaos {
		t.Parallel()
	}
}

// sessionTTL is the minimum in a long run. A short run shares processors and disk with the tests of
// other packages, and must not lose sessions because of their load.
var sessionTTL = time.Duration(rounds(4, 2)) * time.Second

var someLoad = load{Workers: 3, Keys: 3, Hold: 2 * time.Millisecond, Rest: 2 * time.Millisecond}

// failoverGoal is the target for the median failover. Only long runs check it.
const failoverGoal = 1200 * time.Millisecond

// TestKilled kills the leader, and sometimes a follower, under load, and restarts it each time.
func TestKilled(t *testing.T) {
	parallelIfShort(t)
	f := startFleet(t, 3, true, sessionTTL)
	f.voters(3)
	f.load(someLoad)
	var failovers []time.Duration
	for round := range rounds(2, 50) {
		f.progress(50)
		leader := f.leader()
		at := leader.kill()
		failovers = append(failovers, time.Duration(f.nextGrant(f.others(leader), round)-at))
		f.restart(leader)

		if round%5 == 1 {
			follower := f.others(f.leader())[round%2]
			follower.kill()
			f.progress(50)
			f.restart(follower)
		}
	}
	f.progress(50)
	f.stopLoad()
	f.verify()
	report(t, "SIGKILL of the leader to the next grant", failovers)
}

// TestPausedLeader pauses the leader under load until its session expires, then resumes it.
func TestPausedLeader(t *testing.T) {
	parallelIfShort(t)
	f := startFleet(t, 3, true, sessionTTL)
	f.voters(3)
	f.load(someLoad)
	var failovers []time.Duration
	for round := range rounds(2, 50) {
		f.progress(50)
		leader := f.leader()
		others := f.others(leader)
		key := fmt.Sprintf("slept-%d", round)
		old := leader.must(command{Do: "lock", Key: key}).Fence
		at := leader.stop()
		failovers = append(failovers, time.Duration(f.nextGrant(others, round)-at))
		// This is granted when the session of the paused process has expired.
		next := others[0].must(command{Do: "lock", Key: key})
		if next.Fence <= old {
			t.Errorf("fence %d after %d", next.Fence, old)
		}
		if after := time.Duration(next.At - at); after < sessionTTL/2 {
			t.Errorf("%s was granted %v after its holder was paused: its Done may be open still", key, after)
		}
		leader.cont()
		f.leader()
		if a := leader.call(command{Do: "unlock", Key: key, Timeout: waitTimeout}); !slices.Contains(a.Is, "ErrNotHeld") {
			t.Errorf("unlock of a lock lost during a pause: %q", a.Error)
		}
		if a := leader.call(command{Do: "held", Key: key}); !slices.Contains(a.Is, "ErrSessionLost") {
			t.Errorf("a lock that was lost during a pause ended with %q", a.Error)
		}
		others[0].must(command{Do: "unlock", Key: key})
	}
	f.progress(50)
	f.stopLoad()
	f.verify()
	report(t, "SIGSTOP of the leader to the next grant", failovers)
}

// TestAllKilled kills all processes at once and restarts them on their directories. An acknowledged
// grant remains until its session is closed, released keys stay free, and new fences are greater.
func TestAllKilled(t *testing.T) {
	parallelIfShort(t)
	const keys = 5
	f := startFleet(t, 3, true, time.Minute) // no session expires while the processes are dead
	for round := range rounds(1, 10) {
		f.load(someLoad)
		var greatest uint64
		fences := make(map[string]uint64)
		for _, m := range f.members {
			for i := range keys {
				key := fmt.Sprintf("held-%d/%s/%d", round, m.name, i)
				fences[key] = m.must(command{Do: "lock", Key: key}).Fence
				greatest = max(greatest, fences[key])

				freed := fmt.Sprintf("freed-%d/%s/%d", round, m.name, i)
				m.must(command{Do: "lock", Key: freed})
				m.must(command{Do: "unlock", Key: freed})
			}
		}
		f.progress(50)
		killAll(f.members)
		f.mu.Lock()
		for id := range f.holds {
			greatest = max(greatest, id.fence)
		}
		f.mu.Unlock()

		late := f.members[round%3]
		early := f.others(late)
		f.start(early...)
		held := fmt.Sprintf("held-%d/", round)
		var found int
		for _, l := range early[0].must(command{Do: "locks"}).Locks {
			switch {
			case strings.HasPrefix(l.Key, "freed-"):
				t.Errorf("%s was released and is held: %+v", l.Key, l.Holders)
			case !strings.HasPrefix(l.Key, held):
			case len(l.Holders) != 1 || l.Holders[0].Member != late.name || uint64(l.Holders[0].Fence) != fences[l.Key]:
				t.Errorf("%s was given to %s with fence %d, now it is %+v", l.Key, late.name, fences[l.Key], l.Holders)
			default:
				found++
			}
		}
		if found != keys {
			t.Errorf("%d of %d locks of the process that is still dead were found", found, keys)
		}
		if a := early[1].call(command{Do: "trylock", Key: held + late.name + "/0", Timeout: waitTimeout}); !slices.Contains(a.Is, "ErrHeld") {
			t.Errorf("a dead process's lock was tried: fence %d, %q", a.Fence, a.Error)
		}
		f.start(late)
		for key := range fences {
			a := early[0].must(command{Do: "lock", Key: key})
			if a.Fence <= greatest {
				t.Errorf("%s has fence %d, but %d was given before the restart", key, a.Fence, greatest)
			}
			early[0].must(command{Do: "unlock", Key: key})
		}
	}
	f.verify()
}

// A voter that missed a grant and a voter that lost its log do not form a quorum, even if the
// second listens on its predecessor's port.
func TestNobodyVotesForItsPredecessor(t *testing.T) {
	parallelIfShort(t)
	const key = "precious"
	f := startFleet(t, 4, false, 10*time.Second)
	f.voters(3)
	leader := f.leader()
	client := f.client()
	rest := slices.DeleteFunc(f.others(leader), func(m *member) bool { return m == client })
	missed, forgot := rest[0], rest[1]
	if client == leader {
		t.Fatalf("%s leads and is no voter", leader.id)
	}

	missed.stop()
	// The grant is in the logs of leader and forgot.
	precious := client.must(command{Do: "lock", Key: key}).Fence
	forgot.kill()
	leader.stop()
	missed.cont()
	back := f.spawn(forgot)
	if a := missed.call(command{Do: "trylock", Key: key, Timeout: 5 * time.Second}); !slices.Contains(a.Is, "DeadlineExceeded") {
		t.Errorf("without a majority %s answers: fence %d, %q", missed.id, a.Fence, a.Error)
	}
	leader.cont()
	if err := back(); err != nil {
		t.Fatal(err)
	}
	f.leader()
	if a := client.call(command{Do: "held", Key: key}); a.Error != "" {
		t.Errorf("the lock ended: %s", a.Error)
	}
	for _, m := range []*member{leader, missed, forgot} {
		if a := m.call(command{Do: "trylock", Key: key, Timeout: waitTimeout}); !slices.Contains(a.Is, "ErrHeld") {
			t.Errorf("%s gets a lock that is held: fence %d, %q", m.id, a.Fence, a.Error)
		}
	}
	client.must(command{Do: "unlock", Key: key})
	if a := missed.must(command{Do: "lock", Key: key}); a.Fence <= precious {
		t.Errorf("fence %d after %d", a.Fence, precious)
	}
	f.verify()
}

// nextGrant lets each member lock a free key, and returns the time of the first grant.
func (f *fleet) nextGrant(members []*member, round int) (first instant) {
	f.t.Helper()
	answers := make([]answer, len(members))
	var asks sync.WaitGroup
	for i, m := range members {
		key := fmt.Sprintf("fresh-%d-%s", round, m.name)
		asks.Go(func() {
			answers[i] = m.call(command{Do: "lock", Key: key, Timeout: waitTimeout})
			m.call(command{Do: "unlock", Key: key, Timeout: waitTimeout})
		})
	}
	asks.Wait()
	first = never
	for i, a := range answers {
		if a.Error != "" {
			f.t.Fatalf("%s locks after the leader's end: %s", members[i].id, a.Error)
		}
		first = min(first, a.At)
	}
	return first
}

// restart starts a killed member and its load again.
func (f *fleet) restart(m *member) {
	f.t.Helper()
	f.start(m)
	f.load(someLoad, m)
}

func report(t *testing.T, what string, took []time.Duration) {
	t.Helper()
	slices.Sort(took)
	median := took[len(took)/2]
	t.Logf("%s: median of %d is %v, least %v, most %v", what, len(took), median, took[0], took[len(took)-1])
	if chaos && median > failoverGoal {
		t.Errorf("the median should be at most %v", failoverGoal)
	}
}
