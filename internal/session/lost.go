package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A critical section that outlives its lock may overlap with the next holder's, so the log has to
// list the keys to check. Expiry alone is not a problem, because some programs let a lock expire
// on purpose. It is an overrun only if the work was still going on: Do had not returned, or Unlock
// came afterwards.

// maxLoggedKeys bounds the keys in one warning.
const maxLoggedKeys = 10

// WorkContext is like Context, but also marks g as in use until Finish is called. If g expires
// before then, the Manager warns immediately that the work outlasted the lock, since hung work
// would never get to Finish.
func (g *Grant) WorkContext(parent context.Context) context.Context {
	return g.beginWork().derive(parent)
}

func (g *Grant) beginWork() *contexts {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	if g.extras != nil { // if extras is nil, the grant has no time limit that work could exceed
		g.extras.working = true
	}
	return g.derivedLocked()
}

// reportOverrun is called when g was lost while still in use. If the cause was expiry, it
// logs g's keys and counts the lock call that acquired g as failed, at most once per grant.
func (mt *meter) reportOverrun(g *Grant) {
	if !errors.Is(g.err, base.ErrExpired) || !g.measured || g.background || g.extrasLocked().overran {
		return
	}
	g.extras.overran = true
	if g.isTallied() && !g.extras.overtaken { // NoteError already counted overtaken grants as failed
		mt.calls.Expired++
	}
	if mt.overrunLog.AllowEvent(time.Now(), g.key) {
		mt.logger.Warn("lock expired: its holder was still working and may overlap with the next one; "+
			"check any data written without a fencing token, and raise the TTL or Detached expiry",
			"key", loggedKeysLocked([]*Grant{g}), "fence", g.fence)
	}
}

// reportLossLocked logs that the session was lost, along with the given locks. It only warns if
// there were any.
func (m *Manager) reportLossLocked(locks []*Grant, why string) {
	m.meter.lastLoss = Loss{At: time.Now()}
	for _, g := range locks {
		if g.isTallied() && !g.isDetached() {
			m.meter.lastLoss.Locks++
		}
	}
	level := slog.LevelWarn
	if len(locks) == 0 {
		level = slog.LevelDebug
	}
	text := "session lost: this process was paused or could not reach the leader, so it can no longer rely on its locks; " +
		"it reconnects automatically; look for overload or a partition, and check any data written without a fencing token"
	attrs := []any{"locks", len(locks), "key", loggedKeysLocked(locks), "reason", why}
	if err := m.witnessFailure(); err != nil {
		text = "session lost: this process could not renew it after a witness failure, so it can no longer rely on its locks; " +
			"it reconnects automatically; fix the error, or if it was brief, look for overload or a partition; " +
			"check any data written without a fencing token"
		attrs = append(attrs, "error", err)
	}
	m.cfg.Logger.Log(context.Background(), level, text, attrs...)
}

// Loss describes a lost session.
type Loss struct {
	At    time.Time
	Locks int // the application's locks that ended with it
}

// LastLoss returns the latest loss of a session, or the zero value if there was none.
func (m *Manager) LastLoss() Loss {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meter.lastLoss
}

func (m *Manager) witnessFailure() error {
	if m.cfg.WitnessFailure == nil {
		return nil
	}
	return m.cfg.WitnessFailure()
}

// reportDetachedLocked logs the application's detached locks, which a closing session leaves
// behind. It omits the locks of cron jobs, of package gocronlock and of rate limits, which are left
// behind on purpose.
func (m *Manager) reportDetachedLocked() {
	var locks []*Grant
	for _, g := range m.requests.bySeq {
		isRateLimit := g.modeLocked() == wire.Units && !g.extras.working
		if g.isHeld() && g.isDetached() && !g.background && !isRateLimit && !strings.HasSuffix(g.key, wire.GocronSuffix) {
			locks = append(locks, g)
		}
	}
	if len(locks) > 0 {
		m.cfg.Logger.Warn("detached locks left behind: their keys stay locked until they expire; "+
			"if that isn't intended, wait for their work to finish before Leave, for example in a LeaveWhenDone function",
			"locks", len(locks), "key", loggedKeysLocked(locks))
	}
}

// loggedKeysLocked returns the value of a warning's "key" attribute. A single key isn't quoted, so
// that a log search for that key finds this warning along with all others.
func loggedKeysLocked(grants []*Grant) string {
	if len(grants) == 1 && len(grants[0].keysLocked()) == 1 {
		return grants[0].key
	}
	return listKeysLocked(grants, maxLoggedKeys)
}

// listKeysLocked formats the grants' keys for a message, quoting at most limit keys and counting
// the rest. The oldest grants come first. Grants of background jobs come last, because a job with a
// few dozen shards would crowd out the application's own keys.
func listKeysLocked(grants []*Grant, limit int) string {
	slices.SortFunc(grants, func(a, b *Grant) int {
		switch {
		case a.background == b.background:
			return cmp.Compare(a.seq, b.seq)
		case a.background:
			return +1
		}
		return -1
	})
	var quoted []string
	omitted := 0
	for _, g := range grants {
		for _, key := range g.keysLocked() {
			if len(quoted) < limit {
				quoted = append(quoted, strconv.Quote(key))
			} else {
				omitted++
			}
		}
	}
	list := strings.Join(quoted, ", ")
	if omitted > 0 {
		list += fmt.Sprintf(" and %d more", omitted)
	}
	return list
}
