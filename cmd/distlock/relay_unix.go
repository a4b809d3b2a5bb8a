//go:build unix

package main

import (
	"slices"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// spreadTime is how long a service manager needs to signal all processes of a unit, also on a busy
// machine. Each signal reaches the command that much later.
const spreadTime = 250 * time.Millisecond

// A relay decides which signals of the holder the command still needs.
//
// A person or a container runtime does not signal the command. systemd signals every process of the
// unit, and many programs abort their orderly stop at a second signal. So in a unit, a signal that
// the supervisor has got too counts as one that has reached everybody. The two may get it in either
// order, so the relay waits for spreadTime. Elsewhere the relay does not hear of the supervisor's
// signals, because "kill $(pidof distlock)" reaches just these two processes.
type relay struct {
	waiting []relayed                        // in the order of arrival
	own     map[syscall.Signal]time.Duration // when the supervisor got a signal before the holder
}

// relayed is a signal that the holder has got.
type relayed struct {
	signal syscall.Signal
	due    time.Duration
	toAll  bool // the supervisor has received the signal too
}

// fromHolder notes a signal that the holder reports at the time now.
func (r *relay) fromHolder(sig syscall.Signal, now time.Duration) {
	at, got := r.own[sig]
	delete(r.own, sig)
	r.waiting = append(r.waiting, relayed{signal: sig, due: now + spreadTime, toAll: got && now-at < signalTime})
}

// fromOutside notes a signal that the supervisor itself has got at the time now.
func (r *relay) fromOutside(sig syscall.Signal, now time.Duration) {
	if i := slices.IndexFunc(r.waiting, func(w relayed) bool { return w.signal == sig && !w.toAll }); i >= 0 {
		r.waiting[i].toAll = true
		return
	}
	if r.own == nil {
		r.own = make(map[syscall.Signal]time.Duration)
	}
	r.own[sig] = now
}

// take removes and returns the signals that are decided at the time now.
func (r *relay) take(now time.Duration) (decided []relayed) {
	for len(r.waiting) > 0 && (r.waiting[0].toAll || r.waiting[0].due <= now) {
		decided, r.waiting = append(decided, r.waiting[0]), r.waiting[1:]
	}
	return decided
}

// untilDue returns the time from now until take has another signal.
func (r *relay) untilDue(now time.Duration) time.Duration {
	if len(r.waiting) == 0 {
		return base.Idle
	}
	return r.waiting[0].due - now
}
