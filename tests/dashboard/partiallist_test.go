package dashboard_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

func TestAPartialListFromDiscoverIsReported(t *testing.T) {
	errRegistry := errors.New("one registry is down")
	for name, c := range map[string]struct {
		peers   int
		err     error
		witness distlock.Witness
		risky   bool
	}{
		"peers and an error":                 {peers: 1, err: errRegistry, risky: true},
		"too many peers":                     {peers: 4097, risky: true},
		"only an error":                      {err: errRegistry},
		"peers and an error, with a witness": {peers: 1, err: errRegistry, witness: distlocktest.NewWitness()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log fixture.Log
				var broken atomic.Bool
				cluster := distlocktest.New(t, 3, func(i int, cfg *distlock.Config) {
					cfg.Witness = c.witness
					if i != 1 {
						return
					}
					peer := cfg.Peers[:1]
					cfg.Logger = log.Logger()
					cfg.Discover = func(context.Context) ([]string, error) {
						if broken.Load() {
							return slices.Repeat(peer, c.peers), c.err
						}
						return peer, nil
					}
				})
				broken.Store(true)
				// An ordinary failure is logged by the first lookup that comes a minute after a failed one.
				const lookupGap = 45 * time.Second // at most
				time.Sleep(lookupGap + time.Minute + lookupGap)
				for text, want := range map[string]bool{"start a second cluster": c.risky, "unaffected": !c.risky} {
					if got := strings.Contains(log.String(), text); got != want {
						t.Errorf("the log contains %q: got %t, want %t", text, got, want)
					}
				}
				if c.risky {
					wantAnswer(t, cluster.Member(0), "overview", "partial-list", "On m1, Discover", "only an error", "but the cluster could split")
					broken.Store(false)
					time.Sleep(2 * time.Minute)
				}
				wantAnswer(t, cluster.Member(0), "overview", "!partial-list")
			})
		})
	}
}
