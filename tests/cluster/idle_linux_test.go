package cluster_test

import (
	"syscall"
	"testing"
	"time"
)

// BenchmarkIdle measures the processor time of three idle in-memory members, per member and second.
func BenchmarkIdle(b *testing.B) {
	const members = 3
	newMembers(b, members)
	before := processorTime()
	for b.Loop() {
		time.Sleep(time.Second)
	}
	b.ReportMetric((processorTime()-before).Seconds()*1000/b.Elapsed().Seconds()/members, "cpu-ms/s")
}

func processorTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // cannot fail for RUSAGE_SELF
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
