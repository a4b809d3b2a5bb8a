package base

import (
	"maps"
	"strings"
	"sync"
	"time"
)

// The minimum and maximum intervals at which a LogLimiter lets a message repeat.
const (
	firstRepeat = 30 * time.Second // short, so the log soon shows that the problem persists
	lastRepeat  = 10 * time.Minute // at this interval, a long outage logs six lines per hour
)

// eventRepeat is the interval at which a LogLimiter lets the message for an event repeat.
const eventRepeat = time.Minute

const (
	maxConditions = 64 // how many conditions a LogLimiter tracks
	// activeFor is how long after its last occurrence a condition keeps its place in a full
	// LogLimiter. It is short, so that a burst of conditions doesn't suppress later ones for long.
	activeFor = 2 * time.Minute
)

// LogLimiter rate-limits the log messages for persistent conditions. For each condition, it allows
// the first message immediately and a repeat after 30 seconds, and then doubles the interval each
// time, up to ten minutes.
//
// While 64 conditions are active, it suppresses any others, because a key may contain an address
// and an unauthenticated peer can have many. Use a separate limiter for such keys, so that they
// can't crowd out important messages.
//
// The zero value is ready to use and safe for concurrent use.
type LogLimiter struct {
	mu         sync.Mutex // guards conditions
	conditions map[string]*condition
}

// Allow reports whether the message for a condition should be logged now. If so, it counts the
// message as logged. The key identifies the condition, for example by a host and a reason. A
// limiter for a single condition needs none.
func (r *LogLimiter) Allow(now time.Time, key ...string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.trackLocked(now, strings.Join(key, " "))
	return c != nil && c.allow(now)
}

// AllowEvent is like Allow, for a message that reports a separate event each time, such as a
// possible overlap of two holders. An earlier message doesn't describe it, so the interval doesn't
// grow: each key can be logged once a minute.
func (r *LogLimiter) AllowEvent(now time.Time, key ...string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.trackLocked(now, strings.Join(key, " "))
	return c != nil && c.allowEvent(now)
}

// trackLocked returns the condition with the given key, or nil if there is no room for it.
func (r *LogLimiter) trackLocked(now time.Time, key string) *condition {
	if c, known := r.conditions[key]; known {
		return c
	}
	if len(r.conditions) == maxConditions {
		maps.DeleteFunc(r.conditions, func(_ string, c *condition) bool { return now.Sub(c.occurred) >= activeFor })
	}
	if len(r.conditions) == maxConditions {
		return nil
	}
	if r.conditions == nil {
		r.conditions = map[string]*condition{}
	}
	c := new(condition)
	r.conditions[key] = c
	return c
}

// condition is the backoff state of one message.
type condition struct {
	occurred time.Time // when the condition last occurred, whether or not that was logged
	logged   time.Time
	wait     time.Duration // how long after the last message the next one is allowed
}

// allow records an occurrence, and reports whether it should be logged.
func (c *condition) allow(now time.Time) bool {
	c.occurred = now
	since := now.Sub(c.logged)
	if since < c.wait {
		return false
	}
	isNew := c.wait == 0 || since > 2*lastRepeat
	if isNew {
		c.wait = firstRepeat
	} else {
		c.wait = min(2*c.wait, lastRepeat)
	}
	c.logged = now
	return true
}

// allowEvent is like allow, with a fixed interval.
func (c *condition) allowEvent(now time.Time) bool {
	c.occurred = now
	if now.Sub(c.logged) < eventRepeat {
		return false
	}
	c.logged = now
	return true
}
