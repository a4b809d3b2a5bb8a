package dashboard_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// These tests check that the dashboard forgets a failure once it has been repaired.

// survivorOfReplacements runs two replicas with a witness. The second one crashes the given number
// of times, and is replaced under a new name. It returns the first, long after the last crash.
func survivorOfReplacements(t *testing.T, expect, crashes int) *distlock.Cluster {
	network, witness := simnet.New(1), distlocktest.NewWitness()
	ip := func(i int) string { return fmt.Sprint("10.0.0.", i+1) }
	start := func(i int) *distlock.Cluster {
		m, _ := startAt(t, network, ip(i), distlock.Config{Name: fmt.Sprint("pod-", i), Expect: expect, Witness: witness})
		if err := m.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		return m
	}
	survivor, other := start(0), start(1)
	for i := 1; i <= crashes; i++ {
		network.CloseHost(ip(i))
		other.Close()
		other = start(i + 1)
	}
	time.Sleep(15 * time.Minute)
	return survivor
}

func TestAReplacedReplicaOfASmallServiceLeavesTheMemberList(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		survivor := survivorOfReplacements(t, 1, 1)
		for _, m := range overviewOf(t, survivor).Members {
			if m.State != diagnose.Alive {
				t.Errorf("both replicas run, but the members include %s as a %s %s", m.Name, m.State, m.Role)
			}
		}
	})
}

func TestNoMoreVotersAreMissingThanTheClusterLacks(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		survivor := survivorOfReplacements(t, 0, 3)
		wantAnswer(t, survivor, "", `2 of 3 voters\.`, "!are missing", "!Start pod-1")
	})
}

// The second of two replicas is replaced three times.
func TestAVoterThatHasHandedOverIsNotMissing(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network, witness := simnet.New(1), distlocktest.NewWitness()
		start := func(i int) *distlock.Cluster {
			m, _ := startAt(t, network, fmt.Sprint("10.0.0.", i+1), distlock.Config{Name: fmt.Sprint("pod-", i), Witness: witness})
			time.Sleep(time.Minute)
			return m
		}
		first := start(0)
		for i := 1; i <= 3; i++ {
			if err := start(i).Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		start(4)
		wantAnswer(t, first, "", `2 of 3 voters\. pod-3 is missing\.`, "set Expect to 1")
	})
}

// Both processes were started without their service's settings, and have met through the witness.
func TestAProcessStillRunsAloneOnceItsPredecessorHasLeft(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network, witness := simnet.New(1), distlocktest.NewWitness()
		start := func(name, ip string) *distlock.Cluster {
			m, _ := startAt(t, network, ip, distlock.Config{Name: name, Witness: witness})
			if err := m.WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(30 * time.Second)
			return m
		}
		const isAlone = `(?m)^distlock_cluster_alone\{.*\} 1$`
		blue := start("blue", "127.0.0.1")
		wantAnswer(t, blue, "metrics", isAlone)
		green := start("green", "127.0.0.2")
		if err := blue.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		wantAnswer(t, green, "", "^■ Locks are granted, but this process .*running alone")
		wantAnswer(t, green, "metrics", isAlone)
	})
}

// The observer is a voter when it sees the first failure, and a client when it sees the second.
func TestAnEarlierFailureDoesNotDateALaterOne(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const size = 7
		c := distlocktest.New(t, size)
		time.Sleep(time.Minute)
		votersOf := func(observer int) (voters []int) {
			for _, m := range overviewOf(t, c.Member(observer)).Members {
				var i int
				if _, err := fmt.Sscanf(m.Name, "m%d", &i); err == nil && m.Role == diagnose.Voter && m.State == diagnose.Alive {
					voters = append(voters, i)
				}
			}
			return voters
		}
		voters := votersOf(0)
		victim, observer := voters[1], voters[2]
		c.Kill(victim)
		time.Sleep(time.Minute)
		c.Cut(observer)
		time.Sleep(time.Minute)
		c.Heal()
		time.Sleep(30 * time.Second)
		c.Start(victim)
		time.Sleep(time.Minute)

		died := time.Now()
		for i := range size {
			if i != observer {
				c.Kill(i)
			}
		}
		time.Sleep(20 * time.Second)
		text := overviewOf(t, c.Member(observer)).Findings[0].Text
		times := regexp.MustCompile(`since (\d\d:\d\d:\d\d)`).FindAllStringSubmatch(text, -1)
		earliest := died.Add(-5 * time.Second).Format(time.TimeOnly)
		if len(times) == 0 || slices.ContainsFunc(times, func(since []string) bool { return since[1] < earliest }) {
			t.Errorf("all the others died at %s, but the page says: %s", died.Format(time.TimeOnly), text)
		}
	})
}
