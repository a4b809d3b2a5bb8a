package deployment

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func TestLockOutlivesTheCommand(t *testing.T) {
	cluster := recipetest.Join(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	handle, err := Lock(ctx, distlock.Config{Bind: "127.0.0.1:0", Peers: []string{cluster.Status().Addr}})
	recipetest.Must(t, err)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	recipetest.WantErr(t, Wait(short, cluster), context.DeadlineExceeded)
	recipetest.Must(t, cluster.Release(ctx, handle))
	recipetest.Must(t, Wait(ctx, cluster))
}
