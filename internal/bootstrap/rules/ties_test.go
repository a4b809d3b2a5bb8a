package rules

import (
	"slices"
	"testing"
	"time"
)

func TestTieToACluster(t *testing.T) {
	listed := Stranger{Cluster: other}
	for name, c := range map[string]struct {
		stranger Stranger
		between  time.Duration // its two sightings
		age      time.Duration // of the second one
		want     Tie
	}{
		"a process of a third cluster": {Stranger{Cluster: ended}, 0, 0, Unlisted},
		"a recent sighting":            {listed, 0, TieLasts - 1, NewlyListed},
		"an old one":                   {listed, 0, TieLasts, Unlisted},
		"an IP address in Peers":       {Stranger{Cluster: other, Literal: true}, 0, 0, ListedAsFixed},
		"DNS may be out of date":       {listed, StaleFor - 1, 0, NewlyListed},
		"it is listed for a minute":    {listed, StaleFor, 0, LongListed},
		"but the lookup fails":         {Stranger{Cluster: other, Kept: true}, StaleFor, 0, NewlyListed},
		"gossip has paused":            {listed, 10*time.Minute - 1, 0, LongListed},
		"it was forgotten meanwhile":   {listed, 10 * time.Minute, 0, NewlyListed},
	} {
		ties := Ties{}
		ties.Note(start, c.stranger)
		ties.Note(start.Add(c.between), c.stranger)
		if got := ties.To(other, start.Add(c.between+c.age)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestAddressesOfRecentStrangers(t *testing.T) {
	ties := Ties{}
	ties.Note(start, Stranger{Addr: "old"})
	ties.Note(start.Add(1), Stranger{Addr: "b"}, Stranger{Addr: "a"})
	if got := ties.AddrsSince(start); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %v", got)
	}
}
