package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func (h *Handler) jobs(w http.ResponseWriter, r *http.Request) error {
	if wantsLastKnown(r) {
		return h.lastJobs(w, r)
	}
	page, err := h.Jobs(r.Context())
	if err != nil {
		return err
	}
	if !wantsJSON(r) {
		writeJobs(w, page.At, page.Jobs)
		return nil
	}
	// Write directly rather than through the renderer, because h.Jobs already limits concurrent
	// requests. Encoding only fails if the connection breaks, in which case there is nobody to report
	// the error to.
	_ = asJSON(w, "", struct {
		diagnose.JobPage
		CanOperate bool `json:"can_operate,omitempty"`
	}{page, h.isOperator(r)})(w)
	return nil
}

// controlJob returns the handler for the given job action.
func controlJob(action string) func(*Handler, http.ResponseWriter, *http.Request) error {
	return func(h *Handler, w http.ResponseWriter, r *http.Request) error {
		return h.act(w, r, func(operator string) error {
			key, err := keyParam(r.Form, "key")
			if err != nil {
				return err
			}
			if key == "" {
				return fmt.Errorf("%w: the form needs key; GET jobs shows the keys", errBadRequest)
			}
			return h.ControlJob(r.Context(), operator, action, key)
		})
	}
}

// writeJobs writes a table with one row for each job.
func writeJobs(w io.Writer, now time.Time, jobs []diagnose.Job) {
	ago := func(t time.Time) string { return diagnose.Age(now.Sub(t)) + " ago" }
	rows := [][]string{{"JOB", "KIND", "RUNS ON", "LAST RUN", "LAST SUCCESS", "NEXT TICK", "ERROR"}}
	for _, j := range jobs {
		var last, success string
		if !j.Last.Ended.IsZero() {
			last = j.Result() + " " + ago(j.Last.Ended)
		}
		if !j.LastOK.IsZero() {
			success = ago(j.LastOK)
		}
		rows = append(rows, []string{quoteKey(j.Key, j.KeyBase64), j.Kind, runsOn(j), last, success, nextTick(j, now), j.Last.Error})
	}
	writeTable(w, rows)
}

func runsOn(j diagnose.Job) string {
	const named = 2
	names := j.Running[:min(len(j.Running), named)]
	text := strings.Join(names, ",")
	if more := len(j.Running) - len(names) + j.MoreRunning; more > 0 {
		text += fmt.Sprintf(" +%d", more)
	}
	switch {
	case j.Paused:
		return strings.TrimSpace(text + " (paused)")
	case j.Unattended:
		return "(no process)"
	}
	return text
}

func nextTick(j diagnose.Job, now time.Time) string {
	switch {
	case j.Triggered && !j.Paused:
		return "triggered"
	case !j.Retry.IsZero():
		return "retry in " + diagnose.Age(j.Retry.Sub(now))
	case j.NeverDue:
		return "never"
	case j.Next.IsZero() && j.Manual:
		return "by hand"
	case j.Next.IsZero():
		return ""
	case j.Next.After(now):
		return "in " + diagnose.Age(j.Next.Sub(now))
	}
	return "due " + diagnose.Age(now.Sub(j.Next)) + " ago"
}
