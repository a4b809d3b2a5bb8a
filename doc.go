// Package distlock provides distributed locks without a lock server. The processes of an
// application form the lock cluster themselves: Join finds the other processes by gossip, and some
// of them run Raft.
//
//	cluster, err := distlock.Join(distlock.Config{
//		Bind:   ":7950",
//		Peers:  []string{"shop-1:7950", "shop-2:7950", "shop-3:7950"},
//		Secret: os.Getenv("DISTLOCK_SECRET"),
//		Logger: slog.Default(),
//	})
//	…
//	lock, err := cluster.Lock(ctx, "sku-42")
//	if err != nil {
//		return err
//	}
//	defer lock.Unlock(ctx)
//
// The zero Bind is 127.0.0.1:7950, which other machines cannot reach.
//
// Join blocks until the process can take locks. A new cluster first checks that no other one runs
// at the addresses in Peers, and then waits one SessionTTL, except on loopback. Start returns at
// once instead, so that the application can serve Handler, which says what the process waits for.
//
// Where processes get new names and addresses at each start, as in a Kubernetes Deployment, set
// Config.Witness in place of Peers. The cluster then recovers by itself from any loss of processes.
//
// # Guarantees
//
// A majority of the voters has stored a grant before Lock returns. Lock.Done closes before the next
// holder is granted the key. The table in docs/guarantees.md has all conditions of this promise.
//
// The first condition is that the holder's process runs. While the operating system or the garbage
// collector stops it, its lock can expire, and another process can get the key. When the paused
// process wakes, it may still write. Only the resource can reject that write: pass Lock.Fence to
// it, and let it reject a fence that is smaller than one it has seen.
//
// # Leader election, cron jobs and shards
//
// Every process makes the same call, which blocks until Leave:
//
//	cluster.RunSingleton(ctx, "mailer", mailer.Run)                   // singleton: leader election
//	cluster.RunCron(ctx, "report", distlock.Every(time.Hour), report) // cron: once per tick
//	cluster.RunShards(ctx, "orders", 64, consume)                     // shards, spread evenly
package distlock
