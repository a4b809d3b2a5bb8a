package node

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// Two goroutines announce at once, and the first is delayed between reading and publishing. This
// race once made a leader announce that it was not the leader.
func TestLastAnnouncementIsTheNewest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards the variables below
		term := uint64(1)
		told := uint64(0)
		looks := 0
		goOn := make(chan struct{})
		a := newAnnouncer(func() gossip.Meta {
			mu.Lock()
			m := gossip.Meta{Term: term}
			first := looks == 0
			looks++
			mu.Unlock()
			if first {
				<-goOn
			}
			return m
		}, func(m gossip.Meta) {
			mu.Lock()
			defer mu.Unlock()
			told = m.Term
		})
		var wg sync.WaitGroup
		wg.Go(a.announce)
		synctest.Wait() // the first goroutine has read the value
		mu.Lock()
		term = 2
		mu.Unlock()
		wg.Go(a.announce)
		synctest.Wait() // the second goroutine has published, or waits for the lock
		close(goOn)
		wg.Wait()
		if told != 2 {
			t.Errorf("the last announcement has term %d, want 2", told)
		}
	})
}
