//go:build long

package distlocktest_test

import (
	"testing"

	"github.com/godistlock/distlock"
)

func TestLongInspectShowsMoreWaitersThanFitInOneReply(t *testing.T) {
	fromLeaderAndFollower(t, func(t *testing.T, caller, other *distlock.Cluster) {
		const waiters = 6000
		lock(t, other, "job-1")
		lock(t, other, "job-10")
		queue(t, other, waiters, []string{"job-1"})
		inspect(t, caller, "job-1", 1, waiters)
	})
}
