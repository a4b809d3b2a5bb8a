//go:build long

package main

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
)

// Shortly before its deadline, Leave ends the contexts of locks that are still held.
func TestLongClientReleasesAfterTheNoticeOfLeave(t *testing.T) {
	cluster := distlocktest.New(t, 1).Member(0)
	call := serve(t, cluster)
	lines := call("POST", "key=k", http.StatusOK)
	fence := awaitLine(t, lines, "waiting", "held")

	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	left := make(chan error, 1)
	go func() { left <- cluster.Leave(ctx) }()
	awaitLine(t, lines, "held", "ended")
	call("DELETE", "key=k&fence="+fence, http.StatusNoContent)
	check(t, <-left)
}
