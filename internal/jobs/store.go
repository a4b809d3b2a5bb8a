package jobs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// The state of a job must outlive its processes, but the cluster stores only locks. This file uses
// them as a small key-value store: a write takes a lock with a value, a read lists a prefix, and a
// delete forces the lock. record.go has the layout of the keys.

const (
	// entryLifetime is how long an entry lasts: as long as a detached lock can.
	entryLifetime = wire.MaxTime * time.Millisecond
	// entryRefresh is the age at which a process of the job writes an entry again. So the entry lasts
	// almost entryLifetime after the last process has stopped.
	entryRefresh = entryLifetime / 30
	// cancelledLifetime applies if the caller has cancelled a job, and no other process runs it. It is
	// short, because a program may have a singleton for each of its rooms or tasks, and their records
	// would pile up. distlock.Cluster.Jobs promises this value.
	cancelledLifetime = 3 * time.Minute
)

// store reads and writes the record of one job.
type store struct {
	*Runner
	key    string
	prefix string // all keys of the record begin with it
	header header

	cleanups *base.WaitGroup // the goroutines of discard
	arrived  func()          // ends the mark of begin; nil if the store does not belong to a call
}

func (r *Runner) store(key string, kind Kind, shards int) store {
	id, hashed := idOf(key)
	s := store{Runner: r, key: key, prefix: Prefix + id + "/", header: header{Kind: kind, Shards: shards, Owner: token()}, cleanups: new(base.WaitGroup)}
	if hashed {
		s.header.Key = []byte(key)
	}
	return s
}

// begin returns the store of a call that runs a job. The job counts as starting until the call has
// a lock of the record. The call ends with endCall.
func (r *Runner) begin(key string, kind Kind, shards int) (store, error) {
	if err := r.admit(key); err != nil {
		return store{}, err
	}
	s := r.store(key, kind, shards)
	r.countStarting(key, +1)
	s.arrived = sync.OnceFunc(func() { r.countStarting(key, -1) })
	return s, nil
}

func (s store) endCall() {
	s.arrived()
	s.cleanups.Wait()
	s.dismiss()
}

// read returns the entries of one part, or with "" all of them.
func (s store) read(ctx context.Context, part string) (record, error) {
	grants, err := s.Reader.Grants(ctx, s.prefix+part)
	return parseRecords(grants)[s.key], err
}

// describe returns request with e as its value.
func (s store) describe(e entry, request session.Request) (_ session.Request, err error) {
	e.header = s.header
	request.Unmeasured = true
	request.Value, err = json.Marshal(e)
	if err != nil { // only a time can fail, if its year has more than four digits
		err = fmt.Errorf("%w time in the record of job %q: %w", base.ErrInvalid, s.key, err)
	}
	return request, err
}

// take locks a key of the record, with e as its value.
func (s store) take(ctx context.Context, part string, e entry, request session.Request) (Lock, error) {
	request, err := s.describe(e, request)
	if err != nil {
		return nil, err
	}
	l, err := s.lock(ctx, s.prefix+part, request)
	if err == nil && s.arrived != nil {
		s.arrived()
	}
	return l, err
}

// registration is the lock by which other processes see that the session of a call lives. The job's
// own lock cannot show that, because it also ends if an operator forces it.
type registration struct {
	lock     Lock
	value    entry
	outdated bool // lock has an earlier value
}

// describe sets the value that the next keep publishes.
func (p *registration) describe(value entry) {
	p.value = value
	p.outdated = true
}

// keep takes the lock, unless it is held and up to date.
func (p *registration) keep(ctx context.Context, s store) error {
	if p.lock != nil && p.lock.Err() == nil && !p.outdated {
		return nil
	}
	l, err := s.take(ctx, alivePart+s.header.Owner, p.value, session.Request{Mode: wire.Shared})
	if err != nil {
		return err
	}
	p.end(ctx) // only now, so that the call is never absent
	p.lock = l
	p.outdated = false
	return nil
}

func (p *registration) end(ctx context.Context) {
	if p.lock != nil {
		unlock(ctx, p.lock)
	}
}

// put adds e to a part, and returns e with its key.
func (s store) put(ctx context.Context, part string, e entry) (entry, error) {
	e.part = part + token()
	lifetime := entryLifetime
	if e.cancelledByCaller {
		lifetime = cancelledLifetime
	}
	_, err := s.take(ctx, e.part, e, session.Request{Detached: lifetime})
	return e, err
}

func token() string { return rand.Text()[:16] }

// remove ends the locks of entries. A lock that has ended already is no error.
func (s store) remove(ctx context.Context, entries ...entry) error {
	for _, e := range entries {
		if err := s.Force(ctx, s.prefix+e.part); err != nil && !errors.Is(err, base.ErrNotHeld) {
			return err
		}
	}
	return nil
}

// discard is remove in the background, also if ctx has ended.
func (s store) discard(ctx context.Context, entries ...entry) {
	for _, e := range entries {
		s.Spawner.GoIn(s.cleanups, func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
			defer cancel()
			_ = s.remove(ctx, e)
		})
	}
}

// replace adds an empty entry to part, and discards older.
func (s store) replace(ctx context.Context, part string, older record) error {
	_, err := s.put(ctx, part, entry{})
	if err == nil {
		s.discard(ctx, older...)
	}
	return err
}

// notifyListeners makes the job's listeners read the record again, by forcing their subscriptions.
// It returns when each of them has noticed that, or has lost its session.
func (s store) notifyListeners(ctx context.Context) error {
	return s.remove(ctx, entry{part: subscriptionPart})
}
