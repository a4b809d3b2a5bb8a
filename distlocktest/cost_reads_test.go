package distlocktest_test

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// holdersOfCrowdedKey returns a function that reads a key whose holders fit into no short reply.
// neighbours other keys begin with its name.
func holdersOfCrowdedKey(t testing.TB, holders, neighbours int) (read func()) {
	c := distlocktest.New(t, 2)
	leader, reader := c.Member(c.Leader()), c.Member(1-c.Leader())
	const callers = 100
	var wg sync.WaitGroup
	for first := range callers {
		wg.Go(func() {
			for i := first; i < holders+neighbours; i += callers {
				key := "order"
				if i >= holders {
					key = fmt.Sprint("order/", i)
				}
				if _, err := leader.Lock(t.Context(), key, distlock.Shared()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	return func() {
		if got, err := reader.Holders(t.Context(), "order"); err != nil || len(got) != holders {
			t.Fatalf("%d holders, want %d: %v", len(got), holders, err)
		}
	}
}

func TestReadOfACrowdedKeyIgnoresItsNeighbours(t *testing.T) {
	cost := func(neighbours int) uint64 {
		var before, after runtime.MemStats
		synctest.Test(t, func(t *testing.T) {
			read := holdersOfCrowdedKey(t, 1000, neighbours)
			runtime.ReadMemStats(&before)
			read()
			runtime.ReadMemStats(&after)
		})
		return after.TotalAlloc - before.TotalAlloc
	}
	if alone, beside := cost(0), cost(5000); beside > 2*alone {
		t.Errorf("Holders allocates %d bytes, and %d beside other keys", alone, beside)
	}
}

func BenchmarkCostOfACrowdedKey(b *testing.B) {
	for _, neighbours := range []int{0, 50_000, 500_000} {
		b.Run(fmt.Sprint("neighbours=", neighbours), func(b *testing.B) {
			read := holdersOfCrowdedKey(b, 2000, neighbours)
			b.ReportAllocs()
			for b.Loop() {
				read()
			}
		})
	}
}
