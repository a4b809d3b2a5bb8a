package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/sim/simhost"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/testkit/webtest"
)

func anna(*http.Request) (string, error) { return "anna", nil }

func act(t *testing.T, c *distlock.Cluster, action, form string) {
	t.Helper()
	if w := webtest.Send(c.Handler(), "POST /"+action+" "+form); w.Code != http.StatusNoContent {
		t.Fatalf("POST /%s %s = %d %s, want 204", action, form, w.Code, w.Body)
	}
}

func TestActionsAreEventsOnEveryDashboard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 5, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Operator = i > 2, anna })
		client := c.Member(3)
		go client.RunCron(t.Context(), "report", distlock.Manual(), func(context.Context, time.Time) error { return nil })
		l, err := client.Lock(t.Context(), "sku-42")
		if err != nil {
			t.Fatal(err)
		}
		for _, action := range []string{"pause", "resume", "trigger"} {
			time.Sleep(time.Second)
			act(t, client, action, "key=report")
		}
		act(t, client, "unlock", fmt.Sprint("key=sku-42&fence=", uint64(l.Fence())))
		check := func(m *distlock.Cluster) {
			t.Helper()
			var got []string
			for _, e := range overviewOf(t, m).Events {
				if action, ok := strings.CutPrefix(e.Text, "anna "); ok {
					got = append(got, action)
				}
			}
			if want := []string{"force-unlocked sku-42", "triggered job report", "resumed job report", "paused job report"}; !slices.Equal(got, want) {
				t.Errorf("actions on %s = %q, want %q", m.Status().Name, got, want)
			}
		}
		check(client)
		time.Sleep(reported)
		check(client)
		check(c.Member(4))
		c.Kill(c.Leader())
		time.Sleep(2 * reported)
		check(c.Member(4))
	})
}

func TestReformIsNotOfferedAgainWhileTheClusterForms(t *testing.T) {
	for _, n := range []int{3, 4} {
		synctest.Test(t, func(t *testing.T) {
			c := distlocktest.New(t, n, func(_ int, cfg *distlock.Config) { cfg.DataDir, cfg.Operator = t.TempDir(), anna })
			time.Sleep(5 * time.Second)
			leader := c.Leader()
			var survivors []int // the leader, and whichever process is the standby
			for i := range n {
				if i != leader && c.Member(i).Status().Role == distlock.Voter {
					c.Kill(i)
				} else {
					survivors = append(survivors, i)
				}
			}
			time.Sleep(advice.GoneAfter + 10*time.Second)
			act(t, c.Member(leader), "reform", url.Values{"gone": overviewOf(t, c.Member(leader)).Gone}.Encode())
			for i := 0; i < 80 && !t.Failed(); i++ {
				for _, survivor := range survivors {
					wantAnswer(t, c.Member(survivor), "", `!distlock reform`, `!missing: `, `!with Reform`)
				}
				time.Sleep(250 * time.Millisecond)
			}
			wantAnswer(t, c.Member(leader), "", `Locks are granted`)
		})
	}
}

// With a witness, a new cluster restores the pauses that the last heartbeat saved.
func TestAPauseThatTheWitnessMissedIsAFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &rudeWitness{Witness: distlocktest.NewWitness()}
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.Operator = w, anna })
		leader := c.Leader()
		m := c.Member((leader + 1) % 3)
		go m.RunSingleton(t.Context(), "saved", untilCancelled)
		go m.RunSingleton(t.Context(), "missed", untilCancelled)
		time.Sleep(time.Second)
		act(t, m, "pause", "key=saved")
		time.Sleep(30 * time.Second)
		w.rude.Store(true)
		if got := webtest.Send(m.Handler(), "POST /pause key=missed"); got.Code != http.StatusAccepted {
			t.Errorf("POST /pause during a witness outage = %d %s, want 202 for an unknown outcome", got.Code, got.Body)
		}
		time.Sleep(100 * time.Millisecond)
		c.Kill(leader)
		c.Kill((leader + 2) % 3)
		w.rude.Store(false)
		for range 60 {
			time.Sleep(2 * time.Second)
			wantAnswer(t, m, "", `!saved.* paused in the previous cluster`)
		}
		wantAnswer(t, m, "", `Job missed was paused in the previous cluster`, `(?m)^saved .*\(paused\)`)
	})
}

