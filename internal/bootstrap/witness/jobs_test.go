package witness

import (
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func TestSavedJobsStayUntilTheFirstGrant(t *testing.T) {
	own := Settings{Timeout: MinTimeout, SessionTTL: time.Second}
	r := Record{Cluster: wire.UUID{1}, State: Ended, Jobs: []byte(`[{"key":"report"}]`)}
	for _, step := range []struct {
		name                                 string
		inGracePeriod, aboutToGrant, hasJobs bool
		saved, unsaved                       bool
	}{
		{name: "grace period", inGracePeriod: true, saved: true},
		{name: "before the first grant", inGracePeriod: true, aboutToGrant: true, unsaved: true},
		{name: "with jobs", hasJobs: true, unsaved: true},
		{name: "without jobs"},
	} {
		c := Cluster{ID: wire.UUID{2}, InGracePeriod: step.inGracePeriod}
		data, err := c.NextBeat(r, Leader{Settings: own, AboutToGrant: step.aboutToGrant, HasJobs: step.hasJobs}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		r, err = Decode(data)
		if err != nil || (r.Jobs != nil) != step.saved || r.UnsavedJobs != step.unsaved {
			t.Errorf("%s: the record is %s: %v", step.name, data, err)
		}
	}
}

func TestJobsThatAreTooLargeCountAsUnsaved(t *testing.T) {
	large := Record{Timeout: MinTimeout, SessionTTL: time.Second, Jobs: []byte(`"` + strings.Repeat("<", MaxRecord/2) + `"`)}
	data, err := large.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if r, err := Decode(data); err != nil || r.Jobs != nil || !r.UnsavedJobs {
		t.Errorf("the record is %s: %v", data, err)
	}
}
