package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Force revokes the grant of key that has the given fencing token, and logs the action. It returns
// once the revocation is committed, or after 900 ms. The key stays held until the holder
// acknowledges the revocation or its session expires. The error matches diagnose.ErrFree if key has
// no holder, diagnose.ErrConflict if it only has other holders, and diagnose.ErrPending if the
// outcome is unknown. Repeating a force-unlock succeeds, but is neither logged nor an event.
func (b *Backend) Force(ctx context.Context, revoke func(context.Context, string, uint64) error, operator, key string, fence uint64) error {
	if key == "" || len(key) > wire.MaxKey {
		return diagnose.ErrFree
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	k, h, err := b.findHolder(ctx, key, fence)
	if err != nil {
		return unchanged(err)
	}
	keys := key
	if others := h.OtherKeysText(); others != "" {
		keys += ", together with " + others
	}
	switch err := revoke(ctx, key, fence); {
	case err == nil && h.Forced: // this is a retry
		return nil
	case err == nil:
		b.cfg.Logger.Warn("lock forced: an operator has revoked it; "+
			"the holder's code may still be running, so check any data it writes without a fencing token",
			"operator", operator, "key", keys, "member", h.Name(), "fence", fence)
		b.recordAction(operator, "force-unlocked "+diagnose.KeyText(key)+forcedKeysText(h))
		return nil
	case errors.Is(err, base.ErrHeld):
		return fmt.Errorf("%w: another grant holds %s now", diagnose.ErrConflict, diagnose.KeyText(key))
	case errors.Is(err, base.ErrNotHeld) && k.CooldownText() != "":
		return fmt.Errorf("%w, but %s", diagnose.ErrFree, k.CooldownText())
	case errors.Is(err, base.ErrNotHeld):
		return diagnose.ErrFree
	case errors.Is(err, base.ErrLimit):
		return err
	default:
		b.cfg.Logger.Warn("lock forced: the outcome is unknown; check the key; it is safe to retry with the same fencing token",
			"operator", operator, "key", keys, "member", h.Name(), "fence", fence, "error", err)
		return fmt.Errorf("%w: no leader has confirmed the force-unlock; check the key, or repeat the request", diagnose.ErrPending)
	}
}

// findHolder describes key, and its holder with the given token. Either is zero if there is none.
func (b *Backend) findHolder(ctx context.Context, key string, fence uint64) (k diagnose.Key, h diagnose.Holder, _ error) {
	page, err := callLeaderOver[diagnose.KeyPage](ctx, b, true, wire.CallKeys, encodeQuery(diagnose.KeyQuery{Prefix: key, Limit: 1}))
	if err != nil || len(page.Keys) == 0 || cmp.Or(string(page.Keys[0].KeyBase64), page.Keys[0].Key) != key {
		return k, h, err
	}
	k = page.Keys[0]
	if i := slices.IndexFunc(k.Holders, func(h diagnose.Holder) bool { return h.Fence == fence }); i >= 0 {
		return k, k.Holders[i], nil
	}
	if k.MoreHolders == 0 {
		return k, h, nil
	}
	// This read has every holder, but not their other keys. The event from the log still names those.
	grants, err := b.host.Holders(ctx, key)
	if i := slices.IndexFunc(grants, func(g raftfsm.GrantInfo) bool { return g.Fence == fence }); i >= 0 {
		h = diagnose.Holder{Member: grants[i].Member}
	}
	return k, h, err
}

// noLeaderError replaces the message of a read that has timed out with one for operators.
type noLeaderError struct{ error }

func (noLeaderError) Error() string   { return "no leader has responded in time" }
func (e noLeaderError) Unwrap() error { return e.error }

// explainRead returns the error of a read from the leader, which may be nil, for operators.
func explainRead(err error) error {
	if errors.Is(err, base.ErrNoQuorum) && errors.Is(err, context.DeadlineExceeded) {
		return noLeaderError{err}
	}
	return err
}

// unchanged returns the error of an action that has failed in its first read.
func unchanged(err error) error {
	return fmt.Errorf("%w, so nothing was changed; try again once the dashboard says that locks are granted", explainRead(err))
}

// shownFor is how long ConfirmGone may reuse the last overview. An open page polls more often than
// this, so a confirmation from the page rarely needs a new one.
const shownFor = 3 * time.Second

// ConfirmGone handles an operator's confirmation that the named processes have stopped. It reforms
// the cluster and logs the action, provided that the names are exactly those that the dashboard's
// "gone" finding reports as missing. Otherwise the error matches diagnose.ErrConflict. After 900
// ms, or when ctx is done, it returns an error matching diagnose.ErrPending, and the reform
// continues in the background.
func (b *Backend) ConfirmGone(ctx context.Context, operator string, gone []string) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	// A recent overview is good enough, because Reform probes the members again and rejects a list
	// that is out of date.
	gone = slices.Compact(slices.Sorted(slices.Values(gone)))
	o := b.shown.Load()
	if o == nil || b.cfg.Hooks.WallClock().Sub(o.At) > shownFor || !slices.Equal(gone, o.Gone) {
		fresh := b.Overview(ctx)
		o = &fresh
	}
	switch {
	case len(o.Gone) == 0:
		return fmt.Errorf("%w: nothing is listed as gone; "+
			"the list appears once processes have been missing for %s, but not on an isolated client or standby, "+
			"whose dashboard says what to do instead",
			diagnose.ErrConflict, diagnose.Age(advice.GoneAfter))
	case !slices.Equal(gone, o.Gone):
		return fmt.Errorf("%w: confirm exactly these names: %s", diagnose.ErrConflict, strings.Join(o.Gone, ", "))
	}
	if !b.reforming.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: an earlier reform is still in progress", diagnose.ErrPending)
	}
	return b.runInBackground(ctx, "reform", func() error { return b.reformFor(operator, gone) }, func() { b.reforming.Store(false) })
}

