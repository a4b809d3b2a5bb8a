package settings

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// office is a fake machine with one network address and two DNS names.
var office = discovery.Machine{
	Lookup: func(_ context.Context, host string) ([]netip.Addr, error) {
		switch host {
		case "office.internal":
			return []netip.Addr{netip.MustParseAddr("10.0.0.7")}, nil
		case "loop.internal":
			return []netip.Addr{netip.MustParseAddr("::1"), netip.MustParseAddr("127.0.0.2")}, nil
		}
		return nil, errors.New("no such host")
	},
	Outgoing:   func() (netip.Addr, error) { return netip.MustParseAddr("10.0.0.7"), nil },
	Interfaces: func() ([]netip.Addr, error) { return nil, errors.New("not asked") },
}

// anyWitness is a witness and a platform that is never called.
type anyWitness struct {
	witness.Store
	witness.Platform
}

// resolve is Resolve with its errors joined.
func (c Config) resolve(ctx context.Context, m discovery.Machine) (*Settings, error) {
	s, errs := Resolve(ctx, c, m)
	return s, errs.Err()
}

func TestConfigDefaults(t *testing.T) {
	s, err := Config{Expect: 1}.resolve(t.Context(), office)
	if err != nil {
		t.Fatal(err)
	}
	s.SetPort(7950)
	if s.Bind != "127.0.0.1:7950" || s.Advertise != "127.0.0.1:7950" || s.Group != "distlock" || s.Expect != 1 || s.Voters != 3 ||
		s.SessionTTL != 10*time.Second || s.JoinTimeout != 30*time.Second || s.MaxPending != 262_144 || s.Logger == nil || !strings.HasSuffix(s.Name, ":7950") {
		t.Errorf("defaults: %+v", s.Config)
	}
	discover := func(context.Context) ([]string, error) { return nil, nil }
	for _, c := range []Config{{Peers: []string{"office.internal:7950"}, Insecure: true}, {Discover: discover, Insecure: true}} {
		if s, err := c.resolve(t.Context(), office); err != nil || s.Expect != 3 {
			t.Errorf("with others to find: %+v, %v; want Expect 3", s, err)
		}
	}
}

func TestDefaultsWithAWitness(t *testing.T) {
	s, err := Config{Group: "shop", Insecure: true, Witness: anyWitness{}, Peers: []string{"127.0.0.1:7951"}}.resolve(t.Context(), office)
	if err != nil {
		t.Fatal(err)
	}
	if s.Expect != 1 || s.WitnessTimeout != 20*time.Second || s.JoinTimeout != time.Minute {
		t.Errorf("the settings are %v", s.Config)
	}
}

// Defaults never replace a value that the user has set.
func TestConfigKeepsUserValues(t *testing.T) {
	given := Config{
		Name: "office 7, Zürich", Bind: "127.0.0.1:0", Advertise: "shop.example:80", Peers: []string{"a:1", "[fd00::1]:2", "_x._tcp.shop"}, Group: "stock", Expect: 5, Voters: 7,
		NoVote: true, DataDir: "somewhere", Insecure: true, SessionTTL: 2 * time.Second, JoinTimeout: time.Millisecond, MaxPending: 1,
	}
	s, err := given.resolve(t.Context(), office)
	if err != nil {
		t.Fatal(err)
	}
	s.SetPort(40000)
	s.Logger = nil
	if !reflect.DeepEqual(s.Config, given) {
		t.Errorf("settled  %+v\nfrom     %+v", s.Config, given)
	}
}

