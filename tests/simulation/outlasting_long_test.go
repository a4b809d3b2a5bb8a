//go:build long

package simulation_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/tests/simulation/world"
)

func TestLongAHolderRestatesTenThousandLocks(t *testing.T) {
	const n = 10000
	withOutlasting(t, 1, distlocktest.NewWitness(), func(o outlasting) {
		m, holder := o.all[0], o.newClient()
		var calls sync.WaitGroup
		for i := range 100 {
			calls.Go(func() {
				for j := range n / 100 {
					o.lock(holder, fmt.Sprint("order/", i, "/", j), distlock.Detached(time.Hour))
				}
			})
		}
		calls.Wait()
		o.SetRTT([]*world.Member{m}, []*world.Member{holder}, 30*time.Millisecond)
		o.crashAndRestart(m)
		o.awaitGrants(m, holder)
		if got := len(m.RaftServer().FSM.View().Outlasting(2*n, func(string) bool { return false })); got != n {
			o.Errorf("%d of %d locks are restored", got, n)
		}
	})
}
