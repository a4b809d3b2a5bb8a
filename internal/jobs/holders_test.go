package jobs

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// countingReader counts the reads, and reports every key as free.
type countingReader struct {
	Reader
	reads int
}

func (r *countingReader) Holders(context.Context, string) ([]raftfsm.GrantInfo, error) {
	r.reads++
	return nil, nil
}

func TestFollowHoldersReadsOnlyAfterChangesAndTenTimesPerSecond(t *testing.T) {
	for _, c := range []struct {
		event wire.Event
		reads int // including the first
	}{
		{wire.Event{Type: "granted", Key: "job-1"}, 11},
		{wire.Event{Type: wire.EventMissed}, 11},
		{wire.Event{Type: "granted", Key: "job-10"}, 1},
		{wire.Event{Type: "queued", Key: "job-1"}, 1},
		{wire.Event{Type: "cancelled", Key: "job-1"}, 1},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			reader := new(countingReader)
			events := make(chan wire.Event)
			states := make(chan int, 1000)
			go func() { // ends before FollowHolders
				defer close(events)
				for range 1000 {
					events <- c.event
					time.Sleep(time.Millisecond)
				}
				time.Sleep(time.Minute)
			}()
			FollowHolders(t.Context(), reader, "job-1", events, states, func(h []raftfsm.GrantInfo) int { return len(h) })
			if reader.reads != c.reads || len(states) != 1 {
				t.Errorf("%+v: %d reads and %d states, want %d and 1", c.event, reader.reads, len(states), c.reads)
			}
		})
	}
}
