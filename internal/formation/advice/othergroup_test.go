package advice

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/rules"
)

func TestReformIsOnlyOfferedIfAnotherGroupIsTheSoleObstacle(t *testing.T) {
	otherGroup := rules.Entry{Addr: "other", State: rules.Unclear, Answer: rules.ProbeResult{Outcome: rules.OtherGroup}}
	unreachable := rules.Entry{Addr: "off", State: rules.Off, Answer: rules.ProbeResult{Outcome: rules.TimedOut}}
	for name, c := range map[string]struct {
		entries []rules.Entry
		expect  int
		want    []string // the addresses for which Reform is offered
	}{
		"the sole obstacle":            {[]rules.Entry{otherGroup}, 2, []string{"other"}},
		"too few processes without it": {[]rules.Entry{otherGroup}, 3, nil},
		"beside an unreachable one":    {[]rules.Entry{otherGroup, unreachable}, 2, nil},
	} {
		o := Process{
			Expect: c.expect, GossipSize: 2, WaitedFor: time.Minute, Roll: rules.Roll{Fresh: true, Entries: c.entries},
			Listed: []string{"other", "off"}, Rejections: Rejections{{Addr: "other", OtherGroup: true}},
		}.BeforeOpening()
		if !slices.Equal(o.Unaccounted, c.want) || strings.Contains(o.Advice, "Reform") != (c.want != nil) {
			t.Errorf("%s: got the offer %q and the advice %q, want Reform offered for %q", name, o.Unaccounted, o.Advice, c.want)
		}
		if !strings.Contains(o.Advice, "restore this service's Group or correct Peers") {
			t.Errorf("%s: got the advice %q, want it to name both cures", name, o.Advice)
		}
	}
}
