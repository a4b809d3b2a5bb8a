package simulation_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/tests/simulation/world"
)

var update = flag.Bool("update", false, "rewrite testdata/logs")

// goldenLog collects the records above debug level, with one paragraph per situation, for
// comparison with a file in testdata/logs. Review that file when you change a message: an on-call
// engineer sees only these records.
type goldenLog struct {
	w    *world.World
	text strings.Builder
}

// during adds the records that are logged while f runs. The leader differs between runs, so f
// returns the processes in the order in which they are renamed to m0, m1 and so on.
func (d *goldenLog) during(situation string, f func() []*world.Member) {
	d.w.T.Helper()
	began := time.Since(d.w.Began)
	d.w.Logs.Take()
	order := f()
	time.Sleep(time.Second) // another goroutine hands over the records
	var names []string
	for i, m := range order {
		names = append(names, m.Config.Name, fmt.Sprintf("<%d>", i), m.IP+":", d.w.Members[i].IP+":")
		if m.Config.DataDir != "" {
			names = append(names, m.Config.DataDir, "/var/lib/shop")
		}
	}
	rename := strings.NewReplacer(names...)
	records := make([]strings.Builder, len(order))
	for _, l := range d.w.Logs.Take() {
		if l.Member < 0 || l.Record != nil && l.Record.Level < slog.LevelInfo {
			continue
		}
		i := slices.Index(order, d.w.Members[l.Member])
		text := varies.ReplaceAllString(rename.Replace(l.String()), "$1…")
		if len(text) > 120 {
			text = strings.Replace(text, " distlock=", "\n                 distlock=", 1)
		}
		fmt.Fprintf(&records[i], "%2.f min  m%d  %s", (l.At - began).Truncate(time.Minute).Minutes(), i, number.ReplaceAllString(text, "m$1"))
	}
	fmt.Fprintf(&d.text, "# %s\n\n", situation)
	for i := range records {
		d.text.WriteString(records[i].String())
	}
	d.text.WriteString("\n")
}

var (
	// varies matches values that differ between runs: durations, counts, times, ports and cluster IDs.
	varies = regexp.MustCompile(`(took=|members=)[^ ,\n]+|\b\d\d:\d\d:\d\d\b|\b5\d{4}\b|\b[0-9a-f]{32}\b`)
	number = regexp.MustCompile(`<(\d+)>`)
)

// shows adds m's Lock error and Status reason.
func (d *goldenLog) shows(m *world.Member) {
	_, err := m.Cluster().Lock(d.w.Until(time.Second), "sku-42")
	d.w.Logs.Add(m.Index, fmt.Sprintf("Lock returns: %v", err))
	d.w.Logs.Add(m.Index, fmt.Sprintf("Status().Reason: %s", m.Cluster().Status().Reason))
}

