// Package backend collects the facts for the dashboard, keeps their history, and carries out an
// operator's actions. Package diagnose judges the facts, and package dashboard serves the result.
//
// The dashboard must work during an outage, and must not cause one:
//
//   - Voters and standbys record graphs and recent changes all the time, from local data only
//     (recorder.go, history.go).
//   - Processes report their lock calls to the leader, which adds them up (reports.go, ledger.go).
//     All other work begins with a request.
//   - The serving process asks the leader for its diagnose.Facts at most once a second, or collects
//     them itself if no leader answers (overview.go, facts.go).
//   - Every answer is bounded, and so is the number of requests that run at once (keys.go).
//   - An action that takes longer than its request continues in the background (actions.go).
//
// The answers between processes are JSON, so versions may differ in their fields. Only bootstrap.go
// uses package bootstrap.
package backend
