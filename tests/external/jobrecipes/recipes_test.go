// Package jobrecipes tests the code of docs/jobs.md, docs/locks.md and README.md. tests/manual
// checks that the pages show exactly this code.
package jobrecipes

import (
	"context"
	"errors"
	"hash/crc32"
	"log" //nolint:depguard // a recipe is code of the application
	"net/http"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/hibiken/asynq"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
)

var _ = shardOf // shardOf takes no lock, so it is only compiled

// The pages show the rest of this file.

func runMailer(ctx context.Context, cluster *distlock.Cluster, myURL string, job func(context.Context) error) error {
	return cluster.RunSingleton(ctx, "mailer", job, distlock.Value([]byte(myURL))) // Value is optional
}

func followMailer(ctx context.Context, cluster *distlock.Cluster, setURL func(string)) error {
	updates, err := cluster.WatchHolders(ctx, "mailer")
	if err != nil {
		return err
	}
	for holders := range updates { // until ctx ends or the cluster stops
		url := "" // no process runs the job
		if len(holders) > 0 {
			url = string(holders[0].Value)
		}
		setURL(url)
	}
	return cluster.Err()
}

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

func newScheduler(cluster *distlock.Cluster, report func()) (gocron.Scheduler, error) {
	locker := gocronlock.NewLocker(cluster, 48*time.Minute)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		return nil, err
	}
	_, err = scheduler.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(report), gocron.WithName("report"))
	return scheduler, err
}

func runScheduler(ctx context.Context, cluster *distlock.Cluster, redis asynq.RedisConnOpt) error {
	return cluster.RunSingleton(ctx, "asynq-scheduler", func(ctx context.Context) error {
		scheduler := asynq.NewScheduler(redis, nil) // a stopped scheduler cannot restart
		if _, err := scheduler.Register("0 * * * *", asynq.NewTask("report", nil)); err != nil {
			return err
		}
		if err := scheduler.Start(); err != nil { // Run would wait for a signal, not for ctx
			return err
		}
		<-ctx.Done()
		scheduler.Shutdown()
		return nil
	})
}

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

func lockDeployment(ctx context.Context, config distlock.Config) (distlock.Handle, error) {
	config.NoVote = true // the majority must not depend on a short-lived process
	cluster, err := distlock.JoinContext(ctx, config)
	if err != nil {
		return "", err
	}
	lock, err := cluster.Lock(ctx, "deploy", distlock.Detached(time.Hour), distlock.Wait(time.Minute))
	if err != nil {
		return "", errors.Join(err, cluster.Leave(ctx))
	}
	return lock.Handle(), cluster.Leave(ctx) // the key stays locked
}

func migrate(ctx context.Context, cluster *distlock.Cluster, up func(context.Context) error) error {
	return cluster.Do(ctx, "migrations", func(ctx context.Context, _ distlock.Fence) error {
		return up(ctx) // ctx ends if the lock is lost
	}, distlock.Wait(24*time.Hour), distlock.TTL(24*time.Hour)) // more than your longest migration
}

func awaitDeployment(ctx context.Context, cluster *distlock.Cluster) error {
	lock, err := cluster.Lock(ctx, "deploy", distlock.Shared(), distlock.Wait(24*time.Hour))
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}
