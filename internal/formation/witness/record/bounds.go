package record

import "time"

// A stored record may say only how long some locks can last, and not which keys they hold. This
// release creates no such bound. It keeps one in the record until a new cluster has waited it out.

// oneClockMargin is how far the date in a record without a Series may be behind, because it comes
// from the writer's clock alone.
const oneClockMargin = time.Minute

// bounds has a record's limits for the locks whose keys it lacks.
type bounds struct {
	unnamed  bound // all locks outside the record itself; the pages have them if there is a Series
	earlier  bound // the locks of the cluster's predecessors
	unlisted bound // the locks that are in no page
}

// A bound limits the duration of some locks. All fields are in ms.
type bound struct {
	Short int64 `json:"short,omitzero"` // how long the short locks could last
	Long  int64 `json:"long,omitzero"`  // how long the long ones could last
	Age   int64 `json:"age,omitzero"`   // how long ago they began to count down
}

func (b bound) left() time.Duration { return millis(max(b.Short, b.Long)) - millis(b.Age) }

// UnknownFor returns how much longer the locks may last whose keys are neither in the record nor in
// a page. now is as for Idle.
func (d Detached) UnknownFor(now time.Time) time.Duration {
	unknown := d.bounds.unlisted
	if d.Series.IsZero() {
		unknown = d.bounds.unnamed
	}
	return max(0, max(unknown.left(), d.bounds.earlier.left())-d.Idle(now))
}
