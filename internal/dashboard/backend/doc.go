// Package backend collects the dashboard's data, keeps its history, and executes operator actions.
// Package diagnose interprets the data, and package dashboard serves the result.
//
// The dashboard must work during an outage, and must not cause one:
//
//   - Voters and standbys continuously record graphs and recent changes, using only local data
//     (recorder.go, history.go).
//   - Processes report their lock calls to the leader, which aggregates them (reports.go,
//     ledger.go).
//   - They also tell each new leader what only they know: an operator's actions, and the failures
//     and losses of an earlier cluster (audit.go, failures.go, losses.go).
//   - Everything else is collected on demand. Each process adds the former voters that it knows,
//     because a new leader may never have seen them (formervoters.go).
//   - The serving process fetches diagnose.Facts from the leader at most once a second, or collects
//     them itself if no leader responds (overview.go, facts.go).
//   - Response sizes and request concurrency are bounded (keys.go).
//   - An action that outlives its request continues in the background (actions.go).
//
// The same data explains an outage outside the dashboard: in the log (leaderlog.go), and in the
// errors of Join and of lock calls (waiting.go).
//
// Processes exchange JSON, so fields may differ between versions. formation.go adapts package
// formation for the rest of this package.
package backend
