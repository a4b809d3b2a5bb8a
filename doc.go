// Package distlock provides distributed locks without a lock server. The processes of an
// application form the lock cluster themselves: they find each other by gossip, and some of them
// run Raft. These voters store each lock, and a majority of them, the quorum, must be running. [How
// it works] explains the design.
//
// # The first lock
//
// The zero [Config] makes a cluster of one process, which is enough for development:
//
//	cluster, err := distlock.Start(distlock.Config{})
//	if err != nil {
//		return err
//	}
//	defer cluster.Close() // a service stops with LeaveWhenDone: see Production
//	return cluster.Do(ctx, "sku-42", func(ctx context.Context, fence distlock.Fence) error {
//		return sell(ctx, fence) // ctx ends if the lock is lost
//	}, distlock.Wait(5*time.Second))
//
// [Cluster.Do] waits for the key, runs the function and unlocks. [Cluster.Lock], [Cluster.TryLock]
// and [Cluster.LockAll] return a [Lock] instead. Options limit the wait ([Wait]) or the lock
// ([TTL]), or let several holders in ([Shared], [Limit]). If others have the key, the error matches
// [ErrBusy]. Let your code depend on [Locker], and test it with
// [github.com/godistlock/distlock/distlocktest]. [Cluster.Inspect] shows the holders and waiters of
// a key, and [Cluster.Revoke] ends one grant from any process.
//
// # Several machines
//
// Each process needs a port that the others reach, a way to find them, and a shared secret:
//
//	cluster, err := distlock.Start(distlock.Config{
//		Bind:   ":7950", // the default is 127.0.0.1:7950, which other machines cannot reach
//		Peers:  []string{"shop-1:7950", "shop-2:7950", "shop-3:7950"},
//		Secret: os.Getenv("DISTLOCK_SECRET"), // from: openssl rand -base64 32
//		Logger: slog.Default(),
//	})
//
// Lock calls wait until the process has joined. A new cluster first checks that no other one runs
// at the addresses in Peers, and then waits one SessionTTL, except on loopback, so that the locks
// of an earlier cluster expire. Three processes continue if one fails. The locks are in memory
// unless Config.DataDir is set.
//
// Where processes get new names and addresses at each start, as in a Kubernetes Deployment, set a
// [Witness] too: one record outside the cluster, which says whether the old cluster has stopped.
// The cluster then recovers by itself from any loss of processes, without split brain, but a
// recovery loses all locks. So does a long outage of the witness.
//
// # Guarantees
//
// A majority of the voters has stored a grant before Lock returns. [Lock.Done] closes before the
// next holder is granted the key. This promise has [conditions] for each setup.
//
// The first condition is that the holder's process runs. While the operating system or the garbage
// collector stops it, its lock can expire, and another process can get the key. When the paused
// process wakes, it may still write. Only the resource can reject that write: pass it the fencing
// token, [Lock.Fence], and let it reject a fence that is smaller than one it has seen. [SQLGuard]
// does that in a database, and [RequireFence] in an HTTP service. [Cluster.CheckFence] asks the
// cluster.
//
// # Leader election, cron jobs and shards
//
// Every process makes the same call, which blocks until ctx ends or the process leaves:
//
//	cluster.RunSingleton(ctx, "mailer", mailer.Run)                   // singleton: leader election
//	cluster.RunCron(ctx, "report", distlock.Every(time.Hour), report) // cron: once per tick
//	cluster.RunShards(ctx, "orders", 64, consume)                     // shards, spread evenly
//
// [Cluster.Jobs] and the dashboard show where each job runs, and how its last run ended.
//
// # Production
//
// The usual way to start is [Start], and the usual way to stop is [Cluster.LeaveWhenDone]. Start
// does not wait for the other processes, so a service can serve [Cluster.Handler] while it joins:
// the probes, the metrics, and a dashboard that says what the process waits for. LeaveWhenDone lets
// running requests finish, and hands the jobs to other processes. With the settings from
// [ConfigFromEnv], and without the checks of errors:
//
//	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//	defer stop()
//	cfg, err := distlock.ConfigFromEnv()
//	cluster, err := distlock.Start(cfg)
//	go http.ListenAndServe(":8090", cluster.Handler()) // not for customers
//	go server.ListenAndServe()
//	go cluster.RunSingleton(ctx, "mailer", mailer.Run)
//	err = cluster.LeaveWhenDone(ctx, 25*time.Second, server.Shutdown)
//
// The program [examples/service] is complete, and meant to be copied. In a rolling update, wait for
// /startupz of each new process before you stop the next one.
//
// [How it works]: https://github.com/godistlock/distlock/blob/main/docs/how-it-works.md
// [conditions]: https://github.com/godistlock/distlock/blob/main/docs/guarantees.md
// [examples/service]: https://github.com/godistlock/distlock/tree/main/examples/service
package distlock
