// Package snippets tests the code of docs/jobs.md, docs/locks.md and README.md. tests/manual
// checks that the pages show exactly this code.
package snippets

import (
	"context"
	"errors"
	"hash/crc32"
	"log" //nolint:depguard // a recipe is code of the application
	"net/http"
	"time"

	"github.com/godistlock/distlock"
)

var _ = shardOf // shardOf takes no lock, so it is only compiled

// The pages show the rest of this file.

func runReport(ctx context.Context, cluster *distlock.Cluster, report func(context.Context, time.Time) error) error {
	berlin, err := time.LoadLocation("Europe/Berlin") // import time/tzdata if your image has no zones
	if err != nil {
		return err
	}
	return cluster.RunCron(ctx, "report", distlock.Daily(2, 30, berlin), report)
}

func exportInvoices(export func(context.Context, time.Time) error) func(context.Context, time.Time) error {
	return func(ctx context.Context, tick time.Time) error {
		err := export(ctx, tick)
		if time.Since(tick) > 6*time.Hour {
			return err // give up until the next tick
		}
		return distlock.RetryAfter(10*time.Minute, err) // nil stays nil
	}
}

const shards = 64

func runOrders(ctx context.Context, cluster *distlock.Cluster, consume func(ctx context.Context, shard int) error) error {
	return cluster.RunShards(ctx, "orders", shards, consume)
}

// shardOf gives the same result in every process. hash/maphash would not.
func shardOf(customer string) int { return int(crc32.ChecksumIEEE([]byte(customer)) % shards) }

func order(w http.ResponseWriter, r *http.Request, locks distlock.Locker, sell func(context.Context) error) {
	began := false
	err := locks.Do(r.Context(), r.PathValue("sku"), func(ctx context.Context, _ distlock.Fence) error {
		began = true
		return sell(ctx)
	}, distlock.Wait(2*time.Second), distlock.AsyncUnlock())
	if err != nil {
		log.Print(err) // The error has host names, so do not send it to the client.
		w.WriteHeader(statusOf(err, began))
	}
}

func statusOf(err error, began bool) int {
	switch {
	case !began && errors.Is(err, distlock.ErrBusy):
		return http.StatusConflict // 409: others had the key, and nothing was sold
	case !began:
		return http.StatusServiceUnavailable // 503: no lock was to be had, and nothing was sold
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, distlock.ErrNotHeld):
		return http.StatusGatewayTimeout // 504: the sale was interrupted, and may be half done
	}
	return http.StatusInternalServerError
}
