package gossip

import (
	"math"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

// decodeMeta has the same bound for the filler as all releases.
func TestMaxStateFitsIntoTheFiller(t *testing.T) {
	small := Meta{Instance: wire.UUID{1}, Name: "n", Addr: "a"}
	largest := Meta{
		Instance: wire.UUID{1}, Server: wire.UUID{2}, Cluster: wire.UUID{3},
		Name: strings.Repeat("n", wire.MaxName), Addr: strings.Repeat("a", wire.MaxAddr),
		Term: math.MaxUint64, Expect: 255, Voters: 255, Format: MaxFormat, Machine: maxFailureDomain, PlatformZone: maxFailureDomain,
		SessionTTL: wire.MaxHeldFor, Started: math.MaxUint64,
	}
	for _, m := range []Meta{small, largest} {
		for _, sizes := range [][2]int64{{0, 0}, {64 << 20, 64 << 20}, {8 << 20, 64 << 20}, {math.MaxInt64 - 1, math.MaxInt64}} {
			m.MaxState, m.Capacity = sizes[0], sizes[1]
			for range 200 {
				if got, err := decodeMeta(m.encodeFilled()); err != nil || got != m {
					t.Fatalf("sent %+v, got %+v, %v", m, got, err)
				}
			}
		}
	}
}
