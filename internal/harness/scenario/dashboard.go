package scenario

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/harness/verdict"
)

// Each run is also a scene for the dashboard: a recipe is green on a good day, an event that harms
// callers is named, and the page is green again afterwards.

const (
	lookEvery = 5 * time.Second
	// judgingTime outlasts the minute after which the dashboard judges a holder, and for which it
	// remembers a failed call.
	judgingTime = 75 * time.Second

	// lostTick is the ID of the finding about a tick that may not have run.
	lostTick = "job-missed"
)

func (s *Scenario) dashboard() verdict.Shown { return verdict.Of(s.Pods()[0].Cluster) }

// wantCause fails the test unless the dashboard has a red or amber finding with this ID.
func (s *Scenario) wantCause(id string) {
	if shown := s.dashboard(); !slices.Contains(shown.Causes, id) {
		s.t.Errorf("the dashboard does not warn of %q, and shows %v", id, shown)
	}
}

// staysGreen watches the dashboard for d.
func (s *Scenario) staysGreen(d time.Duration) {
	for range d / lookEvery {
		<-time.After(lookEvery)
		if shown := s.dashboard(); shown.Colour != verdict.Green {
			s.t.Errorf("on a good day, the dashboard shows %v", shown)
			return
		}
	}
}

// end checks that the dashboard has recovered, and stops all pods. Run calls it after the test.
func (s *Scenario) end() {
	switch {
	case len(s.Pods()) == 0:
	case s.Event == GoodDay:
		s.staysGreen(judgingTime)
	case s.Defaults == nil: // once for each event is enough
		s.awaitGreen()
	}
	s.Stop(s.Pods()...)
}

// awaitGreen does not wait the ten minutes for which the dashboard tells of lost locks. The scenes
// of package dashboard do that.
func (s *Scenario) awaitGreen() {
	var remembered []string
	if s.Event.Is(KilledLeader, KilledHolder, Takeover, AbruptExit) {
		remembered = []string{"lost"}
	}
	if s.Event == AbruptExit { // a tick that has died with its pod stays failed until the next one
		remembered = append(remembered, "job-failing")
	}
	if s.hasLostTick {
		remembered = append(remembered, lostTick)
	}
	for end := time.Now().Add(clientTimeout + judgingTime); !s.dashboard().IsGreenBut(remembered...); <-time.After(lookEvery) {
		if time.Now().After(end) {
			s.t.Errorf("after the recovery, the dashboard shows %v", s.dashboard())
			return
		}
	}
}
