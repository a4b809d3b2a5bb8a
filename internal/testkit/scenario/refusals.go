package scenario

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

// WithoutStorage returns a process of a cluster that has neither a witness nor a DataDir. Unlike
// the clusters of distlocktest, it refuses long locks. Call it in a synctest bubble.
func WithoutStorage(t *testing.T) (member *distlock.Cluster) {
	t.Helper()
	network := simnet.New(1)
	peers := []string{simhost.IP(0) + ":7950", simhost.IP(1) + ":7950", simhost.IP(2) + ":7950"}
	for i, addr := range peers {
		host := simhost.Host{Net: network, IP: simhost.IP(i), Clock: simhost.NewClock()}
		cfg := distlock.Config{Name: "m" + strconv.Itoa(i), Bind: addr, Peers: peers, Insecure: true, Logger: new(fixture.Log).Logger()}
		env := node.Environment{Network: host.NewInstance(), Clock: host.Clock, Proof: host.Proof(), Machine: host.Machine()}
		cluster, err := node.Reveal(&cfg).StartIn(t.Context(), cfg, env)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cluster.Close() })
		member = cluster
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := member.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return member
}

// WithFullWitness returns the process of a cluster whose witness has no room for another long lock.
// Call it in a synctest bubble.
func WithFullWitness(t *testing.T) *distlock.Cluster {
	t.Helper()
	member := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Witness = WithoutPages{distlocktest.NewWitness()} }).Member(0)
	for i := 0; ; i++ {
		_, err := member.Lock(t.Context(), strconv.Itoa(i), distlock.Detached(time.Hour))
		if errors.Is(err, distlock.ErrLimit) {
			return member
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// WithoutPages is a witness like a Lease whose Role doesn't list the pages.
type WithoutPages struct{ distlock.Witness }

func (w WithoutPages) Load(ctx context.Context, name string) (record []byte, version string, err error) {
	if strings.Contains(name, ".locks-") {
		return nil, "", errors.New("forbidden")
	}
	return w.Witness.Load(ctx, name)
}

// WantNeedsStorage checks that err is the refusal of a cluster without storage, with both cures.
func WantNeedsStorage(t *testing.T, err error) {
	t.Helper()
	fixture.WantError(t, "the call", err, distlock.ErrInvalid, "Witness", "DataDir")
}

// RunRefusals checks that r skips its work and returns the reason if the cluster can't store its
// lock. It only uses r.Do.
func (r DetachedRecipe) RunRefusals(t *testing.T) {
	do := func(t *testing.T, cluster *distlock.Cluster) error {
		ctx, cancel := context.WithTimeout(t.Context(), handoverTime)
		defer cancel()
		err := r.Do(ctx, cluster, func() { t.Error("the work has begun, want a refusal") })
		if errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the call = %v, want a refusal before its deadline", err)
		}
		return err
	}
	t.Run("no storage", func(t *testing.T) {
		virtualtime.Test(t, func(t *testing.T) { WantNeedsStorage(t, do(t, WithoutStorage(t))) })
	})
	t.Run("full witness", func(t *testing.T) {
		virtualtime.Test(t, func(t *testing.T) {
			fixture.WantError(t, "the call", do(t, WithFullWitness(t)), distlock.ErrLimit, "DataDir")
		})
	})
}
