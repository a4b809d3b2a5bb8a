package gossip

import (
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// lookupWarnAfter is how long lookups must keep failing before we warn. A name is normally missing
// during a first start or an update, and Kubernetes caches that result for up to 30 seconds.
const lookupWarnAfter = time.Minute

// lookupLog logs the errors from Config.Seeds. It is not safe for concurrent use.
type lookupLog struct {
	to *slog.Logger

	failingSince   time.Time // zero if the latest lookup succeeded
	brief, lasting base.LogLimiter
}

// note records the result of a lookup.
func (l *lookupLog) note(err error) {
	if err == nil {
		l.failingSince = time.Time{}
		return
	}
	now := time.Now()
	isNew := l.failingSince.IsZero()
	if isNew {
		l.failingSince = now
	}
	switch {
	case isNew && l.brief.Allow(now): // Join may time out before the warning is due
		l.to.Info("a lookup of the peers failed, and will be retried", "error", err)
	case now.Sub(l.failingSince) >= lookupWarnAfter && l.lasting.Allow(now):
		l.to.Warn("some names in Peers cannot be resolved: a running cluster is unaffected, but a new one may be delayed; "+
			"correct or remove the name, or fix DNS", "error", err)
	}
}
