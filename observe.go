package distlock

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/session"
)

// Observe calls the functions of o for all locks that this process requests until stop is called.
// That includes the locks of jobs, but no lock that was requested before Observe. Several observers
// run in the order in which they were added.
//
// stop also ends the reports for locks that are still held. It does not wait for reports in
// progress, and may be called more than once.
func (c *Cluster) Observe(o Observer) (stop func()) { return c.observers.Add(observer{o}) }

// Observer has functions that receive the outcome of lock requests. Each may be nil. They run on
// many goroutines and delay the caller of Lock or Unlock, so they must return quickly. They may use
// the Cluster. Later versions may add functions.
//
// The Cluster recovers from a panic in a function, and logs it to Config.Logger. Waited must not
// call runtime.Goexit, as t.Fatal does: the caller would never get its lock, which stays held.
type Observer struct {
	// Waited is called with the context and result of a lock request, before the request returns.
	Waited func(ctx context.Context, w WaitInfo)
	// Held is called after Done of a lock is closed. ctx is that of the request and may have ended.
	//
	// Held runs once for each lock, after Waited. Unlock calls it before it returns. For lost locks a
	// goroutine of the Cluster calls it; Close and Leave wait up to a second for that goroutine.
	Held func(ctx context.Context, h Hold)
}

// WaitInfo describes one Lock, TryLock, LockAll, Do or Adopt, from the call to its result.
type WaitInfo struct {
	Keys   []string // must not be modified; empty if Adopt failed
	Mode   Mode     // Exclusive if Adopt failed, the call was invalid, or the Cluster had stopped
	Began  time.Time
	Took   time.Duration
	Fence  Fence  // 0 if no lock was granted
	Err    error  // nil if a lock was granted
	Behind string // process that blocked the request, as named in errors; "" if none
}

// Hold describes one grant, from the result of the request until Done is closed.
type Hold struct {
	Keys  []string // must not be modified
	Mode  Mode     // as granted, also after Downgrade
	Fence Fence
	Began time.Time
	Took  time.Duration
	Err   error // as returned by Lock.Err, so ErrUnlocked after Unlock
}

// observer adapts an Observer to session.Observer.
type observer struct{ funcs Observer }

func (o observer) Waited(ctx context.Context, c *session.Call) {
	if o.funcs.Waited != nil {
		o.funcs.Waited(ctx, WaitInfo{
			Keys: c.Keys, Mode: modes[c.Mode], Began: c.Began, Took: c.Waited, Fence: Fence(c.Fence), Err: c.Err, Behind: c.Behind,
		})
	}
}

func (o observer) Held(ctx context.Context, c *session.Call) {
	if o.funcs.Held != nil {
		o.funcs.Held(ctx, Hold{
			Keys: c.Keys, Mode: modes[c.Mode], Fence: Fence(c.Fence), Began: c.Began.Add(c.Waited), Took: c.Held, Err: c.Reason,
		})
	}
}

// Metrics returns the metrics of this process and, on the leader, of the cluster. It never blocks.
// It reads only local values, and also works after the Cluster has stopped. The caller owns the
// result. [The list] has them all.
//
// [The list]: https://github.com/godistlock/distlock/blob/main/internal/metrics/README.md
func (c *Cluster) Metrics() []Metric {
	all := c.listMetrics()
	out := make([]Metric, len(all))
	for i, m := range all {
		out[i] = Metric(m)
	}
	return out
}

func (c *Cluster) listMetrics() []metrics.Metric {
	p := c.node.Metrics()
	p.Ready = c.unready() == nil && c.node.Grace.Status().Grants
	p.Locks = c.sessions.Metrics()
	p.Failures = c.observers.Failures()
	return p.List()
}

// Metric is a metric and its value. Durations are in seconds.
type Metric struct {
	Name, Help string
	Type       string             // "counter", "gauge" or "histogram"
	Labels     map[string]string  // with group and member
	Value      float64            // histogram: the sum
	Count      uint64             // histogram only
	Buckets    map[float64]uint64 // histogram only: upper bound to cumulative count, without +Inf
}
