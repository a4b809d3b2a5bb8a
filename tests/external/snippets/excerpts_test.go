package snippets

import (
	"context"
	"fmt"
	"log" //nolint:depguard // a recipe is code of the application
	"net/http"
	"time"

	"github.com/godistlock/distlock"
)

// The manual shows the code of this file outside any function that a test could call. tests/manual
// checks that the copies are exact.

func singletonOfJobs(ctx context.Context, cluster *distlock.Cluster, sendMail func(context.Context) error) error {
	return cluster.RunSingleton(ctx, "mailer", sendMail) // moves if its process stops or dies
}

func cronOfReadme(ctx context.Context, cluster *distlock.Cluster, report func(context.Context, time.Time) error) error {
	return cluster.RunCron(ctx, "report", distlock.Daily(3, 0, time.UTC), report)
}

func handlerOfGettingStarted(cluster distlock.Locker) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var sold distlock.Fence
		err := cluster.Do(r.Context(), r.PathValue("sku"), func(ctx context.Context, fence distlock.Fence) error {
			sold = fence // sell here: no other process holds this key now
			return nil
		}, distlock.Wait(5*time.Second))
		if err != nil {
			log.Print(err) // The error has host names, so do not send it to the client.
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "sold with fence", sold) // only now: Do also fails if the lock was lost
	}
}

func firstLock(ctx context.Context, cluster distlock.Locker, work func(context.Context) error) error {
	lock, err := cluster.Lock(ctx, "sku-42", distlock.Wait(5*time.Second))
	if err != nil {
		return err // names the holder, and says how many requests were ahead
	}
	defer lock.Unlock(ctx)
	return work(lock.Context(ctx)) // this context ends if the lock is lost
}

func recommendedDefaults(_ int, cfg *distlock.Config) {
	cfg.Defaults = []distlock.LockOption{distlock.Caller()}
}
