package dashboard

import (
	"io"
	"regexp"
	"strings"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// AnyURL stands for the address of the dashboard in an advised command. The handler cannot know
// that address, because a proxy may change it.
const AnyURL = "$URL"

// Advised is an Overview for a reader whose commands need URL as their argument of that name.
type Advised struct {
	diagnose.Overview
	URL string // as a word of a shell; "" if the commands need none
}

// WriteText writes an answer as the text endpoints do. The command distlock reads JSON, and prints
// it with this function.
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

// ShellWord returns text in a form that a Unix shell passes on as one argument, unchanged.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
