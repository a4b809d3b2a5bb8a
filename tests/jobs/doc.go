// Package jobs tests singletons, cron jobs and shards on whole clusters, in virtual time.
// fleet_test.go starts them.
//
// These tests import the root package. Beside the unit tests in internal/jobs, they would make Go
// recompile every package in between.
package jobs
