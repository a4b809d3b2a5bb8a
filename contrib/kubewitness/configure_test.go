package kubewitness

import (
	"context"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
	"github.com/godistlock/distlock/distlocktest"
)

func (m mount) configure(t testing.TB, cfg distlock.Config) distlock.Config {
	t.Helper()
	if err := kube.Configure(&cfg, m.environment()); err != nil {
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
	own := distlock.Config{Witness: distlocktest.NewWitness(), Platform: m.platform(t), Bind: ":1", Peers: []string{"a:1"}, Zone: "a"}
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
	configure := func(host, port, dir string) error {
		return kube.Configure(&cfg, kube.Environment{Host: host, Port: port, Dir: dir})
	}
	if err := configure("", "", missing); err != nil {
		t.Errorf("outside a pod: %v", err)
	}
	wantError(t, configure("127.0.0.1", "1", missing), "automountServiceAccountToken")
	wantError(t, configure("127.0.0.1", "", missing), "KUBERNETES_SERVICE_PORT")
	wantError(t, configure("", "", m.dir), "KUBERNETES_SERVICE_HOST")
	wantError(t, configure("127.0.0.1", "1", m.dir), "My Shop-locks", "Config.Peers")
	wantError(t, configure("127.0.0.1", "https", m.dir), "invalid address")
	if !reflect.DeepEqual(cfg, distlock.Config{Group: "My Shop"}) {
		t.Errorf("got %v", cfg)
	}
}

func TestConfigureLeavesOneTestProcessAlone(t *testing.T) {
	_, m := newFakeAPI(t)
	for bind, loopback := range map[string]bool{
		"127.0.0.1:0": true, "localhost:7950": true, "[::1]:0": true, "127.0.0.0/8:7950": true,
		"": false, ":7950": false, "0.0.0.0:0": false, "10.0.0.1:7950": false, "127.0.0.1/0:7950": false,
	} {
		for _, expect := range []int{0, 1, 3} {
			cfg := distlock.Config{Bind: bind, Expect: expect}
			if unchanged := reflect.DeepEqual(m.configure(t, cfg), cfg); unchanged != (loopback && expect == 1) {
				t.Errorf("Bind %q with Expect %d stays unchanged: %t", bind, expect, unchanged)
			}
		}
	}
}

// The pod of a CI job has no secret, and often no token.
func TestAdviceOfConfigureLetsATestProcessLock(t *testing.T) {
	pod := kube.Environment{Host: "127.0.0.1", Port: "1", Dir: t.TempDir()}
	wantError(t, kube.Configure(new(distlock.Config), pod), "Bind to 127.0.0.1:0 and Expect to 1", "all grant the same locks")

	cfg := distlock.Config{Bind: "127.0.0.1:0", Expect: 1}
	if err := kube.Configure(&cfg, pod); err != nil {
		t.Fatal(err)
	}
	cluster, err := distlock.Join(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	if _, err := cluster.TryLock(t.Context(), "sku-42"); err != nil {
		t.Error(err)
	}
}

// With a token, only Start can fail, because a program may set its Secret after Configure.
func TestPodWithoutASecretGetsTheSameAdvice(t *testing.T) {
	_, m := newFakeAPI(t)
	_, err := distlock.Start(m.configure(t, distlock.Config{}))
	wantError(t, err, "set Secret", "Bind to 127.0.0.1:0 and Expect to 1", "each grant the same locks")
}

// Configure must not fill in the default, or a pod that has lost its Group would use another Lease.
func TestPodWithoutAGroupDoesNotStart(t *testing.T) {
	_, m := newFakeAPI(t)
	_, err := distlock.Start(m.configure(t, distlock.Config{Bind: "127.0.0.1:0", Peers: []string{"127.0.0.1:1"}, Insecure: true}))
	wantError(t, err, "Config.Group", "DISTLOCK_GROUP=distlock")
}
