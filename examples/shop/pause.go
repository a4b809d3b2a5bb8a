package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/godistlock/distlock"
)

// pauseHolders pauses a holder n times, alternating between a follower and the leader.
func pauseHolders(ctx context.Context, n int, shops []*process, db *sql.DB, out io.Writer) error {
	for i := range n {
		leads := i%2 == 1
		if err := awaitVoters(ctx, shops); err != nil {
			return err
		}
		p, fence, err := holder(ctx, leads, shops)
		if err == nil {
			err = pauseHolder(ctx, p, leads, fence, db, out)
		}
		if err != nil {
			return fmt.Errorf("pause %d: %w", i+1, err)
		}
	}
	return nil
}

// awaitVoters waits until all shops are voters. The first shop bootstraps the cluster alone, and
// the cluster wouldn't survive a pause of its only voter.
func awaitVoters(ctx context.Context, shops []*process) error {
	return until(ctx, "all shops are voters", func() (bool, error) {
		for _, p := range shops {
			if s, err := p.status(ctx); err != nil || s.Role != distlock.Voter || !s.Ready {
				return false, err
			}
		}
		return true, nil
	})
}

// holder waits until an order reaches the pause point: on the leader if leads is set, otherwise on
// a follower.
func holder(ctx context.Context, leads bool, shops []*process) (p *process, fence int64, err error) {
	err = until(ctx, "a holder reaches the pause point", func() (found bool, err error) {
		if p, err = shopWithRole(ctx, leads, shops); p == nil || err != nil {
			return false, err
		}
		if err := p.tell(tellPause); err != nil {
			return false, err
		}
		text, err := p.expect(ctx, sayPaused)
		if err != nil {
			return false, err
		}
		if fence, err = strconv.ParseInt(text, 10, 64); err != nil {
			return false, err
		}
		s, err := p.status(ctx)
		if err != nil || s.Leader != "" && leads == (s.Leader == p.name) {
			return true, err
		}
		return false, p.tell(tellGoOn) // the leader changed meanwhile
	})
	return p, fence, err
}

// shopWithRole returns the leader if leads is set, otherwise a follower. It returns nil if it finds
// none.
func shopWithRole(ctx context.Context, leads bool, shops []*process) (*process, error) {
	for _, p := range shops {
		s, err := p.status(ctx)
		if err != nil {
			return nil, err
		}
		if s.Leader != "" && leads == (s.Leader == p.name) {
			return p, nil
		}
	}
	return nil, nil
}

// role is the part of a shop's Status that the parent needs.
type role struct {
	Role   distlock.Role
	Leader string
	Ready  bool
}

// status returns p's view of the cluster.
func (p *process) status(ctx context.Context) (s role, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.addr+"/role", nil)
	if err != nil {
		return s, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return s, err
	}
	defer answer.Body.Close()
	err = json.NewDecoder(answer.Body).Decode(&s)
	return s, err
}

// pauseOutsideWrite pauses p from inside a transaction, which in SQLite holds the write lock.
// Otherwise a leader could be paused while writing to the witness and block all other writers.
func (p *process) pauseOutsideWrite(ctx context.Context, db *sql.DB) error {
	return retryWhileBusy(ctx, func() error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		return errors.Join(p.Pause(), tx.Rollback())
	})
}

// pauseHolder suspends a holder between its read and its write until another process has acquired
// the lock and written. It then resumes the holder and waits for the late write.
func pauseHolder(ctx context.Context, p *process, leads bool, fence int64, db *sql.DB, out io.Writer) error {
	if err := p.pauseOutsideWrite(ctx, db); err != nil {
		return fmt.Errorf("pause %s: %w", p.name, err)
	}
	stopped := time.Now()
	role := map[bool]string{false: "follower", true: "leader"}[leads]
	fmt.Fprintf(out, "%s (%s) is paused with fence %d between its read and its write\n", p.name, role, fence)
	if err := until(ctx, "another shop writes", func() (bool, error) {
		return exists(ctx, db, `SELECT 1 FROM orders WHERE fence > $1`, fence)
	}); err != nil {
		return err
	}
	passed := time.Since(stopped)

	// Sending tellGoOn only now guarantees that the write is late.
	if err := errors.Join(p.tell(tellGoOn), p.Resume()); err != nil {
		return fmt.Errorf("wake %s: %w", p.name, err)
	}
	var applied, refused bool
	if err := until(ctx, "the late write arrives", func() (bool, error) {
		var aerr, rerr error
		applied, aerr = exists(ctx, db, `SELECT 1 FROM orders WHERE fence = $1`, fence)
		refused, rerr = exists(ctx, db, `SELECT 1 FROM refused WHERE fence = $1`, fence)
		return applied || refused, errors.Join(aerr, rerr)
	}); err != nil {
		return err
	}
	became := "rejected"
	if applied {
		became = "applied"
	}
	fmt.Fprintf(out, "   another shop made a sale %.1f s later; the holder resumed, and its late write was %s\n", passed.Seconds(), became)
	return until(ctx, p.name+" sells again", func() (bool, error) {
		return exists(ctx, db, `SELECT 1 FROM orders WHERE shop = $1 AND fence > $2`, p.name, fence)
	})
}

func exists(ctx context.Context, db *sql.DB, query string, args ...any) (yes bool, err error) {
	err = retryWhileBusy(ctx, func() error { return db.QueryRowContext(ctx, `SELECT EXISTS (`+query+`)`, args...).Scan(&yes) })
	return yes, err
}

// until polls until yes returns true or an error, for at most stepTimeout.
func until(ctx context.Context, what string, yes func() (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stepTimeout, fmt.Errorf("timed out after %v waiting until %s", stepTimeout, what))
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if done, err := yes(); done || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
