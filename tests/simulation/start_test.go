package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/wire"
)

// Every test here also checks that no goroutine and no socket is left: see world.end.

// callStart runs the member's process with distlock.Start, which must take no time.
func (m *member) callStart() *distlock.Cluster {
	m.w.t.Helper()
	cfg, l, began := m.cfg, m.newInstance(), time.Now()
	cfg.Logger = l.Logger(cfg.Logger)
	c, err := testhook.Start(cfg, testhook.Environment{Network: l, Clock: m.clock, Proof: m.proofAt(cfg.DataDir), Names: m.w.names, Hooks: m.hooks})
	if err != nil {
		m.w.fatalf("%s: start: %v", m.cfg.Name, err)
	}
	if took := time.Since(began); took > 0 {
		m.w.errorf("%s: Start took %s", m.cfg.Name, took)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.c = c
	return c
}

func (w *world) waitReady(c *distlock.Cluster) {
	w.t.Helper()
	if err := c.WaitReady(w.until(time.Minute)); err != nil {
		w.fatalf("WaitReady: %v", err)
	}
	if s := c.Status(); !s.Ready {
		w.errorf("not ready after WaitReady: %s", s.Reason)
	}
	w.wantGracePeriodOver(c, "WaitReady")
}

// wantFailure checks that err contains text and matches all targets.
func (w *world) wantFailure(what string, err error, text string, targets ...error) {
	w.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || slices.ContainsFunc(targets, func(e error) bool { return !errors.Is(err, e) }) {
		w.errorf("%s: error %v, want %q and %q", what, err, text, targets)
	}
}

// wantPage sends a request to the handler of c. With a form it is a POST.
func (w *world) wantPage(c *distlock.Cluster, path string, form url.Values, text string, codes ...int) {
	w.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	answer, began := httptest.NewRecorder(), time.Now()
	c.Handler().ServeHTTP(answer, httptest.NewRequest(method, "/"+path+"?"+form.Encode(), nil))
	if took := time.Since(began); took > time.Second || !slices.Contains(codes, answer.Code) || !strings.Contains(answer.Body.String(), text) {
		w.errorf("/%s after %s: %d %s; want %d and %q", path, took, answer.Code, answer.Body, codes, text)
	}
}

// waitingCalls returns one call of each method that needs the cluster.
func waitingCalls(c *distlock.Cluster, h distlock.Handle) map[string]func(context.Context) error {
	failure := func(_ any, err error) error { return err }
	return map[string]func(context.Context) error{
		"WaitReady":    c.WaitReady,
		"Lock":         func(ctx context.Context) error { return failure(c.Lock(ctx, "k")) },
		"TryLock":      func(ctx context.Context) error { return failure(c.TryLock(ctx, "k")) },
		"LockAll":      func(ctx context.Context) error { return failure(c.LockAll(ctx, []string{"a", "b"})) },
		"Adopt":        func(ctx context.Context) error { return failure(c.Adopt(ctx, h)) },
		"Release":      func(ctx context.Context) error { return c.Release(ctx, h) },
		"ForceUnlock":  func(ctx context.Context) error { return c.ForceUnlock(ctx, "k") },
		"Locks":        func(ctx context.Context) error { return failure(c.Locks(ctx, "")) },
		"Holders":      func(ctx context.Context) error { return failure(c.Holders(ctx, "k")) },
		"Stats":        func(ctx context.Context) error { return failure(c.Stats(ctx)) },
		"CheckFence":   func(ctx context.Context) error { return c.CheckFence(ctx, "k", 1) },
		"Watch":        func(ctx context.Context) error { return failure(c.Watch(ctx, "")) },
		"WatchHolders": func(ctx context.Context) error { return failure(c.WatchHolders(ctx, "k")) },
	}
}

// waitingJobs returns one call of each kind of job. Each job calls ran, and runs until it is
// cancelled.
func waitingJobs(c *distlock.Cluster, ran func()) map[string]func(context.Context) error {
	job := func(ctx context.Context) error { ran(); <-ctx.Done(); return nil }
	return map[string]func(context.Context) error{
		"RunSingleton": func(ctx context.Context) error { return c.RunSingleton(ctx, "singleton", job) },
		"RunCron": func(ctx context.Context) error {
			return c.RunCron(ctx, "cron", distlock.Every(time.Second), func(ctx context.Context, _ time.Time) error { return job(ctx) })
		},
		"RunShards": func(ctx context.Context) error {
			return c.RunShards(ctx, "shards", 1, func(ctx context.Context, _ int) error { return job(ctx) })
		},
	}
}

var someHandle = distlock.Handle(wire.NewHandle(wire.NewUUID(), wire.Origin{Session: 99, Seq: 1}, 1).String())

func TestVirtualStartSaysWhatItWaitsFor(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, func(m *member) { m.cfg.JoinTimeout = time.Second })
		m := w.members[0]
		c := m.callStart()
		w.wantPage(c, "overview", nil, `"proven":false`, http.StatusOK)
		time.Sleep(15 * time.Second) // JoinTimeout does not apply
		missing := w.members[2].cfg.Bind
		for name, call := range waitingCalls(c, someHandle) {
			w.wantFailure(name, call(w.until(100*time.Millisecond)), missing, distlock.ErrNoQuorum, context.DeadlineExceeded)
		}
		progress := m.ownNode().JoinProgress()
		if s := c.Status(); s.Ready || !strings.Contains(s.Reason, progress) || c.Err() != nil {
			w.errorf("error %v, status %+v; want the reason %q", c.Err(), s, progress)
		}
		if !slices.ContainsFunc(w.logs.take(), func(l logLine) bool { return strings.Contains(l.String(), "still joining") }) {
			w.errorf("the log does not say that the process waits")
		}
		w.wantPage(c, "livez", nil, "ok", http.StatusOK)
		w.wantPage(c, "readyz", nil, missing, http.StatusServiceUnavailable)
		w.wantPage(c, "status", nil, missing, http.StatusOK)
		w.wantPage(c, "overview", nil, "No locks can be granted", http.StatusOK)
		w.wantPage(c, "keys", nil, "", http.StatusServiceUnavailable)
		w.wantPage(c, "metrics", nil, `member="m0"} 0`, http.StatusOK)
		m.wantMetrics("ready=0")

		for _, o := range w.members[1:] {
			o.callStart()
		}
		w.waitReady(c)
		m.wantMetrics("ready=1")
		if l, err := c.TryLock(w.until(time.Second), "k"); err != nil {
			w.errorf("TryLock after WaitReady: %v", err) // the calls that gave up have left nothing
		} else {
			w.unlock(l)
		}
		w.recovers(10 * time.Second)
	})
}

