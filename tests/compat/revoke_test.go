package compat

import (
	"net/http"
	"reflect"
	"testing"
)

// The leader, the other voters and the holder run a release. Only the caller runs today's build.
func TestRevokeAndInspectUnderRelease(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 4, setup{})
		caller := members[3]
		caller.args = append(caller.args, "-novote")
		start(t, release, members[:3]...)
		start(t, working, caller)
		holder := leaderFirst(members[:3])[1]
		holder.lock("key=k2")
		if free := caller.inspect("k"); free.Key != "k" || len(free.Holders) != 0 {
			t.Errorf("a free key is %+v", free)
		}

		kept, revoked := holder.lock("key=k&shared"), holder.lock("key=a&key=k&shared")
		waiter := make(chan answer, 1)
		go func() { waiter <- holder.try("lock", "key=k") }()
		caller.await("the waiter", func() bool { return len(caller.inspect("k").Waiters) == 1 })
		if got, want := caller.locks("k"), holder.locks("k"); !reflect.DeepEqual(got, want) {
			t.Errorf("today's build lists %+v, and the release %+v", got, want)
		}

		query := "key=k&fence=" + revoked.Fence.String()
		caller.call("revoke", query, nil)
		caller.call("trylock", "key=a", nil)
		if again := caller.try("revoke", query); again.status != http.StatusGone {
			t.Errorf("the second Revoke has the status %d: %s", again.status, again.body)
		}
		if left := caller.inspect("k").Holders; len(left) != 1 || left[0].Fence != kept.Fence {
			t.Errorf("the holders are %+v, want only fence %d", left, kept.Fence)
		}
		holder.call("unlock", kept.query(), nil) // fails if the lock was lost
		if a := <-waiter; a.status != http.StatusOK {
			t.Errorf("the waiter fails: %s", a.body)
		}
	})
}

func (m *member) inspect(key string) (info lockInfo) {
	m.t.Helper()
	m.call("inspect", "key="+key, &info)
	return info
}
