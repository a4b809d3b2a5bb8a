package kubewitness

import (
	"context"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func (m mount) configure(t *testing.T, cfg distlock.Config) distlock.Config {
	t.Helper()
	host, port, _ := net.SplitHostPort(m.addr)
	if err := configure(&cfg, host, port, m.dir); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestConfigureFillsEmptyFieldsWithoutACall(t *testing.T) {
	api, m := newFakeAPI(t)
	cfg := m.configure(t, distlock.Config{Group: group})
	if cfg.Witness == nil || cfg.Platform == nil {
		t.Errorf("the Witness is %v, and the Platform %v", cfg.Witness, cfg.Platform)
	}
	if cfg.Bind != ":7950" || cfg.Zone != "node1" || cfg.WitnessTimeout != 0 {
		t.Errorf("got %v", cfg)
	}
	if calls := api.calls.Load(); calls > 0 {
		t.Errorf("%d calls of the API server", calls)
	}
	own := distlock.Config{Witness: distlocktest.NewWitness(), Platform: &platform{}, Bind: ":1", Peers: []string{"a:1"}, Zone: "a"}
	if got := m.configure(t, own); !reflect.DeepEqual(got, own) {
		t.Errorf("%v has become %v", own, got)
	}
}

func TestConfigureNamesTheService(t *testing.T) {
	_, m := newFakeAPI(t)
	for _, c := range []struct {
		cfg  distlock.Config
		want string
	}{
		{distlock.Config{}, "distlock-locks.default.svc:7950"},
		{distlock.Config{Group: group, Peers: []string{""}}, "shop-locks.default.svc:7950"},
		{distlock.Config{Group: group, Bind: "10.0.0.0/8:7000"}, "shop-locks.default.svc:7000"},
		{distlock.Config{Group: group, Bind: ":0"}, "shop-locks.default.svc:7950"},
		{distlock.Config{Group: "My Shop", Peers: []string{"mine:1"}}, "mine:1"},
		{distlock.Config{Discover: func(context.Context) ([]string, error) { return nil, nil }}, ""},
	} {
		if got := m.configure(t, c.cfg).Peers; !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%v gets the Peers %q; want %q", c.cfg, got, c.want)
		}
	}
}

func TestConfigureChangesNothingOutsideAPodOrOnAnError(t *testing.T) {
	_, m := newFakeAPI(t)
	missing := filepath.Join(m.dir, "missing")
	cfg := distlock.Config{Group: "My Shop"}
	if err := configure(&cfg, "", "", missing); err != nil {
		t.Errorf("outside a pod: %v", err)
	}
	wantError(t, configure(&cfg, "127.0.0.1", "1", missing), "automountServiceAccountToken")
	wantError(t, configure(&cfg, "127.0.0.1", "", missing), portVariable)
	wantError(t, configure(&cfg, "", "", m.dir), hostVariable)
	wantError(t, configure(&cfg, "127.0.0.1", "1", m.dir), "My Shop-locks", "Config.Peers")
	if !reflect.DeepEqual(cfg, distlock.Config{Group: "My Shop"}) {
		t.Errorf("got %v", cfg)
	}
}

func TestLongNodeNamesGiveDifferentZones(t *testing.T) {
	long := strings.Repeat("n", maxZone)
	if a, b := zoneOf(long+"a"), zoneOf(long+"b"); a == b || len(a) > maxZone {
		t.Errorf("the zones are %q and %q", a, b)
	}
}
