// Package jobs decides which process runs a piece of work that must run only once at a time: a
// singleton, a tick of a cron job, or a shard.
//
// All three share one idea. Processes wait in the queue of a key. The holder runs the job until the
// job is cancelled, and unlocks the key only after the job has returned (runLocked). These are
// ordinary locks, so the state machine knows nothing about jobs.
//
//   - A singleton (singleton.go) keeps its key during the pause after an early return. So the whole
//     cluster starts a failing job once per pause.
//   - The holder of a cron job's key (cron.go) handles one tick and queues again. A detached lock
//     tells the next holder where to continue.
//   - Each process computes its own share of the shards (shards.go), and runs a singleton for each.
//     Plans that disagree cause a wait, never an overlap.
//
// FollowHolders (holders.go) finds the processes that share the shards. It also implements
// distlock.Cluster.WatchHolders.
package jobs
