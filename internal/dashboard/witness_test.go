package dashboard_test

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// witnessed returns three voters and a client. The Swap of w can fail with a text of the test.
func witnessed(t *testing.T, witnessTimeout time.Duration) (c *distlocktest.Cluster, w *rudeWitness, client *distlock.Cluster) {
	w = &rudeWitness{Witness: distlocktest.NewWitness()}
	c = distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
		cfg.Witness, cfg.WitnessTimeout, cfg.NoVote = w, witnessTimeout, i == 3
	})
	time.Sleep(witnessTimeout / 4)
	return c, w, c.Member(3)
}

type rudeWitness struct {
	*distlocktest.Witness
	rude atomic.Bool
}

func (w *rudeWitness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	if w.rude.Load() {
		return "", false, errors.New("<b>%s\x1b[2J\n" + strings.Repeat("x", 2000))
	}
	return w.Witness.Swap(ctx, group, version, record)
}

func overviewOf(t *testing.T, c *distlock.Cluster) (o diagnose.Overview) {
	t.Helper()
	if err := json.Unmarshal([]byte(curl(t, c.Handler(), "host/overview")), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

func wantAnswer(t *testing.T, c *distlock.Cluster, path string, patterns ...string) {
	t.Helper()
	got := curl(t, c.Handler(), "host/"+path)
	for _, p := range patterns {
		pattern, absent := strings.CutPrefix(p, "!")
		if regexp.MustCompile(pattern).MatchString(got) == absent {
			t.Errorf("/%s of %s does not fit %s:\n%.3000s", path, c.Status().Name, p, got)
		}
	}
}

func TestAClientShowsTheWitnessOfTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const witnessTimeout = 20 * time.Second
		c, w, client := witnessed(t, witnessTimeout)
		o := overviewOf(t, client)
		if got := o.Witness; !got.InUse || got.Timeout != 20 || got.LeaseLeft < 13 || got.LeaseLeft > 16 ||
			o.At.Sub(got.LastSuccess) > witnessTimeout/7 || got.Error != "" || len(o.Findings) > 0 {
			t.Errorf("%+v, findings %+v", got, o.Findings)
		}
		wantAnswer(t, client, "", `Witness in use, last success \d+ s ago, lease .*, takeovers 0\.`)
		wantAnswer(t, client, "metrics", "!distlock_witness_")
		for i := range 3 {
			wantAnswer(t, c.Member(i), "metrics", `witness_in_use{.*} 1\n`, `witness_failing{.*} 0\n`, `witness_lease_left_seconds{.*} 1\d`)
		}

		w.rude.Store(true)
		time.Sleep(witnessTimeout / 4)
		wantAnswer(t, client, "", "Locks are granted, but the witness fails", `pauses in (8|9|10|11) s`, `<b>%s\?\[2J x`, "!\x1b", "!x{1000}")
		wantAnswer(t, c.Member(c.Leader()), "metrics", `witness_failing{.*} 1\n`)

		w.rude.Store(false)
		w.Fail()
		time.Sleep(witnessTimeout)
		for i := range 4 {
			wantAnswer(t, c.Member(i), "", "^■ No locks can be granted", "The witness fails on m", "the witness is down")
		}
		w.Heal()
		time.Sleep(witnessTimeout / 2)
		wantAnswer(t, client, "", "Locks are granted", "!fails", "takeovers 0")
	})
}

func TestATakeoverIsCountedAndNeedsNoReform(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const witnessTimeout = 2 * diagnose.GoneAfter
		c, _, client := witnessed(t, witnessTimeout)
		c.Kill(0)
		c.Kill(1)
		time.Sleep(diagnose.GoneAfter + 10*time.Second)
		for _, m := range []*distlock.Cluster{c.Member(2), client} {
			wantAnswer(t, m, "", "^■ No locks can be granted", "Witness in use", "![Rr]eform")
		}
		time.Sleep(witnessTimeout)
		wantAnswer(t, client, "", "Locks are granted", "takeovers 1")
		wantAnswer(t, c.Member(2), "metrics", `witness_takeovers_total{.*} 1\n`)
	})
}

func TestProcessesWithoutTheWitnessAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 4, func(i int, cfg *distlock.Config) {
			if cfg.NoVote = i == 3; i == 0 {
				cfg.Witness = distlocktest.NewWitness()
			}
		})
		time.Sleep(10 * time.Second)
		o := overviewOf(t, c.Member(3))
		named := func(f diagnose.Finding) bool {
			return f.ID == "no-witness" && strings.HasPrefix(f.Text, "m1 and m2 have no")
		}
		if o.Witness.InUse || !slices.ContainsFunc(o.Findings, named) {
			t.Errorf("%+v, findings %+v", o.Witness, o.Findings)
		}
	})
}
