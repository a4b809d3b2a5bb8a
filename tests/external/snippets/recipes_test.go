// Package snippets tests the code shown in the README and the manual. tests/manual checks that the
// pages match it exactly.
package snippets

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log" //nolint:depguard // a recipe is code of the application
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/zap"
	"go.uber.org/zap/exp/zapslog"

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

// Orders is your database and your payment provider.
type Orders interface {
	IsPaid(ctx context.Context, id int) (bool, error)
	Charge(ctx context.Context, id int, idempotencyKey string) error
	MarkPaid(ctx context.Context, id int) error
}

func pay(w http.ResponseWriter, r *http.Request, locks distlock.Locker, orders Orders) {
	id, err := strconv.Atoi(r.PathValue("id"))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	key := fmt.Sprintf("order-%d", id)        // "42" and "042" must be the same lock
	ctx := context.WithoutCancel(r.Context()) // finish even if the client hangs up
	began := false
	err = locks.Do(ctx, key, func(ctx context.Context, _ distlock.Fence) error {
		began = true
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if paid, err := orders.IsPaid(ctx, id); paid || err != nil {
			return err
		}
		if err := orders.Charge(ctx, id, key); err != nil {
			return err
		}
		return orders.MarkPaid(ctx, id)
	}, distlock.Wait(15*time.Second), distlock.AsyncUnlock())
	if err != nil {
		log.Print(err) // The error contains host names, so don't send it to the client.
		w.WriteHeader(statusOf(err, began))
	}
}

func statusOf(err error, began bool) int {
	switch {
	case !began && errors.Is(err, distlock.ErrBusy):
		return http.StatusConflict // 409: the key was busy; this request did nothing
	case !began:
		return http.StatusServiceUnavailable // 503: locks are unavailable; this request did nothing
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, distlock.ErrNotHeld):
		return http.StatusGatewayTimeout // 504: some or all of the work may have happened
	}
	return http.StatusInternalServerError
}

func runService(ctx context.Context, cfg distlock.Config, serve func(context.Context, distlock.Locker) error) error {
	cluster, err := distlock.JoinContext(ctx, cfg) // Join, but cancellable
	if err != nil {
		return err
	}
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	go func() {
		<-cluster.Done() // a stopped Cluster never restarts, so the process has to
		shutDown()
	}()

	err = serve(ctx, cluster) // returns after ctx is cancelled and in-flight work has finished

	leaveCtx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, cluster.Leave(leaveCtx))
}

func logToZap(cfg *distlock.Config, logger *zap.Logger) {
	cfg.Logger = slog.New(zapslog.NewHandler(logger.Core()))
}

func logToZerolog(cfg *distlock.Config, logger zerolog.Logger) {
	cfg.Logger = slog.New(zerolog.NewSlogHandler(logger))
}
