package s3fence

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// A store might check the precondition and write in two separate steps. It would then reject a late
// write but accept several concurrent ones. Whether writes actually overlap is down to chance, so
// Verify repeats the race.
const (
	racers = 3
	races  = 20

	// raceTime caps the time spent on races, because a store may delay each concurrent write by a
	// second.
	raceTime = 2 * time.Second
)

// Verify checks that the store enforces write preconditions, even under concurrency. It writes to
// key, which must be reserved for this purpose, and may be called by many processes simultaneously.
// An error matching distlock.ErrInvalid means that fencing cannot work: the store or b.Put ignores
// preconditions, does not apply them atomically, or rejects valid ones.
//
// Verify makes up to about 90 requests, three at a time, and can take several seconds. It may miss
// bugs that are rare or only show up across storage servers. Concurrent creation is tested only if
// key does not exist yet.
func Verify(ctx context.Context, b Bucket, key string) error {
	p := probe{b, key}
	if err := p.checkConditions(ctx); err != nil {
		return err
	}
	began := time.Now()
	for i := 0; i < races && time.Since(began) < raceTime; i++ {
		_, etag, err := b.Get(ctx, key)
		if err != nil {
			return err
		}
		// Ignore other errors, because some stores rate-limit writes to a single object.
		if err := p.race(ctx, etag); errors.Is(err, distlock.ErrInvalid) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// probe is the object that Verify uses to test a store.
type probe struct {
	bucket Bucket
	key    string
}

// write stores a unique body, on the condition that the object still has etag.
func (p probe) write(ctx context.Context, etag string) error {
	return p.bucket.Put(ctx, p.key, object{1, []string{rand.Text()}, nil}.encode(), etag)
}

// checkConditions checks that the store accepts the current ETag, and rejects outdated ones.
func (p probe) checkConditions(ctx context.Context) error {
	var retry retries
	for {
		body, etag, err := p.bucket.Get(ctx, p.key)
		if err != nil {
			return err
		}
		switch err := p.race(ctx, etag); {
		case errors.Is(err, ErrChanged): // another process may be running Verify too
		case err != nil:
			return err
		default:
			for _, outdated := range []string{etag, ""} {
				if err := p.write(ctx, outdated); err == nil {
					return fmt.Errorf("%w bucket: the store ignores preconditions: it accepted a write with outdated ETag %q", distlock.ErrInvalid, outdated)
				} else if !errors.Is(err, ErrChanged) {
					return err
				}
			}
			if etag != "" { // otherwise only If-None-Match was tested
				return nil
			}
		}
		if err := retry.wait(ctx, body, etag); err != nil {
			return err
		}
	}
}

// race sends several concurrent writes with the same precondition, and returns nil if exactly one
// succeeds. It returns ErrChanged if they all fail the precondition.
func (p probe) race(ctx context.Context, etag string) error {
	var results [racers]error
	var writes sync.WaitGroup
	for i := range results {
		writes.Go(func() { results[i] = p.write(ctx, etag) }) // exits when ctx is done
	}
	writes.Wait()

	accepted := 0
	failure := ErrChanged
	for _, err := range results {
		if err == nil {
			accepted++
		} else if !errors.Is(err, ErrChanged) {
			failure = err
		}
	}
	switch accepted {
	case 0:
		return failure
	case 1:
		return nil
	}
	return fmt.Errorf("%w bucket: the store accepted %d concurrent writes with ETag %#q, "+
		"so it ignores preconditions or does not apply them atomically", distlock.ErrInvalid, accepted, etag)
}
