package jobs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
)

// entryLifetime is how long an entry lasts. Processes that attend the job write it again after
// entryRefresh.
const (
	entryLifetime = 30 * 24 * time.Hour
	entryRefresh  = 24 * time.Hour
)

// ErrUnknown says that no job has the key. It matches base.ErrInvalid.
var ErrUnknown = fmt.Errorf("%w key: no job has it", base.ErrInvalid)

// store reads and writes the record of one job.
type store struct {
	*Runner
	key    string
	prefix string // of all keys of the record
	header header
}

func (r *Runner) store(key string, kind Kind, shards int) store {
	id, hashed := idOf(key)
	s := store{Runner: r, key: key, prefix: Prefix + id + "/", header: header{Kind: kind, Shards: shards}}
	if hashed {
		s.header.Key = []byte(key)
	}
	return s
}

// read returns the entries of one part, or with "" all of them.
func (s store) read(ctx context.Context, part string) (record, error) {
	grants, err := s.Reader.Grants(ctx, s.prefix+part)
	return parseRecords(grants)[s.key], err
}

// take locks a key of the record, with e as its value.
func (s store) take(ctx context.Context, part string, e entry, request session.Request) (Lock, error) {
	e.header = s.header
	value, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("%w time in the record of job %q: %w", base.ErrInvalid, s.key, err)
	}
	request.Value, request.Unmeasured = value, true
	return s.lock(ctx, s.prefix+part, request)
}

// put adds e to a part, and returns e with its key.
func (s store) put(ctx context.Context, part string, e entry) (entry, error) {
	e.part = part + token()
	_, err := s.take(ctx, e.part, e, session.Request{Detached: entryLifetime})
	return e, err
}

func token() string { return rand.Text()[:16] }

// remove ends the locks of entries. One that has ended already is no error.
func (s store) remove(ctx context.Context, entries ...entry) error {
	for _, e := range entries {
		if err := s.Force(ctx, s.prefix+e.part); err != nil && !errors.Is(err, base.ErrNotHeld) {
			return err
		}
	}
	return nil
}

// ring makes the job's listeners read the record again. It returns when each of them has heard the
// bell or has lost its session.
func (s store) ring(ctx context.Context) error { return s.remove(ctx, entry{part: bellPart}) }

// List returns the jobs of the cluster. The read is linearizable, and is retried until ctx ends.
func (r *Runner) List(ctx context.Context) ([]Info, error) {
	grants, err := r.Reader.Grants(ctx, Prefix)
	if err != nil {
		return nil, err
	}
	return List(grants, r.Now()), nil
}

// control calls change with the record of a job that exists, and then rings its bell.
func (r *Runner) control(ctx context.Context, verb, key string, change func(store, record) error) error {
	s := r.store(key, "", 0)
	rec, err := s.read(ctx, "")
	switch {
	case err != nil:
	case len(rec) == 0:
		err = ErrUnknown
	default:
		s.header = rec[len(rec)-1].header
		if err = change(s, rec); err == nil {
			err = s.ring(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("%s job %q: %w", verb, key, err)
	}
	return nil
}

// Trigger implements distlock.Cluster.TriggerJob.
func (r *Runner) Trigger(ctx context.Context, key string) error {
	return r.control(ctx, "trigger", key, func(s store, rec record) error {
		switch {
		case s.header.Kind != Cron:
			return fmt.Errorf("%w kind %q: only a cron job can be triggered", base.ErrInvalid, s.header.Kind)
		case rec.paused():
			return fmt.Errorf("%w request: the job is paused; resume it first", base.ErrInvalid)
		}
		if _, err := s.put(ctx, triggerPart, entry{}); err != nil {
			return err
		}
		return s.remove(ctx, rec.all(triggerPart)...)
	})
}

// Pause implements distlock.Cluster.PauseJob.
func (r *Runner) Pause(ctx context.Context, key string) error {
	return r.control(ctx, "pause", key, func(s store, rec record) error {
		if _, err := s.put(ctx, pausedPart, entry{}); err != nil {
			return err
		}
		return s.remove(ctx, append(rec.all(pausedPart), rec.all(triggerPart)...)...)
	})
}

// Resume implements distlock.Cluster.ResumeJob.
func (r *Runner) Resume(ctx context.Context, key string) error {
	return r.control(ctx, "resume", key, func(s store, rec record) (err error) {
		if !rec.paused() {
			return nil
		}
		if _, err = s.put(ctx, resumedPart, entry{}); err == nil {
			err = s.remove(ctx, rec.all(resumedPart)...)
		}
		for err == nil && rec.paused() { // a listener may have renewed the pause meanwhile
			if err = s.remove(ctx, rec.all(pausedPart)...); err == nil {
				rec, err = s.read(ctx, pausedPart)
			}
		}
		return err
	})
}
