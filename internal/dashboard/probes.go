package dashboard

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A probe's reason can contain addresses and the witness's errors, so only a client that may read
// the dashboard gets it. For any other client, such as the kubelet, it goes to the log.

var errProbeFailed = errors.New("the check failed; the reason is in this process's log (Config.Logger), and is shown here after a login")

// probeLogInterval is how often each failing probe is logged. It doesn't grow, so that the end of
// the log has the current reason whenever an operator looks into a stalled rollout.
const probeLogInterval = time.Minute

// probe decides when and how one probe's failures are logged. The zero value is ready to use.
type probe struct {
	mu     sync.Mutex // guards the fields below
	since  time.Time  // the first failure since the probe last passed; zero while it passes
	logged time.Time
}

func (p *probe) pass() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since = time.Time{}
}

// fail records a failure, and reports whether to log it. Only a lasting one deserves a warning,
// because probes also fail in every normal start.
func (p *probe) fail(now time.Time) (isDue, isLasting bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since.IsZero() {
		p.since = now
	}
	if now.Sub(p.logged) < probeLogInterval {
		return false, false
	}
	p.logged = now
	return true, now.Sub(p.since) >= probeLogInterval
}

func (h *Handler) livez(w http.ResponseWriter, r *http.Request) error {
	return h.answerProbe(w, r, "livez", &h.live, h.Live())
}

func (h *Handler) readyz(w http.ResponseWriter, r *http.Request) error {
	return h.answerProbe(w, r, "readyz", &h.ready, h.Ready(r.Context()))
}

func (h *Handler) startupz(w http.ResponseWriter, r *http.Request) error {
	return h.answerProbe(w, r, "startupz", &h.started, h.Started(r.Context()))
}

// answerProbe only calls Operator after a failure, so that a slow Operator can't fail a probe.
func (h *Handler) answerProbe(w http.ResponseWriter, r *http.Request, name string, p *probe, failure error) error {
	if failure == nil {
		p.pass()
		fmt.Fprintln(w, "ok")
		return nil
	}
	if h.checkReader(r) == nil {
		return failure
	}
	if isDue, isLasting := p.fail(time.Now()); isDue {
		level, message := slog.LevelInfo, "a probe fails"
		if isLasting {
			level, message = slog.LevelWarn, "a probe keeps failing: if the reason names no fix, look it up in the runbook"
		}
		h.log(r, level, message, "probe", name, "reason", wire.Printable(failure.Error()))
	}
	return errProbeFailed
}
