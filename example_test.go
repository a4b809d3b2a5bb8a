package distlock_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// join starts a single-process cluster for the examples. A real cluster sets Peers.
func join() *distlock.Cluster {
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		panic(err)
	}
	return cluster
}

// joinOnDisk is like join, with a DataDir. A detached lock or cooldown of more than SessionTTL
// needs that, or a Witness.
func joinOnDisk() (_ *distlock.Cluster, cleanUp func()) {
	dir, err := os.MkdirTemp("", "locks")
	if err != nil {
		panic(err)
	}
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1, DataDir: dir})
	if err != nil {
		panic(err)
	}
	return cluster, func() {
		cluster.Close()
		os.RemoveAll(dir)
	}
}

func must(lock *distlock.Lock, err error) *distlock.Lock {
	if err != nil {
		panic(err)
	}
	return lock
}

func ExampleStart() {
	// A real cluster sets Peers instead of Expect.
	cluster, err := distlock.Start(distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()

	// The probes work right away and report what the process is waiting for.
	server := httptest.NewServer(cluster.Handler())
	defer server.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := cluster.WaitReady(ctx); err != nil {
		panic(err)
	}
	fmt.Println(cluster.Status().Ready)
	// Output: true
}

func ExampleConfigFromEnv() {
	// Your deployment sets these variables.
	os.Setenv("DISTLOCK_PEERS", "10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950")
	defer os.Unsetenv("DISTLOCK_PEERS")

	cfg, err := distlock.ConfigFromEnv()
	if err != nil {
		panic(err)
	}
	fmt.Printf("%q\n", cfg.Peers)
	// Output: ["10.0.0.1:7950" "10.0.0.2:7950" "10.0.0.3:7950"]
}

func ExampleCluster_Leave() {
	ctx, cluster := context.Background(), join()
	running := make(chan struct{})
	go cluster.RunSingleton(ctx, "mailer", func(ctx context.Context) error {
		close(running)
		<-ctx.Done()
		fmt.Println("job stopped:", errors.Is(context.Cause(ctx), distlock.ErrLeaving))
		return nil
	})
	<-running

	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // for jobs and held locks
	defer cancel()
	fmt.Println(cluster.Leave(ctx))
	// Output:
	// job stopped: true
	// <nil>
}

func ExampleCluster_LeaveWhenDone() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	cluster := join()
	server := &http.Server{Addr: "127.0.0.1:0"}
	go server.ListenAndServe()

	stop() // simulates the signal
	fmt.Println(cluster.LeaveWhenDone(ctx, 25*time.Second, server.Shutdown))
	// Output: <nil>
}

func ExampleCluster_Handler() {
	cluster := join() // sets neither Operator nor OpenDashboard, so only the probes answer
	defer cluster.Close()
	mux := http.NewServeMux()
	mux.Handle("/debug/locks/", cluster.Handler())
	server := httptest.NewServer(mux) // expose this only to operators and probes
	defer server.Close()

	for _, path := range []string{"/debug/locks/", "/debug/locks/livez", "/debug/locks/metrics"} {
		resp, err := http.Get(server.URL + path)
		if err != nil {
			panic(err)
		}
		resp.Body.Close()
		fmt.Println(path, resp.Status)
	}
	// Output:
	// /debug/locks/ 403 Forbidden
	// /debug/locks/livez 200 OK
	// /debug/locks/metrics 403 Forbidden
}

// Wait bounds the time to acquire the lock, not the time it is held.
func ExampleWait() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "sku-42")).Unlock(ctx)
	err := cluster.Do(ctx, "sku-42", func(context.Context, distlock.Fence) error {
		fmt.Println("this does not run")
		return nil
	}, distlock.Wait(20*time.Millisecond))
	fmt.Println(errors.Is(err, context.DeadlineExceeded))
	// Output: true
}

// A service that receives a fencing token can ask whether the sender still holds the key. The lock
// may be lost right after the check, so prefer a guard that checks and writes atomically.
func ExampleCluster_CheckFence() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "sku-42"))
	fmt.Println(cluster.CheckFence(ctx, "sku-42", lock.Fence()))
	lock.Unlock(ctx)
	fmt.Println(errors.Is(cluster.CheckFence(ctx, "sku-42", lock.Fence()), distlock.ErrStaleFence))
	// Output:
	// <nil>
	// true
}

