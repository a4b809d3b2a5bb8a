package lifecycle

import (
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

func TestProofsCompareTheAdvertisedAddress(t *testing.T) {
	const a, b, wildcard = "10.0.0.1:7950", "10.0.0.2:7950", "[::]:7950"
	plain := func(bound, dir string) wire.Proof { // as v0.1.0 sends it
		return wire.Proof{Boot: "boot", NetNS: "net", Bound: bound, Dir: dir}
	}
	at := func(addr, bound, dir string) wire.Proof { return provenAt(plain(bound, dir), addr) }
	noNamespace := provenAt(wire.Proof{Boot: "boot", Bound: wildcard}, a)
	for name, c := range map[string]struct {
		old, next wire.Proof
		dead      bool
	}{
		"a restart":                       {at(a, wildcard, ""), at(a, wildcard, ""), true},
		"a restart with another Bind":     {at(a, wildcard, "8:1"), at(a, a, "8:1"), true},
		"a restart on another local port": {at("127.0.0.1:1", "127.0.0.1:1", "8:1"), at("127.0.0.1:2", "127.0.0.1:2", "8:1"), true},
		"an update":                       {plain(a, "8:1"), at(a, a, "8:1"), true},
		"a rollback":                      {at(a, a, ""), plain(a, ""), true},
		"a clone":                         {at(a, wildcard, ""), at(b, wildcard, ""), false},
		"a clone with a DataDir":          {at(a, a, "8:1"), at(b, b, "8:1"), false},
		"a clone behind a NAT":            {at(a, a, "8:1"), at("10.0.0.1:7951", a, "8:1"), false},
		"a clone of the earlier release":  {plain(wildcard, "8:1"), at(b, wildcard, "8:1"), false},
		"an unknown namespace":            {noNamespace, noNamespace, false},
	} {
		if got := c.next.ProvesDead(c.old); got != c.dead {
			t.Errorf("%s: proves death = %v", name, got)
		}
	}
	long := at(strings.Repeat("h", wire.MaxAddr-2)+":1", wildcard, "8:1")
	if n := max(len(long.NetNS), len(long.Dir)); n > wire.MaxID {
		t.Errorf("a long address makes an identifier of %d bytes", n)
	}
}