// compare checks the log against a golden file, or rewrites the file if -update is set.
func (d *goldenLog) compare(name string) {
	d.w.T.Helper()
	path := filepath.Join("testdata", "logs", name)
	got := strings.TrimSpace(d.text.String()) + "\n"
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			d.w.Fatalf("%v", err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil || got != string(want) {
		d.w.Errorf("%s (%v): run %s -update and review the difference; logged:\n%s", path, err, d.w.Rerun(), got)
	}
}

func TestLongLogs(t *testing.T) {
	world.OnlyInLongTier(t)
	idle := 10 * time.Minute
	if *update { // an idle hour is too slow for every run
		idle = time.Hour
	}
	world.RunSeeds(t, []uint64{1}, func(w *world.World) {
		d := &goldenLog{w: w}
		restart := func() {
			w.StartVoters(3)
			time.Sleep(30 * time.Second) // the leader removes the dead voters
		}
		w.Add(3, world.Restarts, func(m *world.Member) { m.Config.Group, m.Config.SessionTTL = "shop", 10*time.Second })
		d.during("Three processes start.", func() []*world.Member {
			w.StartVoters(3)
			return w.LeaderFirst()
		})
		d.during("The cluster is idle.", func() []*world.Member {
			time.Sleep(idle)
			return w.LeaderFirst()
		})
		d.during("The processes are restarted one by one, the leader m0 last.", func() []*world.Member {
			order := w.LeaderFirst()
			for _, m := range slices.Backward(order) {
				if err := m.Leave(w.Until(time.Minute)); err != nil {
					w.Errorf("%s: leave: %v", m.Config.Name, err)
				}
				w.Start()
				w.Within(time.Minute, "it is ready", func() bool { return testhook.Inspect(m.Cluster()).RoleStable(w.Until(time.Second)) == nil })
			}
			after := w.LeaderFirst()
			return append(order[:1], slices.DeleteFunc(after, func(m *world.Member) bool { return m == order[0] })...)
		})
		d.during("m2 is killed. It held a lock.", func() []*world.Member {
			order := w.LeaderFirst()
			defer runtime.KeepAlive(order[2].Lock("sku-7")) // or the log would call it forgotten
			order[2].Crash()
			time.Sleep(time.Minute)
			return order
		})
		d.during("m2 starts again.", func() []*world.Member {
			restart()
			return w.LeaderFirst()
		})
		d.during("The leader m0 is killed.", func() []*world.Member {
			dead := w.Leader()
			dead.Crash()
			time.Sleep(time.Minute)
			return append([]*world.Member{dead}, w.LeaderFirst()...)
		})
		restart()
		d.during("m0 and m1 are killed, and nobody starts them for half an hour. m2 held a lock.", func() []*world.Member {
			defer runtime.KeepAlive(w.Members[2].Lock("m2's")) // or the log would call it forgotten
			w.Members[0].Crash()
			w.Members[1].Crash()
			time.Sleep(30 * time.Minute)
			return w.Members
		})
		d.during("m0 and m1 start again.", func() []*world.Member {
			// A start that takes a second logs more, so this one must not just miss a regular check of m2.
			time.Sleep(400 * time.Millisecond)
			restart()
			return w.Members // the process with the lowest name bootstraps the next cluster
		})
		d.during("All processes leave, the leader m0 last.", func() []*world.Member {
			order := w.LeaderFirst()
			for _, m := range slices.Backward(order) {
				if err := m.Leave(w.Until(time.Minute)); err != nil {
					w.Errorf("%s: leave: %v", m.Config.Name, err)
				}
			}
			return order
		})
		d.compare("three.txt")
	})
}

func TestVirtualLogsOfTen(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		d := &goldenLog{w: w}
		w.Add(10, world.Restarts, func(m *world.Member) { m.Config.Group, m.Config.Expect = "shop", 10 })
		d.during("Ten processes start.", func() []*world.Member {
			w.StartVoters(3)
			return w.LeaderFirst()
		})
		d.compare("ten.txt")
	})
}

// Durable voters that have lost their directories are new servers.
func TestLongLogsOfLostDirectories(t *testing.T) {
	world.OnlyInLongTier(t)
	world.RunSeeds(t, []uint64{1}, func(w *world.World) {
		d := &goldenLog{w: w}
		w.Add(3, world.Restarts, world.OnDisk, func(m *world.Member) { m.Config.Group, m.Config.SessionTTL = "shop", 10*time.Second })
		w.StartVoters(3)
		time.Sleep(time.Minute)
		lost := w.Members[1:]
		d.during("m1 and m2 are killed.", func() []*world.Member {
			for _, m := range lost {
				m.Crash()
			}
			// An error cannot wait for a probe, so it names only the voters that gossip misses. The last
			// process needs longer for two than for one, because no other confirms its suspicion.
			w.Within(25*time.Second, "gossip misses both", func() bool {
				return !slices.ContainsFunc(w.Members[0].Cluster().Status().Members, func(m distlock.Member) bool {
					return m.Name != w.Members[0].Config.Name && m.State != distlock.Failed
				})
			})
			d.shows(w.Members[0])
			return w.Members
		})
		d.during("m1 and m2 start again, but with empty directories.", func() []*world.Member {
			for _, m := range lost {
				world.OnDisk(m)
				m.Config.JoinTimeout = time.Hour
				m.Begin()
			}
			time.Sleep(time.Minute)
			d.shows(w.Members[0])
			return w.Members
		})
		d.during("m0 is restarted, with its directory.", func() []*world.Member {
			w.Members[0].Crash()
			w.Members[0].Config.JoinTimeout = time.Hour
			w.Members[0].Begin()
			time.Sleep(time.Minute)
			return w.Members
		})
		d.during("An operator creates the file reform in the DataDir of m0.", func() []*world.Member {
			reformByFile(w.Members[0], "m1", "m2")
			for _, m := range w.Members {
				<-m.Joining.Done
			}
			return w.Members
		})
		d.compare("directories.txt")
	})
}

