package deployment

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

func TestLockOutlivesTheCommand(t *testing.T) {
	cluster := recipetest.Join(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	handle, err := Lock(ctx, distlock.Config{Bind: "127.0.0.1:0", Peers: []string{cluster.Status().Addr}, Insecure: true})
	recipetest.Must(t, err)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	recipetest.WantErr(t, Wait(short, cluster), context.DeadlineExceeded)
	recipetest.Must(t, cluster.Release(ctx, handle))
	recipetest.Must(t, Wait(ctx, cluster))
}

// Nobody could release a lock whose handle was never returned.
func TestInterruptedCommandLeavesNoLockWithoutAHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		service := c.Member(c.Leader())
		earlier, err := service.Lock(t.Context(), "deploy")
		recipetest.Must(t, err)
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		time.AfterFunc(10*time.Second, func() {
			if err := earlier.Unlock(ctx); err != nil {
				t.Errorf("Unlock() = %v, want nil", err)
			}
			time.Sleep(3 * simnet.DefaultDelay) // the leader is detaching the command's lock
			c.Cut(3)
			interrupt()
			time.Sleep(12 * time.Second)
			c.Heal()
		})
		_, err = Lock(ctx, c.Config("command"))
		recipetest.WantErr(t, err, context.Canceled)
		_, err = service.Lock(t.Context(), "deploy", distlock.Wait(time.Minute))
		recipetest.Must(t, err)
	})
}