// A process listens on the validated address and advertises it by default.
func TestConfigBind(t *testing.T) {
	for _, c := range []struct{ bind, settled, advertise string }{
		{"localhost:0", "127.0.0.1:0", "127.0.0.1:4242"},
		{"[::1]:7950", "[::1]:7950", "[::1]:4242"},
		{"loop.internal:7950", "127.0.0.2:7950", "127.0.0.2:4242"},
	} {
		s, err := Config{Bind: c.bind, Expect: 1}.resolve(t.Context(), office)
		if err != nil {
			t.Errorf("%s: got error %v, want nil", c.bind, err)
			continue
		}
		s.SetPort(4242)
		if s.Bind != c.settled || s.Advertise != c.advertise {
			t.Errorf("%s: listens on %s, advertises %s; want %s, %s", c.bind, s.Bind, s.Advertise, c.settled, c.advertise)
		}
	}
	for _, c := range []struct{ bind, settled, advertise string }{
		{"0.0.0.0:7950", "0.0.0.0:7950", "10.0.0.7:4242"},
		{"[::]:7950", "[::]:7950", "10.0.0.7:4242"},
		{":7950", ":7950", "10.0.0.7:4242"},
		{"10.0.0.7:7950", "10.0.0.7:7950", "10.0.0.7:4242"},
		{"office.internal:7950", "10.0.0.7:7950", "10.0.0.7:4242"},
	} {
		_, err := Config{Bind: c.bind}.resolve(t.Context(), office)
		fixture.WantError(t, c.bind, err, base.ErrInvalid, "Config.Bind", c.bind, "Insecure")
		s, err := Config{Bind: c.bind, Insecure: true, Expect: 1}.resolve(t.Context(), office)
		if err != nil {
			t.Errorf("%s with Insecure: %v", c.bind, err)
			continue
		}
		s.SetPort(4242)
		if s.Bind != c.settled || s.Advertise != c.advertise {
			t.Errorf("%s: listens on %s, advertises %s; want %s, %s", c.bind, s.Bind, s.Advertise, c.settled, c.advertise)
		}
	}
	lost := office
	lost.Outgoing = func() (netip.Addr, error) { return netip.Addr{}, errors.New("no route") }
	_, err := Config{Bind: ":0", Insecure: true}.resolve(t.Context(), lost)
	fixture.WantError(t, "no address", err, base.ErrInvalid, "Config.Bind", "set Advertise")
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for _, c := range []struct {
		cfg     Config
		phrases []string
	}{
		{Config{Name: strings.Repeat("x", 129)}, []string{"Config.Name", "129 bytes", "at most 128"}},
		{Config{Name: "a\nb"}, []string{"Config.Name", `a\nb`, "printable"}},
		{Config{Name: "a\xff"}, []string{"Config.Name", "printable"}},
		{Config{Group: strings.Repeat("g", 65)}, []string{"Config.Group", "at most 64"}},
		{Config{Group: "\x00"}, []string{"Config.Group", "printable"}},
		{Config{Zone: strings.Repeat("z", 65)}, []string{"Config.Zone", "65 bytes", "at most 64"}},
		{Config{Zone: "eu-west-1a\n"}, []string{"Config.Zone", "printable"}},
		{Config{Bind: "127.0.0.1"}, []string{"Config.Bind", `"127.0.0.1"`, "host:port"}},
		{Config{Bind: "127.0.0.1:http"}, []string{"Config.Bind", "port", "0 to 65535"}},
		{Config{Bind: "127.0.0.1:65536"}, []string{"Config.Bind", "0 to 65535"}},
		{Config{Bind: "nowhere.internal:1"}, []string{"Config.Bind", "no such host", "IP address"}},
		{Config{Advertise: "0.0.0.0:7950"}, []string{"Config.Advertise", "0.0.0.0:7950", "dial"}},
		{Config{Advertise: "10.0.0.1:0"}, []string{"Config.Advertise", "port 0"}},
		{Config{Advertise: "10.0.0.1"}, []string{"Config.Advertise", "host:port"}},
		{Config{Advertise: strings.Repeat("a.", 125) + "aaa:65535"}, []string{"Config.Advertise", "255"}},
		{Config{Peers: []string{"a:1", "b"}}, []string{"Config.Peers[1]", `"b"`, "host:port"}},
		{Config{Peers: []string{""}}, []string{"Config.Peers[0]", `""`}},
		{Config{Peers: []string{"a:0"}}, []string{"Config.Peers[0]", "port 0"}},
		{Config{Peers: []string{"_x"}}, []string{"Config.Peers[0]", `"_x"`, "host:port", "_distlock._tcp.shop.internal"}},
		{Config{Peers: []string{"_x._tcp.shop:1"}}, []string{"Config.Peers[0]", "_x._tcp.shop:1", "no port", "remove the port"}},
		{Config{Advertise: "_x._tcp.shop"}, []string{"Config.Advertise", "host:port"}},
		{Config{Expect: -1}, []string{"Config.Expect", "-1", "between 1 and 1000"}},
		{Config{Expect: 1001}, []string{"Config.Expect", "1001"}},
		{Config{Voters: 2}, []string{"Config.Voters", "2", "1, 3, 5 or 7"}},
		{Config{Voters: 9}, []string{"Config.Voters", "9"}},
		{Config{Voters: -3}, []string{"Config.Voters", "-3"}},
		{Config{SessionTTL: 2*time.Second - 1}, []string{"Config.SessionTTL", "between 2s and 1m0s"}},
		{Config{SessionTTL: time.Minute + 1}, []string{"Config.SessionTTL", "between 2s and 1m0s"}},
		{Config{SessionTTL: -time.Second}, []string{"Config.SessionTTL", "-1s"}},
		{Config{WitnessTimeout: time.Minute}, []string{"Config.WitnessTimeout", "without a Witness"}},
		{Config{Witness: anyWitness{}, WitnessTimeout: time.Second}, []string{"Config.WitnessTimeout", "between 2s and 1h"}},
		{Config{Witness: anyWitness{}, WitnessTimeout: 2 * time.Hour}, []string{"Config.WitnessTimeout", "between 2s and 1h"}},
		{Config{Platform: anyWitness{}}, []string{"Config.Platform", "without a Witness"}},
		{Config{JoinTimeout: -1}, []string{"Config.JoinTimeout", "-1ns", "negative"}},
		{Config{MaxState: -1}, []string{"Config.MaxState", "-1", "at least 1MiB"}},
		{Config{MaxPending: -1}, []string{"Config.MaxPending", "-1", "between 1 and 262144"}},
		{Config{MaxPending: 262_145}, []string{"Config.MaxPending", "262145", "between 1 and 262144"}},
		{Config{Secret: "too short"}, []string{"Config.Secret", "9 characters", "at least 32"}},
		{Config{Secrets: []string{strings.Repeat("Qz7m", 8), ""}}, []string{"Config.Secrets[1]", "0 characters", "at least 32"}},
	} {
		_, err := c.cfg.resolve(t.Context(), office)
		fixture.WantError(t, fmt.Sprintf("%+v", c.cfg), err, base.ErrInvalid, c.phrases...)
	}
}