func TestFeatureCallsWaitForTheJoin(t *testing.T) {
	virtual(t, 1, func(w *world) {
		const calls = 10_000
		w.add(3)
		c, ctx := w.members[0].callStart(), w.until(2*time.Minute)
		var all, jobs sync.WaitGroup
		var returned, ran atomic.Int32
		for i := range calls {
			all.Go(func() {
				var err error
				switch i % 100 {
				case 0:
					_, err = c.Stats(ctx)
				case 1:
					err = c.WaitReady(ctx)
				default:
					err = c.Do(ctx, fmt.Sprint("k", i), func(context.Context, distlock.Fence) error { return nil })
				}
				returned.Add(1)
				if err != nil {
					w.errorf("call %d: %v", i, err)
				}
			})
		}
		for name, run := range waitingJobs(c, func() { ran.Add(1) }) {
			jobs.Go(func() {
				if err := run(ctx); err != nil {
					w.errorf("%s: got error %v, want nil", name, err)
				}
			})
		}
		time.Sleep(5 * time.Second)
		if returned.Load() > 0 || ran.Load() > 0 {
			w.errorf("before the join, %d calls have returned and %d jobs have run", returned.Load(), ran.Load())
		}
		w.start()
		all.Wait()
		w.within(10*time.Second, "all jobs run", func() bool { return ran.Load() == 3 })
		if err := c.Leave(ctx); err != nil {
			w.errorf("leave: %v", err)
		}
		jobs.Wait()
	})
}

