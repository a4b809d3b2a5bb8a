package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// The error of a wait names the holder of the key. That holder may change many times during the
// wait, and telling all waiters of each change would cost too much. So a request with a deadline
// asks once more, shortly before it gives up: the leader answers a copy of a waiting request with
// the present holder.

// askAhead is the most time before its deadline at which a request asks again. It leaves room for a
// commit between zones.
const askAhead = 100 * time.Millisecond

// blocker is what a request waits for, as the leader has reported it.
type blocker struct {
	text  string // "" before the first report
	fence uint64 // the first holder's fence; 0 if there is none
	since int64  // when that holder got its grant, in µs since 1970
	isOwn bool   // that holder is this process
	isKey bool   // others keep the key; otherwise the cluster grants no locks at all
}

// queuedLocked handles an OutQueued for the waiting request g.
func (m *Manager) queuedLocked(g *Grant, o *wire.Outcome) {
	x := g.extrasLocked()
	if x.blocker.text == "" && g.givesUpAt != 0 {
		left := min(g.givesUpAt-time.Since(m.started), wire.MaxTime*time.Millisecond)
		m.setDeadlineLocked(g, m.now+left-min(left/4, askAhead))
	}
	if o.Fence != 0 && o.Fence == x.blocker.fence {
		return // only the first report has the exact place in the queue
	}
	x.blocker = blocker{text: o.Text, fence: o.Fence, since: o.Since, isOwn: m.isOwnHolder(o), isKey: !o.ClusterWaits()}
}

// askAgainLocked sends a copy of g, if it still waits.
func (m *Manager) askAgainLocked(g *Grant) {
	m.clearDeadlineLocked(g)
	if g.state == waiting {
		m.enqueueLocked(g)
	}
}

// busyError is the error of a wait behind others. It wraps only the error of the context, so that
// errors.Unwrap returns that, as for any other wait.
type busyError struct {
	text  string
	ended error
}

func (e *busyError) Error() string { return e.text }

func (e *busyError) Unwrap() error { return e.ended }

// Is implements the interface that errors.Is uses.
func (e *busyError) Is(target error) bool { return target == base.ErrBusy }

// isBehindOthers reports whether g has waited because others had its key.
func (g *Grant) isBehindOthers() bool { return g.extras != nil && g.extras.blocker.isKey }

func (m *Manager) isOwnHolder(o *wire.Outcome) bool {
	holder := blockingHolder(o)
	return holder != "" && holder == m.cfg.Name
}

// ownHolderText is a suffix for errors. The name of a pod alone does not tell the reader that.
const ownHolderText = "; the holder is this process"

// waitedFor returns a suffix for errors that names the blocking holder, if the leader has reported
// one.
func (g *Grant) waitedFor() string {
	if g.extras == nil || g.extras.blocker.text == "" {
		return ""
	}
	b := g.extras.blocker
	text := b.text
	if b.since != 0 {
		text += ", held since " + time.UnixMicro(b.since).UTC().Format(time.RFC3339)
	}
	if b.isOwn {
		text += ownHolderText
	}
	return fmt.Sprintf(" (%s)", text)
}