// Two voters restart with empty directories, one shortly after the other. Gossip still lists their
// previous instances as alive.
func TestVirtualLogOfEmptyDirectoriesComesSoon(t *testing.T) {
	world.Run(t, 4, func(w *world.World) {
		w.Add(3, world.OnDisk)
		w.StartVoters(3)
		for _, m := range w.Members[1:] {
			m.Crash()
		}
		for _, m := range w.Members[1:] {
			world.SleepUpTo(w.Rand, 3*time.Second)
			world.OnDisk(m)
			m.Config.JoinTimeout = time.Hour
			m.Begin()
		}
		w.Within(5*time.Second, "the log says that both directories are empty", func() bool {
			return strings.Contains(w.Logs.String(), "no leader: no locks can be granted; the missing voters are running again, but with empty data directories")
		})
	})
}

// The last voter's gossip needs long to mark the three others as failed. All log lines still give
// the time of the failure.
func TestVirtualLogKeepsTheTimeOfAFailure(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		w.Add(4, world.OnDisk)
		w.StartVoters(3)
		time.Sleep(3 * time.Second)
		for _, m := range w.Others(w.Leader()) {
			m.Crash()
		}
		time.Sleep(45 * time.Second)
		times := regexp.MustCompile(`since \d\d:\d\d:\d\d`).FindAllString(w.Logs.String(), -1)
		if len(times) < 4 || len(slices.Compact(slices.Clone(times))) != 1 {
			w.Errorf("the log has %q; want two lines with one time", times)
		}
	})
}

// A process with a DataDir knows its cluster, and sees no leader if all peers reject it. The error
// of Join names the rejection first.
func TestVirtualJoinNamesARejectionFirst(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.OnDisk)
		w.StartVoters(3)
		m := w.Members[2]
		m.Crash()
		for _, other := range w.Running() {
			other.Crash()
			other.Config.Group = "other"
			world.OnDisk(other)
			other.Begin()
		}
		err := fmt.Sprint(m.Join(w.Until(5 * time.Second)))
		if i := strings.Index(err, `"other"`); i < 0 || i > strings.Index(err, "the cluster has no leader") {
			w.Errorf("join: %s", err)
		}
	})
}

func TestVirtualLogsOfAnotherGroup(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		d := &goldenLog{w: w}
		w.Add(2, world.Restarts, func(m *world.Member) {
			m.Config.Group, m.Config.SessionTTL, m.Config.Expect = "shop", 10*time.Second, 2
		})
		right, wrong := w.Members[0], w.Members[1]
		d.during("m0 starts, then m1. Their Groups are shop and shopp.", func() []*world.Member {
			right.Begin()
			time.Sleep(5 * time.Second)
			wrong.Config.Group, wrong.Config.JoinTimeout = "shopp", 12*time.Second
			wrong.Begin()
			<-wrong.Joining.Done
			w.Logs.Add(wrong.Index, fmt.Sprintf("Join returns: %v", wrong.Joining.Err))
			return w.Members
		})
		d.during("m1 starts again, with the Group shop.", func() []*world.Member {
			wrong.Config.Group = "shop"
			wrong.Begin()
			<-wrong.Joining.Done
			<-right.Joining.Done
			return w.Members
		})
		d.compare("group.txt")
	})
}

// A voter with a hanging disk cannot vote, and stops if the disk hangs for long.
func TestVirtualLogsOfHangingDisks(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		d := &goldenLog{w: w}
		var leader atomic.Pointer[world.Member] // nil until the disks of the others hang
		repaired := make(chan struct{})
		w.Add(3, world.Restarts, world.OnDisk, func(m *world.Member) {
			m.Config.Group, m.Config.SessionTTL = "shop", 10*time.Second
			m.Hooks.Store = func(s store.Store) store.Store {
				return hangingStore{Store: s, hangs: func() bool { l := leader.Load(); return l != nil && l != m }, repaired: repaired}
			}
		})
		w.StartVoters(3)
		time.Sleep(time.Minute)
		d.during("The disks of m0 and m1 hang. The leader is m2.", func() []*world.Member {
			leader.Store(w.Leader())
			order := append(w.Others(leader.Load()), leader.Load())
			time.Sleep(5 * time.Second)
			for _, m := range order {
				d.shows(m)
			}
			time.Sleep(time.Minute)
			for _, m := range order {
				d.shows(m)
			}
			return order
		})
		close(repaired)
		d.compare("disks.txt")
	})
}

// hangingStore blocks each write for which hangs returns true, until repaired is closed.
type hangingStore struct {
	store.Store
	hangs    func() bool
	repaired chan struct{}
}

func (s hangingStore) StoreLogs(logs []*raft.Log) error {
	if s.hangs() {
		<-s.repaired
	}
	return s.Store.StoreLogs(logs)
}

