// Package verdict reads a dashboard's status color and its causes, as an operator would.
package verdict

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

// Colour is the level of a verdict.
type Colour = diagnose.Level

// The colours.
const (
	Green = diagnose.OK
	Amber = diagnose.Warn
	Red   = diagnose.Bad
)

// Shown is what the dashboard of one process shows.
type Shown struct {
	Colour Colour
	Causes []string // the IDs of the red and amber findings, the worst first, each once
	Text   string   // the headline and all findings, for the message of a test
}

func (s Shown) String() string { return fmt.Sprintf("%s %v: %s", s.Colour, s.Causes, s.Text) }

// Of asks the dashboard of c. That takes at most a second, and costs one commit. The answer can be
// two seconds old.
func Of(c *distlock.Cluster) Shown {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/overview", nil))
	var o diagnose.Overview
	if err := json.Unmarshal(answer.Body.Bytes(), &o); err != nil {
		panic(fmt.Sprintf("the dashboard answers %d %s: %v", answer.Code, answer.Body, err))
	}
	s := Shown{Colour: o.Verdict.Level, Text: o.Verdict.Text}
	for _, f := range o.Findings {
		s.Text += "\n" + strings.TrimSpace(f.Text+" "+f.Help)
		if f.Level != diagnose.Info && !slices.Contains(s.Causes, f.ID) {
			s.Causes = append(s.Causes, f.ID)
		}
	}
	return s
}

// IsGreenBut reports whether s is green, or amber for no other causes than those given.
func (s Shown) IsGreenBut(causes ...string) bool {
	isOther := func(cause string) bool { return !slices.Contains(causes, cause) }
	return s.Colour == Green || s.Colour == Amber && len(s.Causes) > 0 && !slices.ContainsFunc(s.Causes, isOther)
}
