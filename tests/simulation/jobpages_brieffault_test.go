package simulation_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// The new cluster overwrites the pages, so what it fails to read is lost for good.
func TestVirtualABriefFaultOfThePagesLosesNoPauseInATakeover(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		m, s := o.all[0], o.newJobSet(manyJobs, time.Hour)
		s.start(m)()
		s.pause(m, s.keys...)
		faultEnd := sync.OnceValue(func() time.Time { return time.Now().Add(2 * time.Second) })
		store.setFault(func(page int, _ bool) error {
			if page >= record.JobPage(0) && time.Now().Before(faultEnd()) {
				return errors.New("too many requests")
			}
			return nil
		})
		s.wantPausedAfterCrash(m, s.keys)
	})
}
