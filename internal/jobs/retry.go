package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// minRetryDelay keeps a job that always fails from using up the cluster's commits.
// distlock.RetryAfter promises this value.
const minRetryDelay = 100 * time.Millisecond

// RetryError is the error with which a cron job asks for another run of its tick.
type RetryError struct {
	Delay time.Duration
	Err   error
}

// Error returns the text of Err. Sprint recovers if Err is a nil pointer.
func (e *RetryError) Error() string { return fmt.Sprint(e.Err) }

func (e *RetryError) Unwrap() error { return e.Err }

// retry is a failed tick that runs again. It is part of the state, so any process can run it.
type retry struct {
	Tick time.Time `json:"tick"`
	At   time.Time `json:"at"`
}

// asRetry returns the RetryError in err, or nil.
func asRetry(err error) (request *RetryError) {
	defer func() { _ = recover() }() // the method Unwrap of a nil pointer may panic
	errors.As(err, &request)
	return request
}

// wantedRetry returns the retry that the run of tick has asked for, or zero. The wish of a
// cancelled run does not count, because the cause of the cancellation decides about its tick. A
// lost session is the exception: nobody has ordered it, and it is an outage like any other.
func (c *cron) wantedRetry(tick time.Time, o outcome) retry {
	request := asRetry(o.err)
	if request == nil || o.cause != nil && !errors.Is(o.cause, base.ErrSessionLost) {
		return retry{}
	}
	return retry{Tick: tick, At: c.wall().Add(max(request.Delay, minRetryDelay))}
}

// planRetry puts wanted into the state, unless it is zero or a later tick comes first.
func (c *cron) planRetry(wanted retry) {
	pending := c.Retry // of an earlier tick, if the run was triggered
	c.Retry = wanted
	c.pruneRetry(time.Time{})
	c.Retry = cmp.Or(c.Retry, pending)
}

// pruneRetry drops the retry if a later tick comes first, or if it was due up to pausedUntil.
func (c *cron) pruneRetry(pausedUntil time.Time) {
	laterHasRun := len(c.marked) > 0 && c.marked[len(c.marked)-1].After(c.Retry.Tick)
	laterComesFirst := !c.Next.IsZero() && !c.Next.After(c.Retry.At)
	if laterHasRun || laterComesFirst || !c.Retry.At.After(pausedUntil) {
		c.Retry = retry{}
	}
}
