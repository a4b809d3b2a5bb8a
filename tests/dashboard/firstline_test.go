package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/verdict"
)

// These tests check the headline and the first finding of a busy service after a failure. The pairs
// of events in tests/simulation check that nothing on the page is false.

// busyService returns three voters with a witness. Each requests a lock every second, and offers to
// run a singleton and a cron job that is always in the middle of a run.
func busyService(t *testing.T) (*distlocktest.Cluster, *distlocktest.Witness) {
	w := distlocktest.NewWitness()
	c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.WitnessTimeout = w, 20*time.Second })
	ctx := t.Context()
	for i := range 3 {
		m := c.Member(i)
		go m.RunSingleton(ctx, "mailer", untilCancelled)
		go m.RunCron(ctx, "report", distlock.Every(20*time.Second), func(ctx context.Context, _ time.Time) error {
			return work(19*time.Second)(ctx, 0)
		})
		go func() {
			for !errors.Is(m.Err(), distlock.ErrClosed) && work(time.Second)(ctx, 0) == nil {
				go m.Do(ctx, "sku", work(time.Millisecond), distlock.Wait(5*time.Second))
			}
		}()
	}
	time.Sleep(time.Minute)
	return c, w
}

func TestTheSurvivorOfTwoDeathsNamesBoth(t *testing.T) {
	for _, apart := range []time.Duration{5 * time.Second, 25 * time.Second} {
		for next := 1; next <= 2; next++ {
			t.Run(fmt.Sprint(apart, " apart, voter ", next), func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					c, _ := busyService(t)
					first := c.Leader()
					second, survivor := (first+next)%3, c.Member((first+3-next)%3)
					c.Kill(first)
					time.Sleep(apart)
					c.Kill(second)
					time.Sleep(10 * time.Second)
					wantAnswer(t, survivor, "", fmt.Sprintf(`Missing .*m%d\b`, first), fmt.Sprintf(`Missing .*m%d\b`, second))
					time.Sleep(30 * time.Second)
					dead := fmt.Sprintf("m%d and m%d", min(first, second), max(first, second))
					for range 4 {
						wantAnswer(t, survivor, "", `^▲ Locks are granted, but a single failure would lose them all\.\n`,
							`1 of 3 voters\. `+dead+` are missing\.`, "Start "+dead+" again", "!Expect")
						if shown := verdict.Of(survivor); shown.Causes[0] != "voters" {
							t.Errorf("the dashboard shows %v, want the finding voters first", shown)
						}
						time.Sleep(2 * time.Minute) // gossip forgets the dead after five
					}
					c.Start(first)
					c.Start(second)
					time.Sleep(time.Minute)
					wantAnswer(t, survivor, "", "!missing")
				})
			})
		}
	}
}

func TestEachMissingVoterHasTheTimeOfItsOwnFailure(t *testing.T) {
	for _, apart := range []time.Duration{5 * time.Second, 15 * time.Second} {
		for _, victims := range [][2]int{{0, 1}, {0, 2}, {1, 0}, {1, 2}} { // 0 is the leader
			t.Run(fmt.Sprint(apart, victims), func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					c := distlocktest.New(t, 3)
					time.Sleep(time.Minute)
					leader, died := c.Leader(), make(map[string]time.Time)
					for _, victim := range victims {
						i := (leader + victim) % 3
						died[fmt.Sprint("m", i)] = time.Now()
						c.Kill(i)
						time.Sleep(apart)
					}
					time.Sleep(20 * time.Second)
					survivor := c.Member((leader + 3 - victims[0] - victims[1]) % 3)
					members := overviewOf(t, survivor).Members
					for name, at := range died {
						i := slices.IndexFunc(members, func(m diagnose.Member) bool { return m.Name == name })
						if i < 0 || members[i].Since.Sub(at).Abs() >= 5*time.Second {
							t.Fatalf("%s died at %v, but the members are %v", name, at, members)
						}
						wantAnswer(t, survivor, "", name+` \(\S+\) since `+members[i].Since.Format(time.TimeOnly))
					}
				})
			})
		}
	}
}

