package witness

import (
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

	Named   []wire.Restored // longest first
	Unnamed wire.Bound      // for the cluster's other locks
	// Earlier is the bound that the cluster has inherited, and for which its own callers must wait.
	Earlier wire.Bound
}

// storedDetached is the JSON form of Detached.
type storedDetached struct {
	Cluster string     `json:"cluster"`
	Until   int64      `json:"until"`          // in Unix seconds
	Named   []byte     `json:"named,omitzero"` // as wire.EncodeRestored writes them
	Unnamed wire.Bound `json:"unnamed,omitzero"`
	Earlier wire.Bound `json:"earlier,omitzero"`
}

func (d Detached) stored() *storedDetached {
	if len(d.Named) == 0 && d.Unnamed == (wire.Bound{}) && d.Earlier == (wire.Bound{}) {
		return nil
	}
	return &storedDetached{Cluster: idText(d.Cluster), Until: d.Until.Unix(), Named: encodeNamed(d.Named), Unnamed: d.Unnamed, Earlier: d.Earlier}
}

func encodeNamed(locks []wire.Restored) []byte {
	if len(locks) == 0 {
		return nil
	}
	w := wire.NewWriter()
	wire.EncodeRestored(w, locks)
	return w.Bytes()
}

func (s *storedDetached) decode() (d Detached, err error) {
	if s == nil {
		return d, nil
	}
	d = Detached{Until: time.Unix(s.Until, 0), Unnamed: s.Unnamed, Earlier: s.Earlier}
	if d.Cluster, err = wire.ParseUUID(s.Cluster); err != nil || len(s.Named) == 0 {
		return d, err
	}
	r := wire.NewReader(s.Named)
	d.Named = wire.DecodeRestored(r)
	return d, r.End()
}

// Add names l if there is room, and otherwise raises the bound to cover it. It reports whether it
// has named l.
func (d *Detached) Add(l wire.Restored) (isNamed bool) {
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

// Inherit returns what remains of d for the next cluster, whose wall clock shows now: the locks to
// restore, and the bound for all others.
func (d Detached) Inherit(now time.Time) (locks []wire.Restored, bound wire.Bound) {
	idle := max(0, now.Sub(d.Until.Add(maxClockSkew)))
	for _, l := range d.Named {
		if l, remains := l.After(idle); remains {
			locks = append(locks, l)
		}
	}
	return locks, d.Unnamed.After(idle).Merge(d.Earlier.After(idle))
}
