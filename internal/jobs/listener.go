package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
)

// subscriptionLifetime is how long a listener's subscription lasts before it resubscribes and
// rereads the job's record. It bounds how long the listener can miss a change whose writer crashed
// before notifying it. It is long because that is rare, and resubscribing costs commits.
const subscriptionLifetime = 8 * time.Minute

// Subscription expiry times are rounded down to a multiple of subscriptionGrid, so that many
// listeners resubscribe at once and share Raft commits.
const subscriptionGrid = 10 * time.Second

// errPaused is the cancellation cause when PauseJob stops a job.
var errPaused = errors.New("the job is paused")

// listener watches a job's record for changes. Its subscription is a shared lock on one of the
// record's keys. A writer notifies all listeners by force-unlocking that key, which closes their
// locks' Done channels. A listener subscribes before it reads, so it can't miss a notification.
//
// Unlike a watch, the lock needs no connection of its own, and costs the leader nothing while the
// record is unchanged. We use a detached lock because force-unlocking an ordinary one is reported
// to the operator.
type listener struct {
	store
	subscription Lock // nil before the first subscribeAndRead
}

// subscribeAndRead subscribes to changes in the job's record if necessary, and returns the entries
// whose keys within the record have the given prefix. The subscription's Done channel is closed
// when the entries may have changed.
//
// It also rewrites an old pause entry to keep it from expiring. The prefix must therefore cover the
// control entries (controlPart).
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
	cluster := l.ClusterID()
	rec, err = l.read(ctx, part)
	if err != nil {
		return nil, err
	}
	if l.ClusterID() == cluster { // otherwise either cluster may have responded
		l.pauses.note(l.key, cluster, rec.paused())
	}
	if pause, paused := rec.pause(); paused && l.Now().Sub(pause.written()) > entryRefresh {
		_, err = l.put(ctx, pausedPart, entry{Origin: pause.origin(), Seniority: pause.Seniority})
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
