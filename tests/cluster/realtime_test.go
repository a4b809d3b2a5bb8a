package cluster_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testseed"
)

// hangLimit ends a wait in real time whose event never comes. It says nothing about speed.
const hangLimit = 3 * time.Minute

// mayStall reports whether t has to pass on an overloaded machine, which can stall any goroutine
// for seconds. That applies to the short tier's tests in real time.
func mayStall(t testing.TB) bool {
	_, isBenchmark := t.(*testing.B)
	return !isBenchmark && !testseed.Long(t) && virtualNetworkOf(t) == nil
}

// timeLimit returns d if t can measure time, and otherwise hangLimit.
func timeLimit(t testing.TB, d time.Duration) time.Duration {
	if mayStall(t) {
		return hangLimit
	}
	return d
}

// patient returns cfg with defaults under which a stall neither expires a session nor fails Join.
func patient(cfg distlock.Config) distlock.Config {
	cfg.SessionTTL = cmp.Or(cfg.SessionTTL, fixture.MaxSessionTTL)
	cfg.JoinTimeout = cmp.Or(cfg.JoinTimeout, hangLimit)
	return cfg
}
