// Package gocron runs a gocron scheduler in every process, while each tick runs in only one.
//
// With gocronlock.NewLocker, a job starts only if it isn't already running and no other process has
// started it within a minimum gap. See NewLocker for how to choose the gap.
//
// # Long jobs
//
// gocron can't cancel a job whose process loses contact, so the Locker renews a Detached lock while
// the job runs. See NewLocker for how long that lock lasts. The Locker works in any cluster, but
// its locks only outlast the loss of all processes with a Witness or a DataDir.
package gocron

import (
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
)

// NewScheduler returns a scheduler that calls report every hour. Call its Shutdown method before
// Cluster.Leave.
func NewScheduler(cluster *distlock.Cluster, report func()) (gocron.Scheduler, error) {
	locker := gocronlock.NewLocker(cluster, 48*time.Minute)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		return nil, err
	}
	_, err = scheduler.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(report), gocron.WithName("report"))
	return scheduler, err
}
