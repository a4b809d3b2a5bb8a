package dashboard_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/internal/testkit/verdict"
)

func TestMistypedSettingsAreFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
			cfg.Zone = []string{"a", "${ZONE}", "${ZONE}", "d # far"}[i]
			cfg.NoVote = i == 3
			cfg.Secret = "# fill in the output of: openssl rand -base64 32"
			cfg.Secrets = []string{fixture.Secret} // outside a rotation, Start refuses that secret
		})
		time.Sleep(time.Second)
		const ofVoters = `On m1 and m2, Config\.Zone "\$\{ZONE\}" has a variable`
		wantAnswer(t, c.Member(0), "", "^● Locks are granted", ofVoters, "!far")
		wantAnswer(t, c.Member(3), "", ofVoters, `On m3, Config\.Zone "d # far" has a comment`)
		// Everybody may read the dashboard, so it must not help to guess the secret.
		wantAnswer(t, c.Member(0), "overview", `"id":"mistyped"`, `On m0, m1 and m2, Config\.Secret looks`, "!comment", "!openssl")
	})
}

// The processes of distlocktest have no findings about their setup, so this test starts its own.
func TestProcessThatRunsAloneSaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		expect  int
		witness distlock.Witness
		help    string // "" if the process is green
	}{
		"on purpose":                 {1, nil, ""},
		"with a witness":             {0, distlocktest.NewWitness(), "Set Bind, Group and Secret"},
		"on purpose, with a witness": {1, distlocktest.NewWitness(), ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alone := c.help != ""
				var log fixture.Log
				env := testhook.Machine()
				env.Network, env.Clock = simnet.New(1).Host("127.0.0.1"), simhost.NewClock()
				cfg := distlock.Config{
					Group: "distlock", Bind: "127.0.0.1:7950", Insecure: true, Expect: c.expect, Witness: c.witness, Logger: log.Logger(), OpenDashboard: true,
				}
				m, err := testhook.Join(t.Context(), cfg, env)
				if err != nil {
					t.Fatal(err)
				}
				defer m.Close()
				time.Sleep(10 * time.Second)
				if alone {
					wantAnswer(t, m, "", "■ Locks are granted, but this process .*running alone", c.help, "set Expect to 1", "!If one fails")
					wantAnswer(t, m, "metrics", `(?m)^distlock_cluster_alone\{.*\} 1$`)
				} else {
					wantAnswer(t, m, "", `● Locks are granted\.`)
					wantAnswer(t, m, "metrics", `(?m)^distlock_cluster_alone\{.*\} 0$`)
				}
				if strings.Contains(log.String(), "cause=no-peers") != alone {
					t.Errorf("the log is:\n%s", &log)
				}
			})
		})
	}
}

// A rollout adds a third voter for a moment, and leaves former voters behind.
func TestSmallServiceIsGreenIfItSaysSo(t *testing.T) {
	for _, c := range []struct {
		replicas, expect int
		colour           verdict.Colour
		expectedVoters   int
	}{{1, 1, verdict.Green, 1}, {2, 1, verdict.Green, 1}, {2, 0, verdict.Amber, 3}} {
		virtualtime.Test(t, func(t *testing.T) {
			net, witness := simnet.New(1), distlocktest.NewWitness()
			var running []*distlock.Cluster
			for i := range 2 * c.replicas {
				ip := fmt.Sprint("10.0.0.", i+1)
				m, _ := startAt(t, net, ip, distlock.Config{Name: ip, Expect: c.expect, Witness: witness})
				if err := m.WaitReady(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second)
				if running = append(running, m); len(running) > c.replicas {
					if err := running[0].Leave(t.Context()); err != nil {
						t.Fatal(err)
					}
					running = running[1:]
				}
			}
			time.Sleep(2 * time.Minute)
			for _, m := range running {
				if got := verdict.Of(m); got.Colour != c.colour {
					t.Errorf("%d replicas with Expect %d: got %v, want %s", c.replicas, c.expect, got, c.colour)
				}
				if status := m.Status(); status.Leader == status.Name {
					wantAnswer(t, m, "metrics", fmt.Sprintf(`(?m)^distlock_cluster_voters_expected\{.*\} %d$`, c.expectedVoters))
				}
			}
		})
	}
}

func TestShortLivedProcessesDisplaceNoEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote = i == 1 })
		time.Sleep(2 * time.Second)
		before := len(overviewOf(t, c.Member(0)).Events)
		for range 10 {
			if err := c.Member(1).Leave(context.Background()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			c.Start(1)
			time.Sleep(2 * time.Second)
		}
		c.Kill(1)
		time.Sleep(time.Minute)
		events := overviewOf(t, c.Member(0)).Events
		const latest, ofTheCrash = 2, 2
		if text := fmt.Sprint(events); len(events) > before+latest+ofTheCrash || !strings.Contains(text, "m1 left") || !strings.Contains(text, "m1 failed") {
			t.Errorf("%d events before, and now: %s", before, text)
		}
	})
}
