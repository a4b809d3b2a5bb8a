package distlocktest_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// These tests follow docs/testing.md, which shows how to avoid the wait on a new database.

func startOnNewDatabase(t *testing.T, cfg distlock.Config) *distlock.Cluster {
	cluster, err := distlock.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	// The test has just created the database, so no earlier process can hold a lock.
	if err := errors.Join(cluster.Reform(t.Context()), cluster.WaitReady(t.Context())); err != nil {
		t.Fatal(err)
	}
	return cluster
}

func TestTheManualShowsStartOnNewDatabase(t *testing.T) {
	function := func(path string) string {
		text, err := os.ReadFile(path)
		wantErr(t, err, nil)
		lines := strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
		return regexp.MustCompile(`(?sm)^func startOnNewDatabase.*?^}`).FindString(lines)
	}
	if got, want := function("../docs/testing.md"), function("firststart_test.go"); got != want || want == "" {
		t.Errorf("the manual shows\n%s\nwant\n%s", got, want)
	}
}

func TestTheWaitOnANewDatabase(t *testing.T) {
	join := func(t *testing.T, cfg distlock.Config) *distlock.Cluster {
		cluster, err := distlock.Join(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return cluster
	}
	for name, c := range map[string]struct {
		sessionTTL time.Duration
		start      func(*testing.T, distlock.Config) *distlock.Cluster
		want       time.Duration
	}{
		"the defaults":       {0, join, 30 * time.Second},
		"a short SessionTTL": {2 * time.Second, join, 6 * time.Second},
		"Reform":             {0, startOnNewDatabase, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := distlocktest.New(t, 1).Config("app") // only for its simulated network
				cfg.Group, cfg.Peers, cfg.Expect, cfg.NoVote = "shop", nil, 0, false
				cfg.Witness, cfg.SessionTTL = distlocktest.NewWitness(), c.sessionTTL
				began := time.Now()
				_, err := c.start(t, cfg).TryLock(t.Context(), "key")
				if took := time.Since(began); err != nil || took < c.want || took > c.want+2*time.Second {
					t.Errorf("got the error %v after %v, want a lock after %v", err, took, c.want)
				}
			})
		})
	}
}

func TestLoopbackSkipsTheWaitOnANewDatabase(t *testing.T) {
	cluster, err := distlock.Start(distlock.Config{
		Group: "shop", Bind: "127.0.0.1:0", Expect: 1, Insecure: true, Witness: distlocktest.NewWitness(), WitnessTimeout: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wantErr(t, cluster.WaitReady(ctx), nil)
}

func TestNewSkipsTheWaitOnANewWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, witness := time.Now(), distlocktest.NewWitness()
		distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.Peers = witness, nil })
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("New took %v, want at most 5s", took)
		}
	})
}
