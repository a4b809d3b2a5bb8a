package demo

import "fmt"

// stock is the shop's "database", kept by the parent. It knows nothing about locks. Its only
// protection is the comparison with the greatest fence.
type stock struct {
	units     int    // current stock
	delivered int    // all units that ever came in
	sold      int    // units promised to customers by accepted sales
	greatest  uint64 // greatest fence seen in a write
	rejected  int    // writes with a fence below the greatest

	writer   writer // author of the last accepted write
	handoffs int    // accepted writes from a different process than the previous write
	faults   []string
}

// writer is one order of one process.
type writer struct {
	shop  string
	pid   int
	order uint64
}

// restart sets the stock to units and resets the counters. It keeps the greatest fence, which must
// never be forgotten.
func (s *stock) restart(units int) {
	*s = stock{units: units, delivered: units, greatest: s.greatest}
}

// write sets the stock to units, which order w computed from its earlier read. change is -1 for a
// sale and positive for a delivery. A write with fence 0 is not checked. A stale write changes
// nothing.
func (s *stock) write(w writer, units, change int, fence uint64) (accepted bool) {
	if fence != 0 {
		if fence < s.greatest {
			s.rejected++
			return false
		}
		if fence == s.greatest && s.writer != w {
			s.fault("fence %d was given to %s and to %s", fence, s.writer, w)
		}
		if s.writer.shop != "" && s.writer.shop != w.shop {
			s.handoffs++
		}
		if units < 0 {
			s.fault("%s wrote a stock of %d", w, units)
		}
		if units-change != s.units {
			s.fault("%s with fence %d changed a stock of %d, but it was %d", w, fence, units-change, s.units)
		}
		s.greatest = fence
	}
	s.units = units
	s.writer = w
	if change > 0 {
		s.delivered += change
	} else {
		s.sold -= change
	}
	return true
}

// oversold returns the units sold minus the units removed from the stock. The correct value is 0.
func (s *stock) oversold() int { return s.sold - (s.delivered - s.units) }

// maxFaults bounds the number of recorded faults.
const maxFaults = 10

func (s *stock) fault(format string, args ...any) {
	if len(s.faults) < maxFaults {
		s.faults = append(s.faults, fmt.Sprintf(format, args...))
	}
}

func (w writer) String() string {
	return fmt.Sprintf("order %d of %s (pid %d)", w.order, w.shop, w.pid)
}
