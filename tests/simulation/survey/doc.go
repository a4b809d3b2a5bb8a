// Package survey measures what each call costs in round trips, and fails if one needs more than
// docs/performance.md says. Computing takes no virtual time, so a call that waits for a timer
// stands out immediately. To see the figures:
//
//	make bench PART=calls
package survey