func TestConfigReportsAllErrors(t *testing.T) {
	_, err := Config{Name: "\t", Bind: "x", Advertise: ":1", Peers: []string{"p"}, Group: "\t", Expect: -1, Voters: 4, SessionTTL: 1, JoinTimeout: -1}.resolve(t.Context(), office)
	fixture.WantError(t, "all wrong", err, base.ErrInvalid,
		"Name", "Bind", "Advertise", "Peers[0]", "Group", "Expect", "Voters", "SessionTTL", "JoinTimeout")
	if lines := strings.Count(err.Error(), "\n") + 1; lines != 9 {
		t.Errorf("9 errors in %d lines:\n%v", lines, err)
	}
}

func TestSecretsAreValidated(t *testing.T) {
	one, two := strings.Repeat("s3cr3t! ", 4), strings.Repeat("0ther!! ", 4)
	for _, bind := range []string{"127.0.0.1:0", "10.0.0.7:0"} {
		for _, c := range []struct {
			cfg  Config
			keys int // number of gossip keys
		}{{Config{}, 0}, {Config{Secret: one}, 1}, {Config{Secrets: []string{one, two}}, 2}, {Config{Secret: one, Secrets: []string{two}}, 2}} {
			c.cfg.Bind, c.cfg.Insecure, c.cfg.Expect = bind, c.keys == 0, 1
			s, err := c.cfg.resolve(t.Context(), office)
			if err != nil {
				t.Fatalf("%s, %d keys: %v", bind, c.keys, err)
			}
			if (s.Credentials != nil) != (c.keys > 0) || c.keys > 0 && len(s.Credentials.GossipKeys()) != c.keys {
				t.Errorf("%s: credentials %v for %d keys", bind, s.Credentials != nil, c.keys)
			}
		}
	}
	first := func(cfg Config) []byte {
		cfg.Expect = 1
		s, err := cfg.resolve(t.Context(), office)
		if err != nil {
			t.Fatal(err)
		}
		return s.Credentials.GossipKeys()[0]
	}
	if !bytes.Equal(first(Config{Secret: one, Secrets: []string{two}}), first(Config{Secrets: []string{one}})) {
		t.Error("Secret beside Secrets is not the first")
	}
	for _, c := range []struct {
		cfg     Config
		phrases []string
	}{
		{Config{Secret: one[:31]}, []string{"Config.Secret", "31 characters"}},
		{Config{Secret: one, Secrets: []string{two[:31]}}, []string{"Config.Secrets[0]", "31 characters"}},
		{Config{Secrets: slices.Repeat([]string{one}, maxSecrets+1)}, []string{"Config.Secrets", "at most 8"}},
		{Config{TLS: &tls.Config{}}, []string{"Config.TLS", "RootCAs", "ClientCAs"}},
		{Config{TLS: &tls.Config{RootCAs: x509.NewCertPool()}}, []string{"Config.TLS", "GetCertificate"}},
	} {
		c.cfg.Expect = 1
		_, err := c.cfg.resolve(t.Context(), office)
		fixture.WantError(t, fmt.Sprint(c.phrases), err, base.ErrInvalid, c.phrases...)
		if strings.Contains(err.Error(), "s3cr3t") || strings.Contains(err.Error(), "0ther") {
			t.Errorf("a secret in an error: %v", err)
		}
	}
}

// The tests in tests/ use copies of these constants.
func TestFixtureHasTheSameConstants(t *testing.T) {
	for name, same := range map[string]bool{
		"DefaultGroup":       fixture.DefaultGroup == defaultGroup,
		"DefaultExpect":      fixture.DefaultExpect == defaultExpect,
		"DefaultSessionTTL":  fixture.DefaultSessionTTL == defaultSessionTTL,
		"DefaultJoinTimeout": fixture.DefaultJoinTimeout == DefaultJoinTimeout,
		"MinSessionTTL":      fixture.MinSessionTTL == minSessionTTL,
		"MaxSessionTTL":      fixture.MaxSessionTTL == maxSessionTTL,
	} {
		if !same {
			t.Errorf("fixture.%s is out of date", name)
		}
	}
}
