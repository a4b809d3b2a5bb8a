package cluster_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// giveUpAfter ends a Join that cannot succeed. The process has found the reason by then.
const giveUpAfter = 4 * time.Second

// tree lists all paths below dir, with a hash of each file.
func tree(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			fmt.Fprintln(&b, path)
			return err
		}
		data, err := os.ReadFile(path)
		if filepath.Base(path) == "distlock.lock" { // changes with each owner of the directory
			data = nil
		}
		fmt.Fprintf(&b, "%s %x\n", path, sha256.Sum256(data))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// usedDir returns a DataDir that a member of group has used.
func usedDir(t *testing.T, group string, env testhook.Environment) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "used")
	c, err := joinIn(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, DataDir: dir, Group: group, Name: "m"}, env)
	if err != nil {
		t.Fatal(err)
	}
	mustUnlock(t, t.Context(), mustLock(t, t.Context(), c, "k"))
	c.Close()
	return dir
}

func raiseIdentityVersion(t *testing.T, identity string) {
	t.Helper()
	p, err := os.ReadFile(identity)
	if err != nil {
		t.Fatal(err)
	}
	body := p[:len(p)-4]
	binary.BigEndian.PutUint32(body[4:], binary.BigEndian.Uint32(body[4:])+1)
	p = binary.BigEndian.AppendUint32(body, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(identity, p, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Each Join error names the problem, its object and the remedy. A failed Join changes nothing.
func TestFailedJoin(t *testing.T) {
	for _, c := range []struct {
		name    string
		setup   func(t *testing.T, cfg *distlock.Config, env *testhook.Environment)
		is      []error
		phrases []string // $bind, $dir and $peer are expanded
		grows   bool     // the directory may change
		held    bool     // the test occupies the port
		real    bool     // the error comes from the system's sockets
	}{
		{
			name: "TCP port in use",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				l, err := net.Listen("tcp", cfg.Bind)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { l.Close() })
			},
			phrases: []string{"Config.Bind", "$bind", "another process", "port 0", "Peers"},
			held:    true,
			real:    true,
		},
		{
			name: "UDP port in use",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				p, err := net.ListenPacket("udp", cfg.Bind)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { p.Close() })
			},
			phrases: []string{"Config.Bind", "$bind", "another process", "port 0", "Peers"},
			held:    true,
			real:    true,
		},
		{
			name: "another machine's address",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				// With port 0, the leak check would match every listener.
				cfg.Bind, cfg.Insecure = strings.Replace(cfg.Bind, "127.0.0.1", "203.0.113.77", 1), true
			},
			phrases: []string{"Config.Bind", "$bind", "no interface", "Advertise"},
			real:    true,
		},
		{
			name: "Expect never met",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.Expect, cfg.JoinTimeout = 3, giveUpAfter
			},
			is:      []error{distlock.ErrNoQuorum, context.DeadlineExceeded},
			phrases: []string{`"m"`, "sees 1 of the 3", "missing: $peer", "Peers", "TCP and UDP"},
		},
		{
			name: "a name that is taken",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				other, err := tryJoin(t, distlock.Config{Name: cfg.Name, Bind: freePorts(t, 1)[0], Expect: 1, Insecure: true, SessionTTL: 2 * fixture.MinSessionTTL})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { other.Close() })
				cfg.Peers, cfg.SessionTTL = []string{other.Status().Addr}, 2*fixture.MinSessionTTL
				cfg.Expect = 2 // with 1, a slow reply would let it bootstrap its own cluster
			},
			is:      []error{distlock.ErrNameTaken},
			phrases: []string{`"m"`, "unique name"},
			grows:   true, // the process has stored its cluster by then
		},
		{
			name: "cancelled",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.Expect, cfg.JoinTimeout = 3, time.Minute // the test cancels Join much earlier
			},
			is:      []error{distlock.ErrNoQuorum, context.Canceled},
			phrases: []string{"sees 1 of the 3"},
		},
		{
			name: "a peer's name that can't be resolved",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.Expect, cfg.JoinTimeout, cfg.Peers = 2, giveUpAfter, []string{"nowhere.invalid:7950"}
			},
			is:      []error{distlock.ErrNoQuorum, context.DeadlineExceeded},
			phrases: []string{"sees 1 of the 2", "nowhere.invalid", "Peers"},
		},
		{
			name: "peers on other machines, but a Bind that they cannot reach",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.Expect, cfg.JoinTimeout, cfg.Peers = 2, giveUpAfter, []string{"nowhere.invalid:7950"}
			},
			is:      []error{distlock.ErrNoQuorum},
			phrases: []string{"other machines cannot reach 127.0.0.1:", "set Bind"},
		},
		{
			name: "Discover fails",
			setup: func(_ *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.Expect, cfg.JoinTimeout, cfg.Peers = 2, giveUpAfter, nil
				cfg.Discover = func(context.Context) ([]string, error) { return nil, errors.New("the registry is down") }
			},
			is:      []error{distlock.ErrNoQuorum, context.DeadlineExceeded},
			phrases: []string{"sees 1 of the 2", "Config.Discover", "the registry is down"},
		},
		{
			name: "DataDir is a file",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = filepath.Join(t.TempDir(), "file")
				if err := os.WriteFile(cfg.DataDir, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			},
			phrases: []string{"Config.DataDir", "$dir", "create and write"},
		},
		{
			name: "DataDir below a file",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				file := filepath.Join(t.TempDir(), "file")
				if err := os.WriteFile(file, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				cfg.DataDir = filepath.Join(file, "below")
			},
			phrases: []string{"Config.DataDir", "$dir", "create and write"},
		},
		{
			name: "DataDir with foreign files",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = t.TempDir()
				if err := os.WriteFile(filepath.Join(cfg.DataDir, "thesis.tex"), []byte("\\begin"), 0o600); err != nil {
					t.Fatal(err)
				}
			},
			phrases: []string{"Config.DataDir", "$dir", "thesis.tex", "empty directory"},
		},
		{
			name: "DataDir of another group",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = usedDir(t, "orders", testhook.Machine())
			},
			is:      []error{distlock.ErrInvalid},
			phrases: []string{"Config.DataDir", "$dir", `"orders"`, `"distlock"`, "another directory"},
		},
		{
			name: "DataDir in use",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = t.TempDir()
				other, err := tryJoin(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, DataDir: cfg.DataDir})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() {
					// The first process must be unaffected.
					mustUnlock(t, context.Background(), mustLock(t, context.Background(), other, "k"))
					other.Close()
				})
			},
			is:      []error{store.ErrLocked},
			phrases: []string{"Config.DataDir", "$dir", fmt.Sprintf("process %d", os.Getpid()), "its own directory"},
			grows:   true,
		},
		{
			name: "an identity of a version from the future",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = usedDir(t, fixture.DefaultGroup, testhook.Machine())
				raiseIdentityVersion(t, filepath.Join(cfg.DataDir, "identity"))
			},
			phrases: []string{"Config.DataDir", "$dir", "newer version", "upgrade"},
		},
		{
			name: "a corrupt identity",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = usedDir(t, fixture.DefaultGroup, testhook.Machine())
				flip(t, filepath.Join(cfg.DataDir, "identity"), 20)
			},
			phrases: []string{"Config.DataDir", "$dir", "identity", "corrupt", "move the directory aside"},
		},
		{
			name: "a corrupt log",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = usedDir(t, fixture.DefaultGroup, testhook.Machine())
				flipData(t, filepath.Join(cfg.DataDir, "raft.db"))
			},
			phrases: []string{"$dir", "raft.db", "corrupt", "move the directory aside"},
		},
		{
			name: "a log that is gone",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				cfg.DataDir = usedDir(t, fixture.DefaultGroup, testhook.Machine())
				if err := os.Remove(filepath.Join(cfg.DataDir, "raft.db")); err != nil {
					t.Fatal(err)
				}
			},
			phrases: []string{"$dir", "raft.db", "gone", "move the directory aside"},
		},
		{
			name: "an entry of a version from the future",
			setup: func(t *testing.T, cfg *distlock.Config, _ *testhook.Environment) {
				d := &testhook.Disk{Alter: func(logs []*raft.Log) []*raft.Log {
					for i, l := range logs {
						if l.Type == raft.LogCommand && l.Index > 4 {
							later := *l
							later.Data = raftfsm.Entry{Version: raftfsm.Version + 1}.Encode()
							logs[i] = &later
						}
					}
					return logs
				}}
				cfg.DataDir = usedDir(t, fixture.DefaultGroup, d.Under(testhook.Machine()))
			},
			is:      []error{raftfsm.ErrVersion},
			phrases: []string{`"m"`, "entry", "later version", "upgrade this process"},
			grows:   true, // an election is stored before the entry is read
		},
		{
			name: "a store that fails",
			setup: func(_ *testing.T, _ *distlock.Config, env *testhook.Environment) {
				*env = (&testhook.Disk{FailAt: 2}).Under(*env)
			},
			is:      []error{testhook.ErrDisk},
			phrases: []string{`"m"`, "$dir", "check the disk", "restart this process"},
			grows:   true, // the bootstrap promise is stored by then
		},
	} {
		test := func(t *testing.T) {
			ports := freePorts(t, 2)
			top := t.TempDir()
			cfg := distlock.Config{Name: "m", Bind: ports[0], Insecure: true, DataDir: filepath.Join(top, "new", "data"), Logger: testLogger(t)}
			env := testhook.Machine()
			cfg.Expect = 1
			c.setup(t, &cfg, &env)
			if cfg.Expect > 1 && cfg.Peers == nil && cfg.Discover == nil {
				cfg.Peers = []string{cfg.Bind, ports[1]}
			}
			about := filepath.Dir(cfg.DataDir)
			if strings.HasPrefix(cfg.DataDir, top) {
				about = top
			} else if filepath.Base(about) == "file" {
				about = filepath.Dir(about)
			}
			before := tree(t, about)
			bind := cfg.Bind
			leavesNothing(t, func(scope *leakScope) {
				scope.ports = []string{ports[1]}
				if !c.held {
					scope.ports = append(scope.ports, bind)
				}
				if c.name != "DataDir in use" {
					scope.dirs = []string{cfg.DataDir}
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if cfg.JoinTimeout == time.Minute {
					time.AfterFunc(giveUpAfter, cancel)
				}
				joined, err := joinUntil(t, ctx, cfg, env)
				if joined != nil {
					t.Error("Join returned both a Cluster and an error")
					joined.Close()
				}
				if err == nil {
					t.Fatal("Join succeeded")
				}
				t.Log(err)
				r := strings.NewReplacer("$bind", bind, "$dir", strconv.Quote(cfg.DataDir), "$peer", ports[1])
				for _, is := range c.is {
					fixture.WantError(t, "Join", err, is)
				}
				for _, s := range c.phrases {
					if s = r.Replace(s); !strings.Contains(err.Error(), s) {
						t.Errorf("%q does not say %q", err, s)
					}
				}
			})
			if after := tree(t, about); after != before && !c.grows {
				t.Errorf("before:\n%sleft behind:\n%s", before, after)
			}
		}
		if c.real {
			t.Run(c.name, test)
		} else {
			runVirtual(t, c.name, test)
		}
	}
}

