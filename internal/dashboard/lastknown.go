package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// wantsLastKnown reports whether r requests the last known state, which needs no leader. This is
// opt-in, because a client that doesn't understand the "stale" field would treat the list as
// current.
func wantsLastKnown(r *http.Request) bool { return r.URL.Query().Has("last_known") }

func (h *Handler) lastKeys(w http.ResponseWriter, r *http.Request, q diagnose.KeyQuery) error {
	keys, err := h.LastKeys(r.Context(), q)
	if err != nil {
		return err
	}
	return h.renderList(w, r, &keys)
}

func (h *Handler) lastJobs(w http.ResponseWriter, r *http.Request) error {
	jobs, err := h.LastJobs(r.Context())
	if err != nil {
		return err
	}
	return h.renderList(w, r, &jobs)
}

func (h *Handler) renderList(w http.ResponseWriter, r *http.Request, list any) error {
	if wantsJSON(r) {
		return h.pages.render(w, asJSON(w, "", list))
	}
	return h.pages.render(w, func(body io.Writer) error {
		WriteText(body, list)
		return nil
	})
}

// writeLastKnown writes the warning shown above a list that no leader has confirmed.
func writeLastKnown(w io.Writer, known diagnose.LastKnown) {
	if known.Stale.IsZero() {
		return
	}
	fmt.Fprintf(w, "Last known state as of %s. No leader has confirmed it.\n", known.Stale.Format(time.DateTime+" MST"))
	if known.Partial {
		fmt.Fprintln(w, "The list is incomplete, because this process has no copy of the cluster's state. "+
			"Ask a voter or standby that was running before the outage.")
	}
}
