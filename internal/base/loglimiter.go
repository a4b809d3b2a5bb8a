package base

import (
	"maps"
	"sync"
	"time"
)

// The minimum and maximum intervals at which a LogLimiter lets a message repeat.
const (
	firstRepeat = 30 * time.Second // short, so the log soon shows that the problem persists
	lastRepeat  = 10 * time.Minute // at this interval, a long outage logs six lines per hour
)

// LogLimiter rate-limits the log message for a persistent condition. It allows a repeat after 30
// seconds, and doubles the interval each time, up to ten minutes. The zero value allows the first
// message immediately. It is not safe for concurrent use.
type LogLimiter struct {
	last time.Time
	wait time.Duration // how long after the last message the next one is allowed
}

// Allow reports whether the message should be logged now. If so, it counts the message as logged.
func (r *LogLimiter) Allow(now time.Time) bool {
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

// KeyedLogLimiter rate-limits the log messages for many conditions, allowing one per key every
// ReminderInterval. At most 64 keys are logged per minute, because a key may contain an address and
// an unauthenticated peer can have many. Use a separate limiter for such keys, so that they can't
// crowd out important messages. The zero value is ready to use and safe for concurrent use.
type KeyedLogLimiter struct {
	mu   sync.Mutex // guards last
	last map[string]time.Time
}

// Allow reports whether the message for the given key should be logged now. If so, it counts the
// message as logged.
func (r *KeyedLogLimiter) Allow(now time.Time, key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, ok := r.last[key]; ok && now.Sub(at) < ReminderInterval {
		return false
	}
	// Keep each key for two intervals, so that it is still in the map when its next message is due.
	// Otherwise new keys could fill the map and suppress the messages for a persistent condition.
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
