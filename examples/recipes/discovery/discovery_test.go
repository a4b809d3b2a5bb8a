package discovery

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func TestFollowerLearnsTheLeadersURL(t *testing.T) {
	cluster := recipetest.Join(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		Run(ctx, cluster, "http://a", func(ctx context.Context) error { <-ctx.Done(); return nil })
	})
	recipetest.WantErr(t, Follow(ctx, cluster, func(url string) {
		if url == "http://a" {
			stop()
		}
	}), nil)
	recipetest.WantErr(t, ctx.Err(), context.Canceled)
}