// Processes with a witness need no Peers: they find each other through its record.
func ExampleWitness() {
	witness := distlocktest.NewWitness() // in production: SQLWitness, or contrib/kubewitness
	secret := rand.Text() + rand.Text()  // in production: from your secret store
	var shops []*distlock.Cluster
	for range 2 {
		shop, err := distlock.Join(distlock.Config{Group: "shop", Bind: "127.0.0.1:0", Witness: witness, Secret: secret})
		if err != nil {
			panic(err)
		}
		defer shop.Close()
		shops = append(shops, shop)
	}
	ctx := context.Background()
	defer must(shops[0].Lock(ctx, "sku-42")).Unlock(ctx)
	_, err := shops[1].TryLock(ctx, "sku-42")
	fmt.Println(errors.Is(err, distlock.ErrBusy))
	// Output: true
}

func ExampleCluster_Lock() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock, err := cluster.Lock(ctx, "sku-42")
	if err != nil {
		panic(err)
	}
	defer lock.Unlock(ctx)
	fmt.Println(lock.Key(), lock.Fence() > 0, lock.Err())
	// Output: sku-42 true <nil>
}

func ExampleCluster_TryLock() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "sku-42")).Unlock(ctx)
	_, err := cluster.TryLock(ctx, "sku-42")
	fmt.Println(errors.Is(err, distlock.ErrBusy))
	// Output: true
}

func ExampleCluster_Do() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	err := cluster.Do(ctx, "sku-42", func(ctx context.Context, fence distlock.Fence) error {
		carried, _ := distlock.FenceFrom(ctx) // ctx has the token and is cancelled if the lock is lost
		fmt.Println(carried == fence)
		return nil
	})
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}

func ExampleCluster_LockAll() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	// Key order doesn't matter: two LockAll calls never deadlock.
	transfer := must(cluster.LockAll(ctx, []string{"account-2", "account-1"}))
	defer transfer.Unlock(ctx)
	fmt.Println(transfer.Keys())
	// Output: [account-2 account-1]
}

func ExampleCluster_DoAll() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	accounts := []string{"account-2", "account-1"}
	err := cluster.DoAll(ctx, accounts, func(ctx context.Context, _ distlock.Fence) error {
		// Pass this lock to SQLGuard.Tx, which admits its token for both accounts.
		fmt.Println(distlock.LockFrom(ctx).Keys())
		return nil
	}, distlock.Wait(5*time.Second))
	fmt.Println(err)
	// Output:
	// [account-2 account-1]
	// <nil>
}

func ExampleShared() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "catalogue", distlock.Shared())).Unlock(ctx)
	defer must(cluster.Lock(ctx, "catalogue", distlock.Shared())).Unlock(ctx) // readers share the key
	// A writer needs exclusive access.
	_, err := cluster.TryLock(ctx, "catalogue")
	fmt.Println(errors.Is(err, distlock.ErrBusy))
	// Output: true
}

func ExampleLimit() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "gpu", distlock.Limit(4))).Unlock(ctx)
	defer must(cluster.Lock(ctx, "gpu", distlock.Limit(4), distlock.Weight(3))).Unlock(ctx)
	_, err := cluster.TryLock(ctx, "gpu", distlock.Limit(4)) // all four are taken
	fmt.Println(errors.Is(err, distlock.ErrBusy))
	// Output: true
}

func ExampleTTL() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "report", distlock.TTL(50*time.Millisecond)))
	<-lock.Done()
	fmt.Println(lock.Err())
	// Output: expired
}

func ExampleLock_Extend() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "report", distlock.TTL(time.Minute)))
	fmt.Println(lock.Extend(ctx, time.Hour)) // the work takes longer than expected
	fmt.Println(lock.Unlock(ctx))
	// Output:
	// <nil>
	// <nil>
}

