package service

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// witnessCall is how long a call takes, as in "Pacing on Kubernetes" in docs/performance.md.
const witnessCall = 20 * time.Millisecond

// These limits are from the manual. The figures of a store include more than the records, so they
// are upper bounds for the bytes that Swap gets.
const (
	// maxRecord is from the doc comment of distlock.Witness.
	maxRecord = 16 << 10

	// These are the bytes for one Lock and one Unlock, with 50 locks held, from "Bytes per lock" in
	// docs/performance.md. The binary log has each row twice, before and after the change.
	// PostgreSQL's figure is no bound, because it compresses rows.
	lockInEtcd     = 4400
	lockInDatabase = 7300 / 2

	// These are the bytes of a day's heartbeats, from "MySQL's binary log" in
	// docs/contributing/benchmarks.md.
	HeartbeatsWithoutJobs = 74e6 / 2
	HeartbeatsWithJobs    = 640e6 / 2

	// etcdShare is what a service may add to etcd in ten minutes, from "On Kubernetes" in
	// docs/detached.md. leaseOverhead is the most that etcd keeps beside each record.
	etcdShare     = 250e6
	leaseOverhead = 2800
)

// store is the API server or the database. It is safe for concurrent use.
type store struct {
	*distlocktest.Witness
	w             *world.World
	setup         Setup
	writes, bytes atomic.Int64 // since the round began
}

func newStore(w *world.World, s Setup) *store {
	return &store{Witness: distlocktest.NewWitness(), w: w, setup: s}
}

// RoleAllows reports whether the Role in examples/kubernetes/locks.yaml lists the given Lease.
func RoleAllows(lease string) bool {
	number, isPage := strings.CutPrefix(lease, group+".locks-")
	if !isPage {
		return lease == group
	}
	page, _ := strconv.Atoi(number) // 0 if it is no number
	return 1 <= page && page <= 24 || 2001 <= page && page <= 2008
}

// connection is one process's distlock.Witness.
type connection struct {
	store  *store
	member *world.Member
}

// reach waits until a call has arrived, and returns an error if the store doesn't serve it.
func (c connection) reach(ctx context.Context, name string) error {
	if c.member.Instance.Stopped() {
		return errors.New("the process was killed")
	}
	if !world.SleepWithin(ctx, witnessCall) {
		return ctx.Err()
	}
	if c.store.setup == Kubernetes && !RoleAllows(name) {
		return errors.New("forbidden by the Role")
	}
	return nil
}

// reportTime reports the store's clock as coarsely as the real witness does.
func (c connection) reportTime(ctx context.Context) context.Context {
	resolution := time.Millisecond
	if c.store.setup == Kubernetes {
		resolution = time.Second // of the Date header
	}
	return base.WithTimeReport(ctx, func(shown time.Time, _ time.Duration) {
		base.ReportTime(ctx, shown.Truncate(resolution), resolution)
	})
}

func (c connection) Load(ctx context.Context, name string) ([]byte, string, error) {
	if c.store.setup == Kubernetes {
		base.ReportRestriction(ctx) // as kubewitness does, which turns the pacing on
	}
	if err := c.reach(ctx, name); err != nil {
		return nil, "", err
	}
	return c.store.Load(c.reportTime(ctx), name)
}

func (c connection) Swap(ctx context.Context, name, version string, record []byte) (string, bool, error) {
	if len(record) > maxRecord {
		c.store.w.Errorf("the record %q has %d bytes, want at most %d", name, len(record), maxRecord)
	}
	if err := c.reach(ctx, name); err != nil {
		return "", false, err
	}
	next, swapped, err := c.store.Swap(c.reportTime(ctx), name, version, record)
	if swapped {
		c.store.writes.Add(1)
		c.store.bytes.Add(int64(len(record)))
	}
	return next, swapped, err
}

// CheckWrites checks what the service has written to the witness in r. It has acquired the given
// number of long locks in that time, and heartbeats says what its heartbeats may write in a day.
func (f *Fleet) CheckWrites(r Round, longLocks int, heartbeats float64) {
	if !f.Setup.HasWitness() {
		return
	}
	perLock := lockInDatabase
	if f.Setup == Kubernetes {
		perLock = lockInEtcd
		kept, limit := r.bytes+r.writes*leaseOverhead, int(etcdShare*r.length.Minutes()/10)
		if kept > limit {
			f.Errorf("in %s, etcd grew by %d KB in %v, want at most %d KB", r.Name, kept/1e3, r.length, limit/1e3)
		}
	}
	limit := longLocks*perLock + int(heartbeats*r.length.Hours()/24)
	f.T.Logf("%s: %d long locks, %d writes, %d of %d KB", r.Name, longLocks, r.writes, r.bytes/1e3, limit/1e3)
	if r.bytes > limit {
		f.Errorf("in %s, %d long locks and the heartbeats wrote %d KB, want at most %d KB", r.Name, longLocks, r.bytes/1e3, limit/1e3)
	}
}
