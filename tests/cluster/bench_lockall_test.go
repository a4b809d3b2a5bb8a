package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// BenchmarkLockAll measures a follower's callers that lock and unlock two of 700 keys, on three
// in-memory members in this process. The part transfers of bench does so with three processes.
func BenchmarkLockAll(b *testing.B) {
	const accounts = 700
	ms, ctx := newMembers(b, 3), b.Context()
	follower := ms.all[(ms.leader(testContext(b, 30*time.Second))+1)%len(ms.all)]
	transfer := func() error {
		from := rand.IntN(accounts)
		to := (from + 1 + rand.IntN(accounts-1)) % accounts
		lock, err := follower.LockAll(ctx, []string{fmt.Sprint("account-", from), fmt.Sprint("account-", to)})
		if err != nil {
			return err
		}
		return lock.Unlock(ctx)
	}
	for _, callers := range []int{100, 3000} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) { benchCalls(b, callers, transfer) })
	}
}
