package witness

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Each heartbeat of an in-memory cluster describes its detached locks and cooldowns, so that the
// next cluster can honor them. The record only has room to name the longest. A bound covers all
// others, including those that are granted before the next heartbeat.
//
// See tests/model/restore.pml.

const (
	// MaxNamed is the room for named locks in bytes. In the record's base64, that is 2 KiB.
	MaxNamed = 1536

	// maxClockSkew is how far the next cluster's clock may be ahead of the writer's. Only the clocks
	// can tell how long nothing has run, and we deduct this much less from each lock.
	maxClockSkew = time.Minute
)

// Detached describes the locks that outlast a cluster. The zero value means that there are none.
type Detached struct {
	Cluster wire.UUID // the cluster that has the locks
	// Until is the latest time at which the cluster could grant or extend a lock without writing
	// another heartbeat, on the writer's wall clock. All durations count from then.
	Until time.Time

	Named   []NamedLock // longest first
	Unnamed wire.Bound  // for the cluster's other locks
	// Earlier is the bound that the cluster has inherited, and for which its own callers must wait.
	Earlier       wire.Bound
	EarlierMargin time.Duration // like NamedLock.Margin
}

// A NamedLock is a lock that the record names.
type NamedLock struct {
	wire.Restored
	// Margin is how much of the lock's time only allows for clock skew, because it was restored and
	// hasn't been extended since. If each new cluster added a margin of its own, the lock would never
	// expire in a program that runs for a moment every minute.
	Margin time.Duration
}

// storedDetached is the JSON form of Detached.
type storedDetached struct {
	Cluster string     `json:"cluster"`
	Until   int64      `json:"until"`            // in Unix seconds
	Named   []byte     `json:"named,omitzero"`   // as wire.EncodeRestored writes them
	Margins []int64    `json:"margins,omitzero"` // of the named locks, in ms; nil if all are 0
	Unnamed wire.Bound `json:"unnamed,omitzero"`
	Earlier wire.Bound `json:"earlier,omitzero"`

	EarlierMargin int64 `json:"earlierMargin,omitzero"` // in ms
}

func (d Detached) stored() *storedDetached {
	// Even an empty list is stored, because it tells a later leader that there is no bound.
	if d.Cluster.IsZero() && len(d.Named) == 0 && d.Unnamed == (wire.Bound{}) && d.Earlier == (wire.Bound{}) {
		return nil
	}
	s := &storedDetached{
		Cluster: idText(d.Cluster), Until: d.Until.Unix(), Named: encodeNamed(d.Named),
		Unnamed: d.Unnamed, Earlier: d.Earlier, EarlierMargin: d.EarlierMargin.Milliseconds(),
	}
	if slices.ContainsFunc(d.Named, func(l NamedLock) bool { return l.Margin > 0 }) {
		for _, l := range d.Named {
			s.Margins = append(s.Margins, l.Margin.Milliseconds())
		}
	}
	return s
}

// WithoutMargins returns the given locks as a cluster restores them.
func WithoutMargins(named []NamedLock) (locks []wire.Restored) {
	for _, l := range named {
		locks = append(locks, l.Restored)
	}
	return locks
}

func encodeNamed(named []NamedLock) []byte {
	if len(named) == 0 {
		return nil
	}
	w := wire.NewWriter()
	wire.EncodeRestored(w, WithoutMargins(named))
	return w.Bytes()
}

func (s *storedDetached) decode() (d Detached, err error) {
	if s == nil {
		return d, nil
	}
	d = Detached{Until: time.Unix(s.Until, 0), Unnamed: s.Unnamed, Earlier: s.Earlier, EarlierMargin: time.Duration(s.EarlierMargin) * time.Millisecond}
	if d.Cluster, err = wire.ParseUUID(s.Cluster); err != nil || len(s.Named) == 0 {
		return d, err
	}
	r := wire.NewReader(s.Named)
	for i, l := range wire.DecodeRestored(r) {
		d.Named = append(d.Named, NamedLock{Restored: l})
		if i < len(s.Margins) {
			d.Named[i].Margin = time.Duration(s.Margins[i]) * time.Millisecond
		}
	}
	return d, r.End()
}

// Add names l if there is room, and otherwise raises the bound to cover it. It reports whether it
// has named l.
func (d *Detached) Add(l NamedLock) (isNamed bool) {
	if more := append(d.Named, l); len(more) <= wire.MaxRestored && len(encodeNamed(more)) <= MaxNamed {
		d.Named = more
		return true
	}
	d.Cover(time.Duration(l.Lasts()) * time.Millisecond)
	return false
}

// Cover raises the bound so that it covers any lock of up to the given duration.
func (d *Detached) Cover(duration time.Duration) {
	d.Unnamed.Short = max(d.Unnamed.Short, min(duration, wire.ShortLimit).Milliseconds())
	if duration > wire.ShortLimit {
		d.Unnamed.Long = max(d.Unnamed.Long, duration.Milliseconds())
	}
}

// Inherit returns what remains of d for the next cluster, whose wall clock shows now. The result
// names the locks to restore, and its Earlier bound covers all others.
func (d Detached) Inherit(now time.Time) (next Detached) {
	// split divides the idle time and an earlier margin into what has passed for certain, and the new
	// margin.
	split := func(earlier time.Duration) (passed, margin time.Duration) {
		total := max(0, now.Sub(d.Until)) + earlier
		margin = min(total, maxClockSkew)
		return total - margin, margin
	}
	for _, l := range d.Named {
		passed, margin := split(l.Margin)
		if rest, remains := l.After(passed); remains {
			next.Named = append(next.Named, NamedLock{rest, margin})
		}
	}
	passed, margin := split(d.EarlierMargin)
	next.Earlier, next.EarlierMargin = d.Earlier.After(passed), margin
	passed, margin = split(0)
	if unnamed := d.Unnamed.After(passed); unnamed != (wire.Bound{}) {
		next.Earlier, next.EarlierMargin = next.Earlier.Merge(unnamed), margin
	}
	return next
}
