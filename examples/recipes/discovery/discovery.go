// Package discovery finds the process that is running a singleton job, for example to forward
// requests to it.
package discovery

import (
	"context"

	"github.com/godistlock/distlock"
)

// Run runs job in one process at a time, and publishes that process's URL as the lock's value. The
// job must return when its context is cancelled.
func Run(ctx context.Context, cluster *distlock.Cluster, myURL string, job func(context.Context) error) error {
	return cluster.RunSingleton(ctx, "mailer", job, distlock.Value([]byte(myURL)))
}

// Follow calls setURL with the URL of the process running the job, and again whenever it changes.
// It blocks until ctx is cancelled or the cluster stops. Any process may call it.
//
// The URL can be stale: a crashed holder stays listed for about 10 seconds, and no updates arrive
// while the cluster has no quorum.
func Follow(ctx context.Context, cluster *distlock.Cluster, setURL func(string)) error {
	updates, err := cluster.WatchHolders(ctx, "mailer")
	if err != nil {
		return err
	}
	for holders := range updates {
		url := "" // no process is running the job
		if len(holders) > 0 {
			url = string(holders[0].Value)
		}
		setURL(url)
	}
	return cluster.Err()
}
