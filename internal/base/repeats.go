package base

import "time"

const (
	firstRepeat = 30 * time.Second
	lastRepeat  = 10 * time.Minute
)

// Repeats decides when a message about a condition that lasts is logged again: after 30 seconds,
// then after twice as long each time, at most ten minutes. The zero value logs at once. It is not
// safe for concurrent use.
type Repeats struct {
	last time.Time
	wait time.Duration // from last to the next message
}

// Due reports whether the message is to be logged now.
func (r *Repeats) Due(now time.Time) bool {
	since := now.Sub(r.last)
	if since < r.wait {
		return false
	}
	if r.wait == 0 || since > 2*lastRepeat { // the condition is new
		r.wait = firstRepeat
	} else {
		r.wait = min(2*r.wait, lastRepeat)
	}
	r.last = now
	return true
}