// pagelessWitness stores the record, and refuses all pages.
type pagelessWitness struct{ distlock.Witness }

func (w pagelessWitness) Swap(ctx context.Context, name, version string, record []byte) (string, bool, error) {
	if strings.Contains(name, ".locks-") {
		return "", false, errors.New("pages are forbidden")
	}
	return w.Witness.Swap(ctx, name, version, record)
}

// A pause that the witness has no room for takes effect, but is neither a success nor unknown.
func TestAJobCommandThatReachesALimitSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pagelessWitness{distlocktest.NewWitness()}
		log := simhost.NewLog(slog.LevelWarn)
		m := distlocktest.New(t, 1, func(_ int, cfg *distlock.Config) { cfg.Witness, cfg.Operator, cfg.Logger = w, anna, log.Logger(0) }).Member(0)
		var keys []string // long enough that a few fill the record
		for i := range 30 {
			key := fmt.Sprint("job-", i, strings.Repeat("x", 450))
			keys = append(keys, key)
			go m.RunSingleton(t.Context(), key, untilCancelled)
		}
		time.Sleep(time.Second)
		refused := slices.IndexFunc(keys, func(key string) bool { return errors.Is(m.PauseJob(t.Context(), key), distlock.ErrLimit) })
		if refused < 0 {
			t.Fatal("the witness has room for every pause, want ErrLimit for one")
		}
		// The result comes with a later heartbeat, so the request may end first.
		if got := webtest.Send(m.Handler(), "POST /pause key="+keys[refused+1]); got.Code == http.StatusNoContent {
			t.Error("POST /pause = 204, but the witness has not stored the pause")
		}
		time.Sleep(time.Minute)
		if want := regexp.MustCompile(`job changed: the action has reached a limit.*operator=anna.*pages are forbidden`); !want.MatchString(log.String()) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
		wantAnswer(t, m, "", `!anna paused job`, `(?m)^job-`+fmt.Sprint(refused+1)+`x.*\(paused\)`)
	})
}

// A log that was only loaded from disk may be of any age, so Reform doesn't restore its pauses.
func TestLostPausesAreAFinding(t *testing.T) {
	for name, restarts := range map[string]bool{"the survivor keeps running": false, "the survivor restarts": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, dir := simnet.New(1), t.TempDir()
				start := func(i int) *distlock.Cluster {
					name := fmt.Sprint("m", i)
					peers := []string{"10.0.0.1:7950", "10.0.0.2:7950", "10.0.0.3:7950"}
					c, _ := startAt(t, net, fmt.Sprint("10.0.0.", i), distlock.Config{Name: name, Peers: peers, DataDir: dir + "/" + name, Operator: anna})
					go c.RunSingleton(t.Context(), "mailer", untilCancelled)
					return c
				}
				m, second, third := start(1), start(2), start(3)
				time.Sleep(30 * time.Second)
				wantAnswer(t, m, "overview", `"pause_lasts":"The pause is stored on disk`)
				act(t, m, "pause", "key=mailer")
				time.Sleep(time.Second)
				second.Close()
				third.Close()
				if restarts {
					m.Close()
					m = start(1)
				}
				time.Sleep(time.Minute)
				act(t, m, "reform", url.Values{"gone": overviewOf(t, m).Gone}.Encode())
				time.Sleep(time.Minute)
				if restarts {
					wantAnswer(t, m, "", `Job mailer was paused in the previous cluster`, `!\(paused\)`)
					act(t, m, "pause", "key=mailer")
					time.Sleep(2 * reported)
				}
				wantAnswer(t, m, "", `!previous cluster`, `\(paused\)`)
				act(t, m, "resume", "key=mailer")
				time.Sleep(2 * reported)
				wantAnswer(t, m, "", `!previous cluster`, `!\(paused\)`)
			})
		})
	}
}