// flip changes one byte of a file.
func flip(t *testing.T, path string, at int) {
	t.Helper()
	p, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p[at] ^= 0x10
	if err := os.WriteFile(path, p, 0o600); err != nil {
		t.Fatal(err)
	}
}

// flipData changes a byte of the term in a log.
func flipData(t *testing.T, path string) {
	t.Helper()
	p, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	key, flipped := []byte("CurrentTerm"), 0
	for at := bytes.Index(p, key); at >= 0; flipped++ { // older records have it too
		at += len(key)
		flip(t, path, at)
		if next := bytes.Index(p[at:], key); next >= 0 {
			at += next
		} else {
			at = -1
		}
	}
	if flipped == 0 {
		t.Fatal("no term in the log")
	}
}

// Jumps of the wall clock affect only displayed times. Sessions survive and fences increase, even
// after all members restart with clocks that are years behind.
func TestWallClockThatSteps(t *testing.T) { virtual(t, testWallClockThatSteps) }

func testWallClockThatSteps(t *testing.T) {
	var offset atomic.Int64 // error of the wall clock
	stepped := func(int) testhook.Environment {
		return hooked(node.Hooks{Wall: func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }})
	}
	const (
		year = 365 * 24 * time.Hour
		ttl  = fixture.MinSessionTTL
	)
	ms := newMembersIn(t, 3, stepped, durable(t), func(_ int, c *distlock.Config) { c.SessionTTL = ttl })
	ctx := testContext(t, 60*time.Second)
	first := mustLock(t, ctx, ms.all[0], "first")
	if wall := distlock.Fence(time.Now().Add(-time.Minute).UnixMicro()); first.Fence() < wall {
		t.Errorf("the first fence is %d, less than the clock, %d", first.Fence(), wall)
	}
	last := first.Fence()
	rises := func(when string) {
		t.Helper()
		for i := range ms.all {
			l := mustLock(t, ctx, ms.all[i], fmt.Sprintf("k%d", i))
			if l.Fence() <= last {
				t.Errorf("%s: fence %d after %d", when, l.Fence(), last)
			}
			last = l.Fence()
			mustUnlock(t, ctx, l)
		}
	}
	for _, step := range []time.Duration{-10 * year, 3 * year, 0, -time.Hour} {
		offset.Store(int64(step))
		beyond := time.NewTimer(ttl * 3 / 10) // the four waits together exceed the TTL
		select {
		case <-first.Done():
			t.Fatalf("a lock was lost by a step of %s: %v", step, first.Err())
		case <-beyond.C:
		}
		rises(fmt.Sprintf("stepped by %s", step))
	}
	wantHeld(t, ctx, ms.all[1], first)
	offset.Store(-int64(20 * year))
	for i := range ms.all {
		ms.crash(i)
	}
	ms.joinAll()
	rises("restarted 20 years earlier")
}

