package kube

import (
	"strings"
	"testing"
)

func TestLongNodeNamesGiveDifferentZones(t *testing.T) {
	long := strings.Repeat("n", maxZone)
	if a, b := zoneOf(long+"a"), zoneOf(long+"b"); a == b || len(a) > maxZone {
		t.Errorf("the zones are %q and %q", a, b)
	}
}
