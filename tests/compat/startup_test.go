package compat

import (
	"net/http"
	"testing"
)

func TestStartupPassesUnderAnOldLeader(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		members := newMembers(t, "member-", 4, setup{})
		updated := members[3]
		start(t, release, members[:3]...)
		launch(t, working, updated)
		updated.await("/startupz", func() bool { return request(http.MethodGet, updated.web, "/startupz").status == http.StatusOK })
	})
}
