package rules

import (
	"testing"
	"time"
)

func TestTheGracePeriodOutlastsTheLeaseOfAMissingRecord(t *testing.T) {
	const ttl, lease = 10 * sec, 20 * sec
	for name, c := range map[string]struct {
		unknownLease time.Duration
		silentFor    time.Duration // one address is unresponsive before then
		reformed     bool
		want         time.Duration
	}{
		"every address responds":  {unknownLease: lease, want: ttl},
		"one stays unresponsive":  {unknownLease: lease, silentFor: time.Hour, want: lease + ttl},
		"one responds late":       {unknownLease: lease, silentFor: 5 * sec, want: 4*sec + ttl},
		"Reform vouches for it":   {unknownLease: lease, silentFor: time.Hour, reformed: true, want: ttl},
		"the record isn't hidden": {silentFor: time.Hour, want: ttl},
	} {
		var state GraceState
		var decision GraceDecision
		after := -sec
		for decision.State != Granting && after < time.Minute {
			after += sec
			roll := Roll{Fresh: true, HasWitness: true, Voters: 3, ReformConfirmed: c.reformed, Entries: []Entry{{Addr: "host", State: Present}}}
			if after < c.silentFor {
				roll.Entries[0].State = Off
			}
			state, decision = state.Next(GraceInputs{Now: start.Add(after), IsNew: true, HasWitness: true, Roll: roll, LongestTTL: ttl, UnknownLease: c.unknownLease})
		}
		if after != c.want {
			t.Errorf("%s: got the first grant after %v, want %v", name, after, c.want)
		}
	}
}