// When Join times out, its error names the processes that it saw and the missing ones.
func TestExpectNeverMet(t *testing.T) { virtual(t, testExpectNeverMet) }

func testExpectNeverMet(t *testing.T) {
	ports := freePorts(t, 3)
	config := func(i int, timeout time.Duration) distlock.Config {
		return distlock.Config{Name: fmt.Sprintf("m%d", i), Bind: ports[i], Peers: ports[:3], Expect: 3, Insecure: true, JoinTimeout: timeout}
	}
	leavesNothing(t, func(scope *leakScope) {
		var joins sync.WaitGroup
		for i := range 2 {
			cfg := config(i, 4*time.Second)
			cfg.DataDir = filepath.Join(t.TempDir(), "d")
			scope.add(cfg)
			joins.Go(func() {
				_, err := tryJoin(t, cfg)
				fixture.WantError(t, cfg.Name, err, distlock.ErrNoQuorum, "sees 2 of the 3", `"m0", "m1"`, "missing: "+ports[2])
				fixture.WantError(t, cfg.Name, err, context.DeadlineExceeded)
				if strings.Contains(err.Error(), ports[0]) || strings.Contains(err.Error(), ports[1]) {
					t.Errorf("a visible process is reported as missing: %v", err)
				}
				if _, err := os.Stat(cfg.DataDir); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("DataDir should not exist: %v", err)
				}
			})
		}
		joins.Wait()
	})
}