// A detached lock outlives its process. One process acquires it when a payment starts, and any
// process can release it when the payment completes.
func ExampleDetached() {
	ctx := context.Background()
	cluster, cleanUp := joinOnDisk()
	defer cleanUp()
	lock := must(cluster.Lock(ctx, "payment-7", distlock.Detached(time.Hour)))
	handle := lock.Handle() // store the handle with the payment
	fmt.Println(cluster.Release(ctx, handle))
	fmt.Println(errors.Is(cluster.Release(ctx, handle), distlock.ErrNotHeld)) // already released
	// Output:
	// <nil>
	// true
}

func ExampleCooldown() {
	ctx := context.Background()
	cluster, cleanUp := joinOnDisk()
	defer cleanUp()
	must(cluster.Lock(ctx, "printer", distlock.Cooldown(time.Minute))) // printers can't be fenced
	fmt.Println(cluster.ForceUnlock(ctx, "printer"))
	_, err := cluster.TryLock(ctx, "printer") // the old holder may still be printing
	fmt.Println(errors.Is(err, distlock.ErrBusy))
	// Output:
	// <nil>
	// true
}

func ExampleValue() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "leader", distlock.Value([]byte("10.0.0.7:8080")))).Unlock(ctx)
	locks, err := cluster.Locks(ctx, "leader")
	fmt.Println(string(locks[0].Holders[0].Value), err)
	// Output: 10.0.0.7:8080 <nil>
}

func ExampleCaller() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "sku-42", distlock.Caller())).Unlock(ctx)
	locks, err := cluster.Locks(ctx, "sku-42")
	fmt.Println(locks[0].Holders[0].Caller != "", err) // file and line
	// Output: true <nil>
}

func ExampleLock_Downgrade() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "config")) // to write
	fmt.Println(lock.Downgrade(ctx))          // admits readers, with no writer in between
	defer must(cluster.Lock(ctx, "config", distlock.Shared())).Unlock(ctx)
	fmt.Println(lock.Unlock(ctx))
	// Output:
	// <nil>
	// <nil>
}

// A request that can never be granted returns ErrDeadlock instead of waiting forever.
func ExampleLock_Context() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "a"))
	defer lock.Unlock(ctx)
	_, err := cluster.Lock(lock.Context(ctx), "a") // the context already holds the key
	fmt.Println(errors.Is(err, distlock.ErrDeadlock))
	// Output: true
}

func ExampleCluster_Watch() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cluster := join()
	defer cluster.Close()
	events, err := cluster.Watch(ctx, "sku-")
	if err != nil {
		panic(err)
	}
	must(cluster.Lock(ctx, "sku-42")).Unlock(ctx)
	for e := range events {
		fmt.Println(e.Type, e.Key)
		if e.Type == distlock.EventReleased {
			cancel() // closes events
		}
	}
	// Output:
	// granted sku-42
	// released sku-42
}

// Leader election: every process makes this call, and one of them runs the job.
func ExampleCluster_RunSingleton() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := join()
	defer cluster.Close()
	err := cluster.RunSingleton(ctx, "mailer", func(ctx context.Context) error {
		fmt.Println("sending mail")
		stop()       // ends the example; a service calls Leave on SIGTERM
		<-ctx.Done() // a job runs until its context is cancelled
		return ctx.Err()
	})
	fmt.Println(err)
	// Output:
	// sending mail
	// <nil>
}

// Every process makes this call, and each tick runs in one of them.
func ExampleCluster_RunCron() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := join()
	defer cluster.Close()
	err := cluster.RunCron(ctx, "report", distlock.Every(time.Second), func(ctx context.Context, tick time.Time) error {
		fmt.Println(tick.Location(), tick.Nanosecond()) // the run's scheduled time
		stop()                                          // ends the example
		return nil
	})
	fmt.Println(err)
	// Output:
	// UTC 0
	// <nil>
}

func ExampleEvery() {
	now := time.Date(2030, time.May, 1, 9, 20, 0, 0, time.UTC)
	fmt.Println(distlock.Every(15 * time.Minute).Next(now))
	fmt.Println(distlock.Every(24 * time.Hour).Next(now))
	// Output:
	// 2030-05-01 09:30:00 +0000 UTC
	// 2030-05-02 00:00:00 +0000 UTC
}

