// Package jobs decides which process runs a piece of work that must run only once at a time: a
// singleton, a tick of a cron job, or a shard.
//
// All three share one idea. Processes wait in the queue of a key. The holder runs the job until the
// job is cancelled, and unlocks the key only after the job has returned (runLocked). These are
// ordinary locks, so the state machine knows nothing about jobs.
//
//   - A singleton (singleton.go) keeps its key during the pause after an early return. So the whole
//     cluster starts a failing job once per pause. The newest process gets the key next.
//   - The processes of a cron job (cron.go) take turns, and lock its key only for a run. A detached
//     lock tells the next one where to continue. They compare their schedules (profile.go).
//   - Each process computes its own share of the shards (shards.go), and runs a singleton for each.
//     Plans that disagree cause a wait, never an overlap. spread.go evens out several keys.
//
// Each job has a record, which is made of locks too (record.go). The holder writes the start and
// the end of each run (unit.go). So the next holder sees whether the last one died in a run, and
// waits. Operators write pauses and triggers (control.go), and then notify the processes that have
// subscribed to the record (listener.go). A process that has lost its session asks for the retry of
// its run in the same way (lateretry.go).
//
// The witness carries the records over to the next cluster (saved.go, restore.go). After a failure
// they may be out of date, so the next cluster reports what it cannot know (takeover.go).
//
// The processes of a sharded job find each other in the roster of its key (roster.go). view.go
// reads the records for the dashboard and the metrics. FollowHolders (holders.go) implements
// distlock.Cluster.WatchHolders.
package jobs
