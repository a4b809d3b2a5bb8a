package distlocktest_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// The public surface. A change here breaks the tests of users.
var (
	_ func(testing.TB, int, ...func(int, *distlock.Config)) *distlocktest.Cluster = distlocktest.New
	_ func(testing.TB) *distlocktest.Locker                                       = distlocktest.NewLocker

	_ func(*testing.T, distlock.Witness) = distlocktest.CheckWitness
	_ func() *distlocktest.Witness       = distlocktest.NewWitness

	_ interface {
		distlock.Witness
		Fail()
		Hang()
		LoseReplies()
		Heal()
		Calls() int
	} = (*distlocktest.Witness)(nil)

	_ interface {
		Member(int) *distlock.Cluster
		Leader() int
		Kill(int)
		Start(int) *distlock.Cluster
		Pause(int)
		Resume(int)
		Suspend(int, time.Duration)
		Skip(time.Duration)
		Now() time.Time
		Cut(...int)
		Heal()
		Config(string) distlock.Config
	} = (*distlocktest.Cluster)(nil)

	_ interface {
		distlock.Locker
		DoAll(context.Context, []string, func(context.Context, distlock.Fence) error, ...distlock.LockOption) error
		Other() distlock.Locker
		Held() []string
		Lose()
		Cut()
		Heal()
		Pause()
		Resume()
	} = (*distlocktest.Locker)(nil)
)