// A single process runs all three shards. Three processes would run one each.
func ExampleCluster_RunShards() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := join()
	defer cluster.Close()
	var running atomic.Int32
	err := cluster.RunShards(ctx, "orders", 3, func(ctx context.Context, shard int) error {
		fmt.Println("shard", shard)
		if running.Add(1) == 3 {
			stop() // ends the example
		}
		<-ctx.Done() // also cancelled if the shard moves to another process
		return nil
	})
	if err != nil {
		panic(err)
	}
	// Unordered output:
	// shard 0
	// shard 1
	// shard 2
}

func ExampleCluster_Holders() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "job-10")).Unlock(ctx)
	for _, key := range []string{"job-1", "job-10"} { // exact keys, not prefixes
		holders, err := cluster.Holders(ctx, key)
		fmt.Println(key, len(holders), err)
	}
	// Output:
	// job-1 0 <nil>
	// job-10 1 <nil>
}

func ExampleCluster_WatchHolders() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	lock := must(cluster.Lock(ctx, "mailer", distlock.Value([]byte("10.0.0.7:8080"))))
	updates, err := cluster.WatchHolders(ctx, "mailer")
	if err != nil {
		panic(err)
	}
	holders := <-updates // the current state comes first
	fmt.Println(string(holders[0].Value))
	lock.Unlock(ctx)
	fmt.Println(len(<-updates), "holders")
	// Output:
	// 10.0.0.7:8080
	// 0 holders
}

// A deployment tool keeps the file up to date, and every peer lookup rereads it.
func ExamplePeersFile() {
	dir, err := os.MkdirTemp("", "peers")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "peers")
	if err := os.WriteFile(file, []byte("# written by the deployment\n127.0.0.1:17950\nshop 2\n"), 0o600); err != nil {
		panic(err)
	}
	discover := distlock.PeersFile(file) // use this as Config.Discover
	peers, err := discover(context.Background())
	fmt.Println(peers, strings.Contains(err.Error(), "line 3"))
	// Output: [127.0.0.1:17950] true
}

func ExampleCluster_Stats() {
	ctx, cluster := context.Background(), join()
	defer cluster.Close()
	defer must(cluster.Lock(ctx, "sku-42")).Unlock(ctx)
	stats, err := cluster.Stats(ctx)
	fmt.Println(stats.Keys, stats.Holders, stats.Sessions, err)
	// Output: 1 1 1 <nil>
}

// The order is written only if the guard hasn't seen a newer fencing token. The check and the write
// share a transaction.
func ExampleSQLGuard() {
	// Create the guard's table with guard.CreateTable, or with guard.TableSQL in a migration.
	guard := distlock.SQLGuard{Dialect: distlock.Postgres}
	sell := func(ctx context.Context, db *sql.DB, sku string, fence distlock.Fence) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		// Without an idle timeout, a hung holder would block its successor.
		if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '10s'"); err != nil {
			return err
		}
		if err := guard.Admit(ctx, tx, sku, fence); err != nil { // before the first read
			return err // matches distlock.ErrStaleFence if a newer holder was admitted
		}
		if _, err := tx.ExecContext(ctx, "UPDATE stock SET count = count - 1 WHERE sku = $1 AND count > 0", sku); err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = sell
}

// A table with its own fence column needs one statement and no transaction.
func ExampleStaleIfNone() {
	setPrice := func(ctx context.Context, db *sql.DB, sku string, cents int, fence distlock.Fence) error {
		return distlock.StaleIfNone(db.ExecContext(ctx, "UPDATE stock SET cents = $1, fence = $2 WHERE sku = $3 AND fence <= $2", cents, fence, sku))
	}
	_ = setPrice
}

func ExampleSQLGuard_TableSQL() {
	statement, err := distlock.SQLGuard{Dialect: distlock.MySQL}.TableSQL()
	fmt.Println(strings.ReplaceAll(statement, ", ", ",\n"), err)
	// Output:
	// CREATE TABLE IF NOT EXISTS `distlock_fences` (`key` VARBINARY(1024) NOT NULL PRIMARY KEY,
	// fence BIGINT NOT NULL,
	// admissions BIGINT NOT NULL DEFAULT 1,
	// admitted_at BIGINT NOT NULL DEFAULT 0) ENGINE=InnoDB <nil>
}
