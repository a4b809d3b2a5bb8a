package record

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// An in-memory cluster keeps its long detached locks and cooldowns in the witness, so that the next
// cluster can restore them. A few are in the record itself, and the others in pages (page.go). This
// file has the record's part. Package lockpages keeps both up to date.

// MaxNamed is the room for locks in the record itself, in bytes. In base64, that is 3 KiB.
const MaxNamed = 2304

// Detached describes the locks that outlast a cluster. The zero value means that there are none.
type Detached struct {
	Cluster wire.UUID // the cluster that has the locks
	// Until is the latest time at which the cluster could grant or extend a lock without writing
	// another heartbeat. The durations in the record count from then.
	Until time.Time
	Named []wire.Restored // the locks in the record itself
	Short time.Duration   // how long the short locks may last
	Pages int             // the other long locks are in the pages from 1 to this number
	Stamp
	Date time.Time // when the series had the Stamp's uptime
	// IsComplete means that the record and its pages have every long lock that a caller has learned
	// of.
	IsComplete bool
	// LogFormat is the latest log format that all of the cluster's members read, or 0 if unknown.
	LogFormat uint64

	bounds bounds // only in a record of an earlier release
}

// A Stamp tells how old a page is without trusting a date.
type Stamp struct {
	// Series is chosen by the first cluster that finds none in the record, and kept by its successors.
	// A page of another series is left over from a record that was deleted.
	Series wire.UUID
	// Uptime is the age of the series, less any time that no leader could measure. It never runs
	// faster than real time.
	Uptime time.Duration
}

// Idle returns how much of the record's durations has passed. The reader knows that it is now or
// later, and passes zero if it doesn't know the date.
func (d Detached) Idle(now time.Time) time.Duration {
	if d.Series.IsZero() {
		return max(0, now.Sub(d.Until.Add(oneClockMargin)))
	}
	return max(0, now.Sub(d.Until))
}

// UptimeAt returns the uptime with which a reader continues the series. now is as for Idle.
func (d Detached) UptimeAt(now time.Time) time.Duration {
	if d.Date.IsZero() {
		return d.Uptime
	}
	return d.Uptime + max(0, now.Sub(d.Date))
}

// withoutPages returns what remains valid of d when heartbeats have stopped updating it, or when it
// is only a process's old copy of a deleted record. The pages may have changed or gone since.
func (d Detached) withoutPages() Detached {
	if d.Series.IsZero() {
		return d
	}
	return Detached{
		Cluster: d.Cluster, Until: d.Until, Short: d.Short, LogFormat: d.LogFormat,
		bounds: bounds{unnamed: d.bounds.unlisted, earlier: d.bounds.earlier},
	}
}

// storedDetached is the JSON form of Detached. Durations are in ms.
type storedDetached struct {
	Cluster string `json:"cluster"`
	Until   int64  `json:"until"`          // in Unix seconds
	Named   []byte `json:"named,omitzero"` // as wire.EncodeRestored writes them
	Unnamed bound  `json:"unnamed,omitzero"`
	Earlier bound  `json:"earlier,omitzero"`

	Short      int64  `json:"short,omitzero"`
	Pages      int    `json:"pages,omitzero"`
	Series     string `json:"series,omitzero"`
	Uptime     int64  `json:"uptime,omitzero"`
	Date       int64  `json:"date,omitzero"` // in Unix milliseconds
	Unlisted   bound  `json:"unlisted,omitzero"`
	IsComplete bool   `json:"whole,omitzero"`

	LogFormat uint64 `json:"logFormat,omitzero"`
}

func (d Detached) stored() *storedDetached {
	if d.Cluster.IsZero() {
		return nil
	}
	s := &storedDetached{
		Cluster: idText(d.Cluster), Until: d.Until.Add(time.Second - 1).Unix(), Named: encodeLocks(d.Named),
		Unnamed: d.bounds.unnamed, Earlier: d.bounds.earlier, Short: d.Short.Milliseconds(), Pages: d.Pages,
		Series: idText(d.Series), Uptime: d.Uptime.Milliseconds(), Unlisted: d.bounds.unlisted, IsComplete: d.IsComplete, LogFormat: d.LogFormat,
	}
	if !d.Date.IsZero() {
		s.Date = d.Date.Add(time.Millisecond - 1).UnixMilli()
	}
	return s
}

func (s *storedDetached) decode() (d Detached, err error) {
	if s == nil {
		return d, nil
	}
	d = Detached{
		Until: time.Unix(s.Until, 0), bounds: bounds{s.Unnamed, s.Earlier, s.Unlisted},
		Short: min(millis(s.Short), wire.ShortLimit), Pages: min(max(0, s.Pages), MaxPages),
		Stamp: Stamp{Uptime: millis(s.Uptime)}, IsComplete: s.IsComplete, LogFormat: s.LogFormat,
	}
	if s.Date > 0 {
		d.Date = time.UnixMilli(s.Date)
	}
	if d.Series, err = parseID("series", s.Series); err != nil {
		return d, err
	}
	if d.Cluster, err = wire.ParseUUID(s.Cluster); err != nil {
		return d, err
	}
	d.Named, err = decodeLocks(s.Named, wire.MaxRestored)
	return d, err
}

func encodeLocks(locks []wire.Restored) []byte {
	if len(locks) == 0 {
		return nil
	}
	w := wire.NewWriter()
	wire.EncodeRestored(w, locks)
	return w.Bytes()
}

func decodeLocks(data []byte, limit int) ([]wire.Restored, error) {
	if len(data) == 0 {
		return nil, nil
	}
	r := wire.NewReader(data)
	locks := wire.DecodeRestored(r, limit, PageRoom)
	return locks, r.End()
}

// millis converts a stored duration, which may be out of range.
func millis(ms int64) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(min(max(0, ms), century.Milliseconds())) * time.Millisecond
}
