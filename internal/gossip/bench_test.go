package gossip

import (
	"fmt"
	"testing"
)

// fleetSize is the size of a large fleet.
const fleetSize = 1000

// newFleetTable returns the table of one process in a fleet, and the metadata of its peers.
func newFleetTable(tb testing.TB) (*table, []Meta) {
	t := newTable(meta("p0000"), nil)
	var others []Meta
	for i := 1; i < fleetSize; i++ {
		m := meta(fmt.Sprintf("p%04d", i))
		if err := t.note(m, Alive); err != nil {
			tb.Fatal(err)
		}
		others = append(others, m)
	}
	return t, others
}

// BenchmarkList measures the common case: the list has not changed since the last call.
func BenchmarkList(b *testing.B) {
	t, _ := newFleetTable(b)
	b.ReportAllocs()
	for b.Loop() {
		t.list()
	}
}

// BenchmarkListAfterUpdate updates one member before each call.
func BenchmarkListAfterUpdate(b *testing.B) {
	t, others := newFleetTable(b)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		m := others[i%len(others)]
		m.Term = uint64(i)
		if err := t.note(m, Alive); err != nil {
			b.Fatal(err)
		}
		t.list()
	}
}

// BenchmarkAdmit measures a repeated alive message. memberlist delivers each one many times.
func BenchmarkAdmit(b *testing.B) {
	t, others := newFleetTable(b)
	n := node(others[500])
	b.ReportAllocs()
	for b.Loop() {
		if err := t.admit(n); err != nil {
			b.Fatal(err)
		}
	}
}
