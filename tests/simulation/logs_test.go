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
	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/internal/replica/store"
)

var update = flag.Bool("update", false, "rewrite testdata/logs")

// goldenLog collects the records above debug level, with one paragraph per situation, for
// comparison with a file in testdata/logs. Review that file when you change a message: an on-call
// engineer sees only these records.
type goldenLog struct {
	w    *world
	text strings.Builder
}

// during adds the records that are logged while f runs. The leader differs between runs, so f
// returns the processes in the order in which they are renamed to m0, m1 and so on.
func (d *goldenLog) during(situation string, f func() []*member) {
	d.w.t.Helper()
	began := time.Since(d.w.began)
	d.w.logs.take()
	order := f()
	time.Sleep(time.Second) // another goroutine hands over the records
	var names []string
	for i, m := range order {
		names = append(names, m.cfg.Name, fmt.Sprintf("<%d>", i), m.ip+":", d.w.members[i].ip+":")
		if m.cfg.DataDir != "" {
			names = append(names, m.cfg.DataDir, "/var/lib/shop")
		}
	}
	rename := strings.NewReplacer(names...)
	records := make([]strings.Builder, len(order))
	for _, l := range d.w.logs.take() {
		if l.member < 0 || l.record != nil && l.record.Level < slog.LevelInfo {
			continue
		}
		i := slices.Index(order, d.w.members[l.member])
		text := varies.ReplaceAllString(rename.Replace(l.String()), "$1…")
		if len(text) > 120 {
			text = strings.Replace(text, " distlock=", "\n                 distlock=", 1)
		}
		fmt.Fprintf(&records[i], "%2.f min  m%d  %s", (l.at - began).Truncate(time.Minute).Minutes(), i, number.ReplaceAllString(text, "m$1"))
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
func (d *goldenLog) shows(m *member) {
	_, err := m.cluster().Lock(d.w.until(time.Second), "sku-42")
	d.w.logs.add(m.i, fmt.Sprintf("Lock returns: %v", err))
	d.w.logs.add(m.i, fmt.Sprintf("Status().Reason: %s", m.cluster().Status().Reason))
}

// compare checks the log against a golden file, or rewrites the file if -update is set.
func (d *goldenLog) compare(name string) {
	d.w.t.Helper()
	path := filepath.Join("testdata", "logs", name)
	got := strings.TrimSpace(d.text.String()) + "\n"
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			d.w.fatalf("%v", err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil || got != string(want) {
		d.w.errorf("%s (%v): run %s -update and review the difference; logged:\n%s", path, err, d.w.rerun(), got)
	}
}

// leaderFirst returns the running processes, the leader first.
func (w *world) leaderFirst() []*member {
	leader := w.leader()
	return append([]*member{leader}, w.others(leader)...)
}

func TestLongLogs(t *testing.T) {
	onlyInLongTier(t)
	idle := 10 * time.Minute
	if *update { // an idle hour is too slow for every run
		idle = time.Hour
	}
	virtualSeeds(t, []uint64{1}, func(w *world) {
		d := &goldenLog{w: w}
		restart := func() {
			w.startVoters(3)
			time.Sleep(30 * time.Second) // the leader removes the dead voters
		}
		w.add(3, restarts, func(m *member) { m.cfg.Group, m.cfg.SessionTTL = "shop", 10*time.Second })
		d.during("Three processes start.", func() []*member {
			w.startVoters(3)
			return w.leaderFirst()
		})
		d.during("The cluster is idle.", func() []*member {
			time.Sleep(idle)
			return w.leaderFirst()
		})
		d.during("The processes are restarted one by one, the leader m0 last.", func() []*member {
			order := w.leaderFirst()
			for _, m := range slices.Backward(order) {
				if err := m.leave(w.until(time.Minute)); err != nil {
					w.errorf("%s: leave: %v", m.cfg.Name, err)
				}
				w.start()
				w.within(time.Minute, "it is ready", func() bool { return testhook.Inspect(m.cluster()).RoleStable(w.until(time.Second)) == nil })
			}
			after := w.leaderFirst()
			return append(order[:1], slices.DeleteFunc(after, func(m *member) bool { return m == order[0] })...)
		})
		d.during("m2 is killed. It held a lock.", func() []*member {
			order := w.leaderFirst()
			defer runtime.KeepAlive(order[2].lock("m2's")) // or the log would call it forgotten
			order[2].crash()
			time.Sleep(time.Minute)
			return order
		})
		d.during("m2 starts again.", func() []*member {
			restart()
			return w.leaderFirst()
		})
		d.during("The leader m0 is killed.", func() []*member {
			dead := w.leader()
			dead.crash()
			time.Sleep(time.Minute)
			return append([]*member{dead}, w.leaderFirst()...)
		})
		restart()
		d.during("m0 and m1 are killed, and nobody starts them for half an hour. m2 held a lock.", func() []*member {
			defer runtime.KeepAlive(w.members[2].lock("m2's")) // or the log would call it forgotten
			w.members[0].crash()
			w.members[1].crash()
			time.Sleep(30 * time.Minute)
			return w.members
		})
		d.during("m0 and m1 start again.", func() []*member {
			// A start that takes a second logs more, so this one must not just miss a regular check of m2.
			time.Sleep(400 * time.Millisecond)
			restart()
			return w.members // the process with the lowest name bootstraps the next cluster
		})
		d.during("All processes leave, the leader m0 last.", func() []*member {
			order := w.leaderFirst()
			for _, m := range slices.Backward(order) {
				if err := m.leave(w.until(time.Minute)); err != nil {
					w.errorf("%s: leave: %v", m.cfg.Name, err)
				}
			}
			return order
		})
		d.compare("three.txt")
	})
}

func TestVirtualLogsOfTen(t *testing.T) {
	virtual(t, 1, func(w *world) {
		d := &goldenLog{w: w}
		w.add(10, restarts, func(m *member) { m.cfg.Group, m.cfg.Expect = "shop", 10 })
		d.during("Ten processes start.", func() []*member {
			w.startVoters(3)
			return w.leaderFirst()
		})
		d.compare("ten.txt")
	})
}

// Durable voters that have lost their directories are new servers.
func TestLongLogsOfLostDirectories(t *testing.T) {
	onlyInLongTier(t)
	virtualSeeds(t, []uint64{1}, func(w *world) {
		d := &goldenLog{w: w}
		w.add(3, restarts, onDisk, func(m *member) { m.cfg.Group, m.cfg.SessionTTL = "shop", 10*time.Second })
		w.startVoters(3)
		time.Sleep(time.Minute)
		lost := w.members[1:]
		d.during("m1 and m2 are killed.", func() []*member {
			for _, m := range lost {
				m.crash()
			}
			// An error cannot wait for a probe, so it names only the voters that gossip misses. The last
			// process needs longer for two than for one, because no other confirms its suspicion.
			w.within(25*time.Second, "gossip misses both", func() bool {
				return !slices.ContainsFunc(w.members[0].cluster().Status().Members, func(m distlock.Member) bool {
					return m.Name != w.members[0].cfg.Name && m.State != distlock.Failed
				})
			})
			d.shows(w.members[0])
			return w.members
		})
		d.during("m1 and m2 start again, but with empty directories.", func() []*member {
			for _, m := range lost {
				onDisk(m)
				m.cfg.JoinTimeout = time.Hour
				m.begin()
			}
			time.Sleep(time.Minute)
			d.shows(w.members[0])
			return w.members
		})
		d.during("m0 is restarted, with its directory.", func() []*member {
			w.members[0].crash()
			w.members[0].cfg.JoinTimeout = time.Hour
			w.members[0].begin()
			time.Sleep(time.Minute)
			return w.members
		})
		d.during("An operator creates the file reform in the DataDir of m0.", func() []*member {
			if err := os.WriteFile(filepath.Join(w.members[0].cfg.DataDir, "reform"), nil, 0o600); err != nil {
				w.fatalf("%v", err)
			}
			for _, m := range w.members {
				<-m.joining.done
			}
			return w.members
		})
		d.compare("directories.txt")
	})
}

// Two voters restart with empty directories, one shortly after the other. Gossip still lists their
// previous instances as alive.
func TestVirtualLogOfEmptyDirectoriesComesSoon(t *testing.T) {
	virtual(t, 4, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		for _, m := range w.members[1:] {
			m.crash()
		}
		for _, m := range w.members[1:] {
			sleepUpTo(w.rng, 3*time.Second)
			onDisk(m)
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		w.within(5*time.Second, "the log says that both directories are empty", func() bool {
			return strings.Contains(w.logs.String(), "no leader: no locks can be granted; the missing voters are running again, but with empty data directories")
		})
	})
}

// The last voter's gossip needs long to mark the three others as failed. All log lines still give
// the time of the failure.
func TestVirtualLogKeepsTheTimeOfAFailure(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(4, onDisk)
		w.startVoters(3)
		time.Sleep(3 * time.Second)
		for _, m := range w.others(w.leader()) {
			m.crash()
		}
		time.Sleep(45 * time.Second)
		times := regexp.MustCompile(`since \d\d:\d\d:\d\d`).FindAllString(w.logs.String(), -1)
		if len(times) < 4 || len(slices.Compact(slices.Clone(times))) != 1 {
			w.errorf("the log has %q; want two lines with one time", times)
		}
	})
}

// A process with a DataDir knows its cluster, and sees no leader if all peers reject it. The error
// of Join names the rejection first.
func TestVirtualJoinNamesARejectionFirst(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, onDisk)
		w.startVoters(3)
		m := w.members[2]
		m.crash()
		for _, other := range w.running() {
			other.crash()
			other.cfg.Group = "other"
			onDisk(other)
			other.begin()
		}
		err := fmt.Sprint(m.join(w.until(5 * time.Second)))
		if i := strings.Index(err, `"other"`); i < 0 || i > strings.Index(err, "the cluster has no leader") {
			w.errorf("join: %s", err)
		}
	})
}