// Three processes find each other through a file that is filled only after they have started.
func TestPeersFile(t *testing.T) { virtual(t, testPeersFile) }

func testPeersFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "peers")
	read := distlock.PeersFile(file)
	if _, err := read(t.Context()); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), strconv.Quote(file)) {
		t.Errorf("a file that is not there: %v", err)
	}
	write := func(text string) { // atomically, like a deployment tool
		if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
			t.Error(err)
		}
		// Windows refuses to replace the file at a moment at which a process reads it.
		ctx := testContext(t, 10*time.Second)
		err := os.Rename(file+".new", file)
		for err != nil && ctx.Err() == nil {
			waitABit(ctx)
			err = os.Rename(file+".new", file)
		}
		if err != nil {
			t.Error(err)
		}
	}
	write("# nobody yet\r\n")
	var once sync.Once
	asked := make(chan struct{})
	ms := &members{t: t, all: make([]*distlock.Cluster, 3)}
	t.Cleanup(ms.closeAll)
	for i, addr := range freePorts(t, 3) {
		ms.configs = append(ms.configs, distlock.Config{
			Insecure: true,
			Name:     fmt.Sprintf("m%d", i), Bind: addr, Logger: testLogger(t).With("m", i),
			Discover: func(ctx context.Context) ([]string, error) {
				peers, err := read(ctx)
				if i == 1 && err == nil && len(peers) == 0 {
					once.Do(func() { close(asked) })
				}
				return peers, err
			},
		})
		ms.envs = append(ms.envs, testhook.Machine())
	}
	go func() { // ends after m1 has first read the file
		<-asked
		write(fmt.Sprintf("# three shops\r\n%s\r\n\r\n%s # the second\r\n%s", ms.configs[0].Bind, ms.configs[1].Bind, ms.configs[2].Bind))
	}()
	ms.joinAll()
	ctx := testContext(t, 30*time.Second)
	for _, c := range ms.all {
		mustUnlock(t, ctx, mustLock(t, ctx, c, "k"))
	}
}
