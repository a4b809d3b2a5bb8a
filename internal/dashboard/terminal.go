package dashboard

import (
	"io"
	"regexp"
	"strings"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// AnyURL is a placeholder for the dashboard's address in suggested commands. The handler can't know
// the real address, because a proxy may rewrite it.
const AnyURL = "$URL"

// Advised is an Overview together with the URL to use in suggested commands.
type Advised struct {
	diagnose.Overview
	URL string // quoted for a shell; "" if the commands don't need a URL
}

// WriteText formats a response the same way as the text endpoints. The distlock CLI fetches JSON
// and prints it with this function.
func WriteText(w io.Writer, page any) {
	switch page := page.(type) {
	case Advised:
		writeAdvised(w, page.Overview, page.URL)
	case diagnose.KeyPage:
		writeKeyPage(w, page)
	case *diagnose.KnownKeys:
		writeLastKnown(w, page.LastKnown)
		writeKeyPage(w, page.KeyPage)
	case *diagnose.KnownJobs:
		writeLastKnown(w, page.LastKnown)
		writeJobs(w, page.At, page.Jobs)
	}
}

var plainWord = regexp.MustCompile(`^[\w./:@%+,-]+$`)

// ShellWord quotes text, if necessary, so that a Unix shell passes it through unchanged as a single
// argument.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
