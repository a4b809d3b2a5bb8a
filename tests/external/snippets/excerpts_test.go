package snippets

import (
	"context"
	"fmt"
	"log" //nolint:depguard // a recipe is code of the application
	"net/http"
	"strconv"
	"time"

	"github.com/godistlock/distlock"
)

// The manual shows the code of this file outside any function that a test could call. tests/manual
// checks that the copies are exact.

func singletonOfJobs(ctx context.Context, cluster *distlock.Cluster, sendMail func(context.Context) error) error {
	return cluster.RunSingleton(ctx, "mailer", sendMail) // moves if its process stops or dies
}

func cronOfReadme(ctx context.Context, cluster *distlock.Cluster, report func(context.Context, time.Time) error) (err error) {
	err = cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), report)
	if err != nil {
		log.Print(err)
	}
	return err
}

func handlerOfGettingStarted(cluster distlock.Locker) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id, err := strconv.Atoi(r.PathValue("id"))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		key := fmt.Sprintf("sku-%d", id) // "42" and "042" must be the same lock
		var sold distlock.Fence
		ctx := context.WithoutCancel(r.Context()) // a hang-up must not interrupt a sale
		err = cluster.Do(ctx, key, func(ctx context.Context, fence distlock.Fence) error {
			if err := r.Context().Err(); err != nil {
				return err // the client hung up before the sale began
			}
			// Sell here. Use ctx, which is cancelled if the lock is lost, and add a timeout.
			sold = fence
			return nil
		}, distlock.Wait(5*time.Second))
		if err != nil {
			log.Print(err) // The error contains host names, so don't send it to the client.
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "sold with fence", sold) // not earlier: Do fails if the lock was lost
	}
}

func firstLock(ctx context.Context, cluster distlock.Locker, work func(context.Context) error) error {
	lock, err := cluster.Lock(ctx, "sku-42", distlock.Wait(5*time.Second))
	if err != nil {
		return err // names the holder and your position in the queue
	}
	defer lock.Unlock(ctx)
	return work(lock.Context(ctx)) // cancelled if the lock is lost
}

func recommendedDefaults(_ int, cfg *distlock.Config) {
	cfg.Defaults = []distlock.LockOption{distlock.Caller()}
}

func placeOrder(ctx context.Context, locker distlock.Locker) error {
	return locker.Do(ctx, "sku-42", sell, distlock.Wait(15*time.Second))
}

func sell(ctx context.Context, _ distlock.Fence) error { return ctx.Err() }
