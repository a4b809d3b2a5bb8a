package base

import (
	"maps"
	"sync"
	"time"
)

// The shortest and the longest pause of Repeats.
const (
	firstRepeat = 30 * time.Second // soon shows that the condition lasts
	lastRepeat  = 10 * time.Minute // a long outage costs six lines in an hour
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
	conditionIsNew := r.wait == 0 || since > 2*lastRepeat
	if conditionIsNew {
		r.wait = firstRepeat
	} else {
		r.wait = min(2*r.wait, lastRepeat)
	}
	r.last = now
	return true
}

const maxRepeatKeys = 64

// KeyedRepeats is Repeats for many conditions, each with a key. The pause is ReminderInterval. At
// most 64 keys are logged in a minute, because a key may contain an address, and an outsider can
// have many. So keep such keys apart from those of important messages. The zero value is ready for
// use, and safe for concurrent use.
type KeyedRepeats struct {
	mu   sync.Mutex // guards last
	last map[string]time.Time
}

// Due reports whether the message with key is to be logged now.
func (r *KeyedRepeats) Due(now time.Time, key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, ok := r.last[key]; ok && now.Sub(at) < ReminderInterval {
		return false
	}
	// A key keeps its place past its next message, so new keys cannot displace a lasting condition.
	maps.DeleteFunc(r.last, func(_ string, at time.Time) bool { return now.Sub(at) >= 2*ReminderInterval })
	if _, known := r.last[key]; !known && len(r.last) >= maxRepeatKeys {
		return false
	}
	if r.last == nil {
		r.last = map[string]time.Time{}
	}
	r.last[key] = now
	return true
}