func TestADeadVoterDoesNotTurnIntoAClient(t *testing.T) {
	for _, size := range []int{3, 4} { // the fourth process replaces it
		virtualtime.Test(t, func(t *testing.T) {
			c := distlocktest.New(t, size)
			time.Sleep(time.Minute)
			dead := c.Leader()
			c.Kill(dead)
			time.Sleep(time.Minute)
			o := overviewOf(t, c.Member((dead+1)%size))
			i := slices.IndexFunc(o.Members, func(m diagnose.Member) bool { return m.Name == fmt.Sprint("m", dead) })
			if i < 0 || o.Members[i].Role != diagnose.Voter || o.Members[i].State != diagnose.Failed || o.Clients.All > 0 {
				t.Errorf("the members are %v and the clients %v, want m%d as a failed voter", o.Members, o.Clients, dead)
			}
		})
	}
}

func TestAWitnessOutageComesBeforeItsEffects(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, w := busyService(t)
		w.Fail()
		time.Sleep(30 * time.Second)
		for i := range 3 {
			wantAnswer(t, c.Member(i), "", `^■ No locks can be granted, because the witness is failing\.\n`)
		}
		time.Sleep(30 * time.Second)
		w.Heal()
		for i := range 30 {
			time.Sleep(5 * time.Second)
			m := c.Member(i % 3)
			wantAnswer(t, m, "", `^▲ Locks are granted, but there was a recent witness outage\.\n`, "!had no leader", "!CPU")
			if shown := verdict.Of(m); shown.Causes[0] != "witness-outage" {
				t.Fatalf("the dashboard shows %v, want the finding witness-outage first", shown)
			}
		}
	})
}

// Voters that return with their old directories can resume the old cluster beside the new one.
func TestAfterAReformOnDiskOldDirectoriesAreNotCalledBack(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := distlocktest.New(t, 3, func(i int, cfg *distlock.Config) { cfg.DataDir = filepath.Join(dir, fmt.Sprint(i)) })
		time.Sleep(time.Minute)
		c.Kill(1)
		c.Kill(2)
		time.Sleep(time.Minute)
		if err := c.Member(0).Reform(t.Context(), "m1", "m2"); err != nil {
			t.Fatal(err)
		}
		for range 6 {
			time.Sleep(5 * time.Second)
			wantAnswer(t, c.Member(0), "", "Keep m1 and m2 stopped until locks are granted", "empty DataDir", "!again, or")
		}
	})
}

// On loopback without Peers, a process that has always been alone has probably lost its settings.
func TestASurvivorOnLoopbackIsNotToldToChangeItsSettings(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network, witness := simnet.New(1), distlocktest.NewWitness()
		var all []*distlock.Cluster
		var logs []*fixture.Log
		for i := range 3 {
			m, log := startAt(t, network, fmt.Sprint("127.0.0.", i+1), distlock.Config{Name: fmt.Sprint("m", i), Witness: witness})
			all, logs = append(all, m), append(logs, log)
		}
		time.Sleep(time.Minute)
		before := logs[2].String()
		network.CloseHost("127.0.0.1")
		all[0].Close()
		time.Sleep(5 * time.Second)
		network.CloseHost("127.0.0.2")
		all[1].Close()

		sawWait := false
		for range 30 {
			time.Sleep(2 * time.Second)
			wantAnswer(t, all[2], "", "!running alone", "!Set Bind")
			if overviewHas(t, all[2], "grace-period") {
				sawWait = true
				wantAnswer(t, all[2], "", `^▲ New cluster: no locks are granted until`)
			}
		}
		if after := strings.TrimPrefix(logs[2].String(), before); strings.Contains(after, "running alone") {
			t.Errorf("the survivor's log blames its settings:\n%s", after)
		}
		if !sawWait {
			t.Error("the page never showed the new cluster's wait")
		}
		wantAnswer(t, all[2], "", `^▲ Locks are granted, but a single failure`, "m0 and m1 are missing")
	})
}

func overviewHas(t *testing.T, c *distlock.Cluster, id string) bool {
	return slices.ContainsFunc(overviewOf(t, c).Findings, func(f diagnose.Finding) bool { return f.ID == id })
}
