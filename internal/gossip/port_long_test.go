//go:build long

package gossip_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A fleet keeps as many streams as it uses.
func TestLongGossipOverStreamsInAFleet(t *testing.T) {
	const n = 50
	inBubble(t, n, false, func(t *testing.T, w *fleet) {
		began := time.Now()
		const founders = 8 // the processes with the lowest names list all, and all list them
		for {
			all, few := 0, 0
			for _, p := range w.procs {
				switch alive := strings.Count(p.sees(), "alive"); {
				case alive == n:
					all++
				case alive <= founders:
					few++
				}
			}
			if all >= founders && few == 0 {
				break
			}
			// This usually takes a second. As over UDP, a missed process is found only by the next full
			// exchange.
			if time.Since(began) > 2*time.Minute {
				t.Errorf("%d of %d see all, %d see too few", all, n, few)
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Logf("found after %s", time.Since(began))
		most, goroutines := 0, 0
		for range 5 {
			time.Sleep(time.Second)
			streams := strings.Count(running(), "gossip.(*streamCarrier).read(")
			most = max(most, streams)
			goroutines = max(goroutines, runtime.NumGoroutine())
		}
		t.Logf("at most %d streams in all, %d a process, %d goroutines", most, most/n, goroutines)
		if most > n*(n-1) {
			t.Errorf("%d streams among %d processes: more than one from each to each", most, n)
		}
		w.kill(n - 1)
		for began := time.Now(); strings.Contains(w.procs[0].sees(), fmt.Sprintf("p%d alive", n-1)); time.Sleep(50 * time.Millisecond) {
			if time.Since(began) > 30*time.Second {
				t.Fatal("a dead process is not marked as failed after 30 s")
			}
		}
	})
}

func TestLongGossipOverStreamsDetectsAFailureOnLoopback(t *testing.T) {
	t.Parallel()
	all := threeOnLoopback(t)
	all[2].end()
	t.Logf("failed after %s", untilAllSee(t, oneDead, all[:2]...))
}