func TestVirtualLogsOfAnotherGroup(t *testing.T) {
	virtual(t, 1, func(w *world) {
		d := &goldenLog{w: w}
		w.add(2, restarts, func(m *member) { m.cfg.Group, m.cfg.SessionTTL, m.cfg.Expect = "shop", 10*time.Second, 2 })
		right, wrong := w.members[0], w.members[1]
		d.during("m0 starts, then m1. Their Groups are shop and shopp.", func() []*member {
			right.begin()
			time.Sleep(5 * time.Second)
			wrong.cfg.Group, wrong.cfg.JoinTimeout = "shopp", 12*time.Second
			wrong.begin()
			<-wrong.joining.done
			w.logs.add(wrong.i, fmt.Sprintf("Join returns: %v", wrong.joining.err))
			return w.members
		})
		d.during("m1 starts again, with the Group shop.", func() []*member {
			wrong.cfg.Group = "shop"
			wrong.begin()
			<-wrong.joining.done
			<-right.joining.done
			return w.members
		})
		d.compare("group.txt")
	})
}

// A voter with a hanging disk cannot vote, and stops if the disk hangs for long.
func TestVirtualLogsOfHangingDisks(t *testing.T) {
	virtual(t, 1, func(w *world) {
		d := &goldenLog{w: w}
		var leader atomic.Pointer[member] // nil until the disks of the others hang
		repaired := make(chan struct{})
		w.add(3, restarts, onDisk, func(m *member) {
			m.cfg.Group, m.cfg.SessionTTL = "shop", 10*time.Second
			m.hooks.Store = func(s store.Store) store.Store {
				return hangingStore{Store: s, hangs: func() bool { l := leader.Load(); return l != nil && l != m }, repaired: repaired}
			}
		})
		w.startVoters(3)
		time.Sleep(time.Minute)
		d.during("The disks of m0 and m1 hang. The leader is m2.", func() []*member {
			leader.Store(w.leader())
			order := append(w.others(leader.Load()), leader.Load())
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
	virtual(t, 1, func(w *world) {
		d := &goldenLog{w: w}
		w.add(3, restarts, func(m *member) {
			m.cfg.Group, m.cfg.SessionTTL, m.cfg.JoinTimeout = "shop", 10*time.Second, 5*time.Second
		})
		dns := new(registry)
		dns.serve(w)
		d.during("Three processes start. Join returns before the grace period ends.", func() []*member {
			w.startVoters(3)
			d.shows(w.leader())
			return w.leaderFirst()
		})
		d.during("Discover lists two more addresses, which do not answer.", func() []*member {
			w.net.Isolate("10.0.0.8")
			w.net.Isolate("10.0.0.9")
			dns.set(append(slices.Clone(w.peers), "10.0.0.8:7950", "10.0.0.9:7950")...)
			time.Sleep(40 * time.Second)
			d.shows(w.leader())
			return w.leaderFirst()
		})
		d.during("An operator calls Reform.", func() []*member {
			w.succeeds(w.leader().cluster().Reform(w.until(time.Second)))
			w.waitReady(w.leader().cluster())
			return w.leaderFirst()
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
			virtual(t, 2, func(w *world) {
				var hook atomic.Pointer[func()]
				w.add(3, func(m *member) { m.cfg.Logger = slog.New(hookedHandler{m.cfg.Logger.Handler(), &hook}) })
				w.startVoters(3)
				holder := w.leader()
				l := holder.lock("k")
				d, err := holder.cluster().Lock(w.until(time.Second), "d", distlock.Detached(5*time.Second))
				if err != nil {
					w.fatalf("lock: %v", err)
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
					for _, m := range w.members {
						if c := m.cluster(); c != nil {
							_ = c.Status()
						}
					}
					_, _ = l.Err(), d.Err()
				}
				hook.Store(&f)
				defer close(end)
				w.net.Isolate(holder.ip)
				began := time.Now()
				c := holder.cluster()
				<-l.Done()
				if took := time.Since(began); took > 2*time.Second || !errors.Is(l.Err(), distlock.ErrSessionLost) {
					w.errorf("the lock ended after %s with %v", took, l.Err())
				}
				<-called
				if _, err := c.Lock(w.until(time.Second), "other"); !errors.Is(err, context.DeadlineExceeded) {
					w.errorf("Lock of a partitioned member: %v", err)
				}
				for _, key := range []string{"k", "d"} {
					next, err := w.others(holder)[0].cluster().Lock(w.until(20*time.Second), key)
					if err != nil {
						w.fatalf("%s is not granted again: %v", key, err)
					}
					if key == "d" && d.Err() == nil {
						w.errorf("the detached lock is held twice")
					}
					w.unlock(next)
				}
				if took := time.Since(began); took < 4*time.Second || !errors.Is(d.Err(), distlock.ErrSessionLost) {
					w.errorf("the detached lock was lost with %v, and its key was free after %s", d.Err(), took)
				}
				began = time.Now()
				if err := d.Unlock(w.until(time.Second)); !errors.Is(err, distlock.ErrNotHeld) {
					w.errorf("Unlock of a lost lock: %v", err)
				}
				for _, m := range w.members {
					m.cluster().Close()
				}
				if took := time.Since(began); took > 15*time.Second {
					w.errorf("to close all of them took %s", took)
				}
			})
		})
	}
}
