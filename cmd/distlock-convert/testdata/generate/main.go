// Command generate writes the converter's fixtures. It must be built with v0.0.1:
//
//	git worktree add ../old efbe60c
//	cp -r cmd/distlock-convert/testdata/generate ../old
//	go -C ../old run ./generate "$PWD/fixtures"
//	tar -C fixtures -cjf cmd/distlock-convert/testdata/efbe60c.tar.bz2 crashed replaced
//
// Each fixture contains directories for voters a, b and c and a process named client, plus
// grants.json, which lists the results that callers received.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

var ctx = context.Background()

type grant struct {
	Fence  distlock.Fence
	Handle distlock.Handle
}

type fixture struct {
	dir             string
	port            int
	a, b, c, client *distlock.Cluster
	grants          map[string]grant // by the lock's name in the tests
}

func main() {
	crashed(start(filepath.Join(os.Args[1], "crashed"), 3611))
	replaced(start(filepath.Join(os.Args[1], "replaced"), 3621))
}

// crashed has a snapshot and a log tail. Voter c stops before the tail, and the others stop while
// their sessions hold locks and wait.
func crashed(f *fixture) {
	hour := distlock.Detached(time.Hour)
	f.lock(f.a, "snapshot", hour, distlock.Value([]byte("in the snapshot")), distlock.Caller())
	f.lock(f.client, "released", hour)
	extended := f.lock(f.b, "extended", distlock.Detached(time.Minute))
	f.lock(f.a, "adopted", hour, distlock.Cooldown(4*time.Hour))
	f.lock(f.b, "forced", distlock.Cooldown(2*time.Hour))
	check(f.a.ForceUnlock(ctx, "forced"))
	for !f.hasSnapshots() {
		check(must(f.a.Lock(ctx, "filler")).Unlock(ctx))
	}
	if f.c.Status().Leader == "c" {
		panic("c leads, so it would not fall behind; run again")
	}
	check(f.c.Close())

	f.lock(f.client, "tail", hour, distlock.Value([]byte("in the tail")), distlock.Cooldown(5*time.Hour))
	check(f.a.Release(ctx, f.grants["released"].Handle))
	check(extended.Extend(ctx, 48*time.Hour))
	must(f.b.Adopt(ctx, f.grants["adopted"].Handle))
	f.note("all", must(f.a.LockAll(ctx, []string{"all/1", "all/2"}, hour)))
	f.note("shared/1", must(f.a.Lock(ctx, "shared", hour, distlock.Shared())))
	f.note("shared/2", must(f.b.Lock(ctx, "shared", hour, distlock.Shared())))
	f.lock(f.a, "semaphore", hour, distlock.Limit(5), distlock.Weight(3))
	f.lock(f.a, "session")
	f.lock(f.client, "session-cooldown", distlock.Cooldown(3*time.Hour))

	// The queue decides the fence of this lock.
	first := must(f.a.Lock(ctx, "queued"))
	var queued sync.WaitGroup
	queued.Go(func() { f.lock(f.b, "queued", hour) })
	f.awaitWaiter("queued")
	check(first.Unlock(ctx))
	queued.Wait()

	// These requests are never granted. Each session waits for the other, so that one of them would
	// get a detached lock if the sessions ended one after the other.
	for key, by := range map[string][2]*distlock.Cluster{"awaited/1": {f.a, f.b}, "awaited/2": {f.b, f.a}} {
		f.lock(by[0], key)
		go by[1].Lock(ctx, key, hour)
		f.awaitWaiter(key)
	}
	f.lock(f.a, "short", distlock.Detached(3*time.Second))
	f.lock(f.a, "last")
	f.stop(f.a, f.b, f.client)
}

// replaced has no snapshot. Voter c leaves, and d takes its place.
func replaced(f *fixture) {
	f.lock(f.a, "first", distlock.Detached(time.Hour))
	check(f.client.Leave(ctx))
	d := f.join("d", 4)
	check(f.c.Leave(ctx))
	awaitVoter(d)
	f.lock(d, "last", distlock.Detached(time.Hour))
	f.stop(f.a, f.b, d)
}

func start(dir string, port int) *fixture {
	f := &fixture{dir: dir, port: port, grants: map[string]grant{}}
	var joining sync.WaitGroup
	joining.Go(func() { f.a = awaitVoter(f.join("a", 0)) })
	joining.Go(func() { f.b = awaitVoter(f.join("b", 1)) })
	joining.Go(func() { f.c = awaitVoter(f.join("c", 2)) })
	joining.Wait()
	f.client = f.join("client", 3)
	return f
}

func (f *fixture) join(name string, i int) *distlock.Cluster {
	addr := func(i int) string { return fmt.Sprint("127.0.0.1:", f.port+i) }
	return must(distlock.Join(distlock.Config{
		Name: name, Group: "fixture", Bind: addr(i), Peers: []string{addr(0), addr(1), addr(2)}, Expect: 3,
		NoVote: name == "client", DataDir: filepath.Join(f.dir, name), Secret: "the secret of the fixtures, 32 bytes or more",
	}))
}

func awaitVoter(c *distlock.Cluster) *distlock.Cluster {
	for c.Status().Role != distlock.Voter {
		<-time.After(10 * time.Millisecond)
	}
	return c
}

func (f *fixture) lock(c *distlock.Cluster, key string, opts ...distlock.LockOption) *distlock.Lock {
	return f.note(key, must(c.Lock(ctx, key, opts...)))
}

func (f *fixture) note(name string, l *distlock.Lock) *distlock.Lock {
	f.grants[name] = grant{l.Fence(), l.Handle()}
	return l
}

func (f *fixture) awaitWaiter(key string) {
	for len(must(f.a.Locks(ctx, key))[0].Waiters) == 0 {
		<-time.After(time.Millisecond)
	}
}

func (f *fixture) hasSnapshots() bool {
	complete := must(filepath.Glob(filepath.Join(f.dir, "?", "snapshots", "*[0-9]")))
	return len(complete) == 3
}

// stop stops the processes as a crash would, and writes grants.json.
func (f *fixture) stop(running ...*distlock.Cluster) {
	var closing sync.WaitGroup
	for _, c := range running {
		closing.Go(func() { check(c.Close()) })
	}
	closing.Wait()
	check(os.WriteFile(filepath.Join(f.dir, "grants.json"), must(json.MarshalIndent(f.grants, "", "\t")), 0o600))
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
