package dashboard

import (
	"io"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// WriteText writes an Overview, a KeyPage or a JobPage as the text endpoints do. The command
// distlock reads JSON, and prints it with this function.
func WriteText(w io.Writer, page any) {
	switch page := page.(type) {
	case diagnose.Overview:
		writeOverview(w, page)
	case diagnose.KeyPage:
		writeKeyPage(w, page)
	case diagnose.JobPage:
		writeJobs(w, page.At, page.Jobs)
	}
}