func TestVirtualStopBeforeTheJoin(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"Close", "Leave"} {
		for _, after := range []time.Duration{0, 5 * time.Second} {
			t.Run(fmt.Sprint(how, " after ", after), func(t *testing.T) {
				virtual(t, 1, func(w *world) {
					w.add(3, func(m *member) { m.cfg.Expect, m.cfg.DataDir = 3, filepath.Join(w.t.TempDir(), "new") })
					w.net.Isolate(w.members[2].ip)
					w.members[1].callStart()
					m := w.members[0]
					c := m.callStart()
					var all sync.WaitGroup
					for name, call := range waitingCalls(c, someHandle) {
						all.Go(func() {
							err := call(context.Background())
							// WaitReady returns as soon as Leave begins.
							if name != "WaitReady" || how != "Leave" || !errors.Is(err, distlock.ErrLeaving) {
								w.wantFailure(name, err, "", distlock.ErrClosed)
							}
						})
					}
					for name, run := range waitingJobs(c, func() { w.errorf("a job runs") }) {
						all.Go(func() {
							if err := run(context.Background()); errors.Is(err, distlock.ErrClosed) != (how == "Close") || how == "Leave" && err != nil {
								w.errorf("%s: got error %v after %s, want ErrClosed only after Close, and nil after Leave", name, err, how)
							}
						})
					}
					synctest.Wait()
					time.Sleep(after)
					stop, limit := c.Close, time.Second
					if how == "Leave" {
						stop, limit = func() error { return c.Leave(context.Background()) }, 3*time.Second
					}
					began := time.Now()
					if err := stop(); err != nil || time.Since(began) > limit {
						w.errorf("%s after %s: %v", how, time.Since(began), err)
					}
					all.Wait()
					w.wantFailure("WaitReady", c.WaitReady(context.Background()), "", distlock.ErrClosed)
					w.wantPage(c, "livez", nil, "", http.StatusServiceUnavailable)
					if _, err := os.Stat(m.cfg.DataDir); !errors.Is(err, fs.ErrNotExist) {
						w.errorf("the unused DataDir is left: %v", err)
					}
					w.net.HealAll()
					m.callStart()
					w.members[2].callStart()
					w.waitReady(m.cluster())
				})
			})
		}
	}
}

// A process leaves at any moment of a first start. The others go on without it.
func TestVirtualLeaveDuringTheJoin(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(4, func(m *member) { m.cfg.Expect = 3 })
		for _, m := range w.members {
			m.callStart()
		}
		time.Sleep(randomDuration(w.rng, time.Second))
		m := w.members[w.rng.IntN(4)]
		if err := m.cluster().Leave(w.until(time.Minute)); err != nil {
			w.errorf("leave: %v", err)
		}
		m.crash()
		w.recovers(time.Minute)
	})
}

func TestVirtualPermanentFailureAfterStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		says    string
		matches error
		prepare func(w *world) *member
	}{
		{"give each process a unique name", distlock.ErrNameTaken, func(w *world) *member {
			w.add(1, func(m *member) { m.cfg.Name, m.cfg.NoVote = "m0", true })
			return w.members[3]
		}},
		{"this process has no DataDir", distlock.ErrClosed, func(w *world) *member {
			w.add(1)
			return w.members[3]
		}},
		{"raft.db is corrupt", distlock.ErrClosed, func(w *world) *member {
			m := w.others(w.leader())[0]
			m.crash()
			if err := os.WriteFile(filepath.Join(m.cfg.DataDir, "raft.db"), bytes.Repeat([]byte("x"), 8192), 0o600); err != nil {
				w.fatalf("%v", err)
			}
			// A silent address delays the log, so that the process has a session first.
			w.net.Host("10.0.9.1")
			w.net.Isolate("10.0.9.1")
			m.cfg.Peers = append(slices.Clone(m.cfg.Peers), "10.0.9.1:7950")
			return m
		}},
	} {
		t.Run(c.says, func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				w.add(3, onDisk, restarts)
				w.startVoters(3)
				failing, ctx := c.prepare(w).callStart(), w.until(time.Minute)
				var locking sync.WaitGroup
				locking.Go(func() {
					_, err := failing.Lock(ctx, "k")
					w.wantFailure("Lock", err, c.says, distlock.ErrClosed, c.matches)
				})
				err := failing.WaitReady(ctx)
				locking.Wait()
				w.wantFailure("WaitReady", err, c.says, distlock.ErrClosed, c.matches)
				select {
				case <-failing.Done():
				default:
					w.errorf("Done is open")
				}
				if failing.Err() != err {
					w.errorf("Err returns %v", failing.Err())
				}
				w.wantPage(failing, "livez", nil, c.says, http.StatusServiceUnavailable)
				if !slices.ContainsFunc(w.logs.take(), func(l logLine) bool { return strings.Contains(l.String(), c.says) }) {
					w.errorf("the log does not have the failure")
				}
			})
		})
	}
}

// A process restarts on another machine, so its earlier session keeps the name for a while.
func TestVirtualStartWaitsForItsName(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, fourthIsClient, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
		w.startVoters(3)
		m := w.members[3]
		m.crash()
		c := m.callStart()
		const reason = "an earlier session with this name has not expired yet"
		_, err := c.Lock(w.until(3*time.Second), "k")
		w.wantFailure("Lock", err, reason, distlock.ErrNoQuorum)
		w.wantPage(c, "readyz", nil, reason, http.StatusServiceUnavailable)
		w.waitReady(c)
	})
}

// WaitReady waits for the grace period, and again whenever the process has no leader.
func TestVirtualWaitReadyMeansLocks(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3, func(m *member) { m.cfg.SessionTTL, m.cfg.Expect = 10*time.Second, 2 })
		w.net.Isolate(w.members[2].ip)
		c := w.members[0].callStart()
		w.members[1].callStart()
		w.wantFailure("in the grace period", c.WaitReady(w.until(8*time.Second)), "", context.DeadlineExceeded)
		w.waitReady(c)
		if _, err := c.TryLock(w.until(time.Second), "k"); err != nil {
			w.errorf("TryLock after WaitReady: %v", err)
		}
		if err := c.WaitReady(w.until(0)); err != nil {
			w.errorf("a ready process, with a context that has ended: %v", err)
		}
		w.net.Isolate(w.members[0].ip)
		time.Sleep(10 * time.Second)
		w.wantFailure("without a leader", c.WaitReady(w.until(time.Second)), "no leader", distlock.ErrNoQuorum, context.DeadlineExceeded)
		w.net.HealAll()
		w.waitReady(c)
	})
}

// The last voter of a durable cluster restarts, so Join would never return.
func TestVirtualReformAfterStart(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"call", "HTTP"} {
		t.Run(by, func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				w.add(3, onDisk, restarts, func(m *member) { m.cfg.Operator = func(*http.Request) (string, error) { return "anna", nil } })
				w.startVoters(3)
				time.Sleep(5 * time.Second) // until all have stored the members
				for _, m := range w.members {
					m.crash()
				}
				m := w.members[0]
				c := m.callStart()
				w.wantFailure("WaitReady", c.WaitReady(w.until(40*time.Second)), "m2", distlock.ErrNoQuorum)
				if by == "HTTP" {
					w.wantPage(c, "overview", nil, `"gone":["m1","m2"]`, http.StatusOK)
					w.wantPage(c, "reform", url.Values{"gone": {"m1", "m2"}}, "", http.StatusNoContent, http.StatusAccepted)
				} else if err := c.Reform(w.until(10*time.Second), "m1", "m2"); err != nil {
					w.fatalf("reform: %v", err)
				}
				w.waitReady(c)
				w.unlock(m.lock("k"))
			})
		})
	}
}