// runInBackground runs an action in a goroutine and waits for it. If ctx is done first, the action
// keeps running. The release callback is called once the action returns, or immediately if the node
// has stopped.
func (b *Backend) runInBackground(ctx context.Context, what string, act func() error, release func()) error {
	result := make(chan error, 1)
	started := b.host.Go(func() { // exits when the action returns or times out
		var err error
		defer func() { result <- err }()
		defer release()
		defer b.cfg.Spawner.Catch(&err)
		err = act()
	})
	if !started {
		release()
		return base.ErrClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: the %s is still in progress", diagnose.ErrPending, what)
	}
}

// reformFor calls Reform and logs the result, since the operator's request may already have timed
// out.
func (b *Backend) reformFor(operator string, gone []string) error {
	if slices.Equal(gone, []string{diagnose.UnknownHolders}) {
		return b.giveUpLocksFor(operator)
	}
	if err := b.Reform(b.ctx, gone); err != nil {
		b.cfg.Logger.Warn("reform failed: fix the error, then retry if the cluster still grants no locks",
			"operator", operator, "missing", strings.Join(gone, ", "), "error", err)
		return reformError{err}
	}
	b.cfg.Logger.Warn("cluster reformed: an operator has confirmed that the missing processes have stopped or belong to another service, "+
		"and all ordinary locks are lost; if they have a DataDir, start them only with an empty one, or they may resume the old cluster",
		"operator", operator, "missing", strings.Join(gone, ", "))
	return nil
}

// reformError wraps the error of a failed reform, and matches diagnose.ErrConflict. It omits
// ErrConflict's message, "nothing was changed", because the reform may already have taken effect on
// some members.
type reformError struct{ error }

func (reformError) Is(target error) bool { return target == diagnose.ErrConflict }

// Reform reforms the cluster without the named processes (see recovery.Reformer.Reform). On
// success, the Reformer calls RecordReform.
func (b *Backend) Reform(ctx context.Context, gone []string) error {
	return b.formation.Reformer.Reform(ctx, gone)
}

// sinceReform returns the time since this process last took part in a reform. That is centuries if
// it never has.
func (b *Backend) sinceReform() time.Duration {
	return b.cfg.Hooks.WallClock().Sub(b.history.reformedAt()).Abs()
}

// RecordReform adds an event stating that the named process reformed the cluster.
func (b *Backend) RecordReform(by string) {
	b.history.addReform(diagnose.Note{At: b.cfg.Hooks.WallClock(), Level: diagnose.Warn, Text: "cluster reformed from " + by + "; all ordinary locks were lost", Member: by})
	b.served.invalidate() // the cached overview still offers the reform
}
