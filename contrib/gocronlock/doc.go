// Package gocronlock coordinates github.com/go-co-op/gocron/v2 schedulers so that each job runs in
// only one process. Pass the result of NewLocker to gocron.WithDistributedLocker. If you don't need
// gocron, use distlock.Cluster.RunCron instead.
//
// The package has no gocron.Elector. gocron doesn't tell an elector when a job finishes, so runs
// could overlap after a failover.
package gocronlock
