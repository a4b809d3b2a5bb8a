package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// subscriptionLifetime bounds how long a listener overlooks a change whose writer died before it
// notified the listeners. It is long, because that is rare, and each new subscription costs
// commits.
const subscriptionLifetime = 8 * time.Minute

// subscriptionGrid aligns the ends of all subscriptions, so that their successors share commits.
const subscriptionGrid = 10 * time.Second

// errPaused is the cause with which PauseJob cancels a job.
var errPaused = errors.New("the job is paused")

// listener follows the record of a job. Its subscription is a shared lock on a key of the record. A
// writer notifies all listeners by forcing that key, which closes Done of their locks. A listener
// misses no change, because it subscribes before it reads.
//
// Unlike a watch, such a lock needs no connection of its own, and costs the leader nothing while
// the record stays the same. The lock is detached, because the cluster reports any other forced
// lock to the operator.
type listener struct {
	store
	subscription Lock // nil before the first subscribeAndRead
}

// subscribeAndRead returns the entries of part, which includes controlPart. Done of the
// subscription is closed when they may have changed. subscribeAndRead also writes an old pause
// again, because its entry would expire.
func (l *listener) subscribeAndRead(ctx context.Context, part string) (rec record, err error) {
	if l.subscription == nil || l.subscription.Err() != nil {
		l.close(ctx)
		now := l.Now()
		lifetime := now.Add(subscriptionLifetime).Truncate(subscriptionGrid).Sub(now)
		request := session.Request{Mode: wire.Shared, Detached: session.LimitToHoldFor(lifetime), Async: true}
		l.subscription, err = l.take(ctx, subscriptionPart, entry{}, request)
		if err != nil {
			return nil, err
		}
	}
	rec, err = l.read(ctx, part)
	if err != nil {
		return nil, err
	}
	if pause, paused := rec.pause(); paused && l.Now().Sub(pause.written()) > entryRefresh {
		_, err = l.put(ctx, pausedPart, entry{Origin: pause.origin()})
		if err == nil {
			l.discard(ctx, pause)
		}
	}
	return rec, err
}

func (l *listener) close(ctx context.Context) {
	if l.subscription != nil {
		unlock(ctx, l.subscription)
		l.subscription = nil
	}
}