func TestVirtualLogsOfAGracePeriod(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		d := &goldenLog{w: w}
		w.Add(3, world.Restarts, func(m *world.Member) {
			m.Config.Group, m.Config.SessionTTL, m.Config.JoinTimeout = "shop", 10*time.Second, 5*time.Second
		})
		dns := new(registry)
		dns.serve(w)
		d.during("Three processes start. Join returns before the grace period ends.", func() []*world.Member {
			w.StartVoters(3)
			d.shows(w.Leader())
			return w.LeaderFirst()
		})
		d.during("Discover lists two more addresses, which do not answer.", func() []*world.Member {
			w.Net.Isolate("10.0.0.8")
			w.Net.Isolate("10.0.0.9")
			dns.set(append(slices.Clone(w.Peers), "10.0.0.8:7950", "10.0.0.9:7950")...)
			time.Sleep(40 * time.Second)
			d.shows(w.Leader())
			return w.LeaderFirst()
		})
		d.during("An operator calls Reform.", func() []*world.Member {
			w.Succeeds(w.Leader().Cluster().Reform(w.Until(time.Second)))
			waitReady(w, w.Leader().Cluster())
			return w.LeaderFirst()
		})
		d.compare("graceperiod.txt")
	})
}

// hookedHandler simulates a user's log handler. It calls hook for each record.
type hookedHandler struct {
	slog.Handler
	hook *atomic.Pointer[func()]
}

func (h hookedHandler) Handle(ctx context.Context, r slog.Record) error {
	if f := h.hook.Load(); f != nil {
		(*f)()
	}
	return h.Handler.Handle(ctx, r)
}

func (h hookedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return hookedHandler{h.Handler.WithAttrs(attrs), h.hook}
}

// A user's logger may block, as on a full pipe, or call back into the Cluster. An isolated holder
// must still give up its locks in time, including a detached one. Its calls respect their contexts,
// and Close works. The others elect a leader and get the keys.
//
// This test hangs if the library logs while it holds a mutex, because virtual time then stops.
func TestVirtualLoggersThatBlockOrAskBack(t *testing.T) {
	t.Parallel()
	for _, blocks := range []bool{true, false} {
		name := "asks back"
		if blocks {
			name = "blocks"
		}
		t.Run(name, func(t *testing.T) {
			world.Run(t, 2, func(w *world.World) {
				var hook atomic.Pointer[func()]
				w.Add(3, world.AcceptsLongLocks, func(m *world.Member) { m.Config.Logger = slog.New(hookedHandler{m.Config.Logger.Handler(), &hook}) })
				w.StartVoters(3)
				holder := w.Leader()
				l := holder.Lock("k")
				d, err := holder.Cluster().Lock(w.Until(time.Second), "d", distlock.Detached(5*time.Second))
				if err != nil {
					w.Fatalf("lock: %v", err)
				}
				end, called := make(chan struct{}), make(chan struct{}, 1)
				f := func() {
					select {
					case called <- struct{}{}:
					default:
					}
					if blocks {
						<-end
						return
					}
					for _, m := range w.Members {
						if c := m.Cluster(); c != nil {
							_ = c.Status()
						}
					}
					_, _ = l.Err(), d.Err()
				}
				hook.Store(&f)
				defer close(end)
				w.Net.Isolate(holder.IP)
				began := time.Now()
				c := holder.Cluster()
				<-l.Done()
				if took := time.Since(began); took > 2*time.Second || !errors.Is(l.Err(), distlock.ErrSessionLost) {
					w.Errorf("the lock ended after %s with %v", took, l.Err())
				}
				<-called
				if _, err := c.Lock(w.Until(time.Second), "other"); !errors.Is(err, context.DeadlineExceeded) {
					w.Errorf("Lock of a partitioned member: %v", err)
				}
				for _, key := range []string{"k", "d"} {
					next, err := w.Others(holder)[0].Cluster().Lock(w.Until(20*time.Second), key)
					if err != nil {
						w.Fatalf("%s is not granted again: %v", key, err)
					}
					if key == "d" && d.Err() == nil {
						w.Errorf("the detached lock is held twice")
					}
					w.Unlock(next)
				}
				if took := time.Since(began); took < 4*time.Second || !errors.Is(d.Err(), distlock.ErrSessionLost) {
					w.Errorf("the detached lock was lost with %v, and its key was free after %s", d.Err(), took)
				}
				began = time.Now()
				if err := d.Unlock(w.Until(time.Second)); !errors.Is(err, distlock.ErrNotHeld) {
					w.Errorf("Unlock of a lost lock: %v", err)
				}
				for _, m := range w.Members {
					m.Cluster().Close()
				}
				if took := time.Since(began); took > 15*time.Second {
					w.Errorf("to close all of them took %s", took)
				}
			})
		})
	}
}
