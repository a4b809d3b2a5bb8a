package settings

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

func TestPeersAsPeopleTypeThem(t *testing.T) {
	for _, peers := range [][]string{
		{"a:1", " b:2"}, {"a:1", "b:2", ""}, {"a:1", "b:2\r\n"}, {"a:1,b:2"}, {"a:1 b:2"}, {"a:1\nb:2\n"}, {`"a:1, b:2"`}, {`"a:1","b:2"`},
	} {
		given := slices.Clone(peers)
		s, err := Config{Peers: peers, Bind: " 127.0.0.1:1\n", Advertise: "c:3\n", Insecure: true}.resolve(t.Context(), office)
		if err != nil {
			t.Errorf("%q: got error %v, want nil", peers, err)
		} else if !slices.Equal(s.Peers, []string{"a:1", "b:2"}) || s.Expect != 3 || s.Bind != "127.0.0.1:1" || s.Advertise != "c:3" || !slices.Equal(peers, given) {
			t.Errorf("%q, now %q, gives %v", given, peers, s.Config)
		}
	}
	_, err := Config{Peers: []string{"", "a:1,tcp://b:2"}}.resolve(t.Context(), office)
	fixture.WantError(t, "a scheme", err, base.ErrInvalid, `Config.Peers[1] "tcp://b:2"`, "remove the scheme")
}

// An unset variable must not turn each process into a cluster of its own.
func TestOnlyEmptyPeers(t *testing.T) {
	unset := strings.Split("", ",")
	_, err := Config{Peers: unset}.resolve(t.Context(), office)
	fixture.WantError(t, "alone", err, base.ErrInvalid, "Config.Peers", "empty", "Expect")
	for _, c := range []Config{{Peers: unset, Expect: 1}, {Peers: unset, Witness: anyWitness{}}, {Peers: unset, Discover: nobodyYet}} {
		c.Group, c.Insecure = "shop", true
		if s, err := c.resolve(t.Context(), office); err != nil || len(s.Peers) > 0 {
			t.Errorf("%v: got error %v, want nil and no peers", c, err)
		}
	}
}

func nobodyYet(context.Context) ([]string, error) { return nil, nil }

// Replicas that have lost their settings must not each start a cluster.
func TestRunningAloneMustBeExplicit(t *testing.T) {
	for name, c := range map[string]struct {
		cfg     Config
		isValid bool
	}{
		"no settings":                      {Config{}, false},
		"only a Bind":                      {Config{Bind: ":7950", Insecure: true}, false},
		"a Bind and Expect 3":              {Config{Bind: ":7950", Insecure: true, Expect: 3}, false},
		"empty Peers and Expect 3":         {Config{Peers: []string{""}, Expect: 3}, false},
		"a name that resolves to loopback": {Config{Bind: "loop.internal:7950"}, false},
		"Expect 1":                         {Config{Expect: 1}, true},
		"a Bind and Expect 1":              {Config{Bind: ":7950", Insecure: true, Expect: 1}, true},
		"a loopback address":               {Config{Bind: "127.0.0.1:0"}, false},
		"localhost and Expect 3":           {Config{Bind: "localhost:0", Expect: 3, Insecure: true}, false},
		"Discover":                         {Config{Discover: nobodyYet, Insecure: true}, true},
		"a witness":                        {Config{Witness: anyWitness{}, Group: "shop", Insecure: true}, true},
	} {
		_, err := c.cfg.resolve(t.Context(), office)
		if !c.isValid {
			fixture.WantError(t, name, err, base.ErrInvalid, "Config.Peers", "DISTLOCK_EXPECT=1")
		} else if err != nil {
			t.Errorf("%s: got error %v, want nil", name, err)
		}
	}
}

func TestNetworkInPlaceOfAHost(t *testing.T) {
	m := office
	m.Interfaces = func() (all []netip.Addr, _ error) {
		for ip := range strings.FieldsSeq("127.0.0.1 ::ffff:10.0.0.7 10.77.0.2 10.77.0.2 fd00::7 fe80::1") {
			all = append(all, netip.MustParseAddr(ip))
		}
		return all, nil
	}
	for _, c := range []struct{ bind, advertise, listens, announces string }{
		{"10.77.0.0/24:7950", "", "10.77.0.2:7950", "10.77.0.2:7950"},
		{":7950", "10.77.0.0/16:80", ":7950", "10.77.0.2:80"},
		{"10.0.0.0/24:7950", "", "10.0.0.7:7950", "10.0.0.7:7950"},
		{"10.77.0.2/8:7950", "", "10.77.0.2:7950", "10.77.0.2:7950"},
		{"[fd00::/8]:7950", "", "[fd00::7]:7950", "[fd00::7]:7950"},
		{":7950", "fd00::/8:7950", ":7950", "[fd00::7]:7950"},
	} {
		s, err := Config{Bind: c.bind, Advertise: c.advertise, Expect: 1, Insecure: true}.resolve(t.Context(), m)
		if err != nil {
			t.Errorf("%v: got error %v, want nil", c, err)
			continue
		}
		if s.SetPort(7950); s.Bind != c.listens || s.Advertise != c.announces {
			t.Errorf("%v: listens on %s and announces %s", c, s.Bind, s.Advertise)
		}
	}
	for _, c := range []struct {
		cfg     Config
		phrases []string
	}{
		{Config{Bind: "10.77.0.0/24:1"}, []string{"Config.Bind", "Insecure"}},
		{Config{Bind: "192.168.0.0/16:1"}, []string{"Config.Bind", "no address in that network", "10.77.0.2"}},
		{Config{Advertise: "10.0.0.0/8:1"}, []string{"Config.Advertise", "several", "[10.0.0.7 10.77.0.2]"}},
		{Config{Advertise: "[fe80::/10]:1"}, []string{"Config.Advertise", "no address"}},
		{Config{Advertise: "10.77.0.0/24:0"}, []string{"Config.Advertise", "port 0"}},
		{Config{Bind: "10.77.0.0/24"}, []string{"Config.Bind", "network:port"}},
		{Config{Bind: "10.77.0.0/33:1"}, []string{"Config.Bind", "network:port"}},
		{Config{Bind: "10.77.0.0/24:x"}, []string{"Config.Bind", `port "x"`}},
	} {
		_, err := c.cfg.resolve(t.Context(), m)
		fixture.WantError(t, fmt.Sprint(c.cfg), err, base.ErrInvalid, c.phrases...)
	}
}

// warnings returns the settings of c, and what a process logs about them.
func warnings(t *testing.T, c Config) (*Settings, string) {
	t.Helper()
	var log fixture.Log
	c.Logger, c.Expect = log.Logger(), 1
	s, err := c.resolve(t.Context(), office)
	if err != nil {
		t.Fatal(err)
	}
	s.LogWarnings()
	return s, log.String()
}

func TestMistypedDataDir(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows allows none of these names")
	}
	t.Chdir(t.TempDir())
	for dir, cause := range map[string]string{
		"data\n": `'\n'`, "volume/data\r": `'\r'`, " /data/locks": "' '", `"/data/locks"`: `'"'`, "volume /locks": "' '", "~/locks": "'~'",
		"$HOME/locks": "'$'", "volume/$(POD_NAME)": "'$'", "%APPDATA%/locks": "'%'", "file:///data": "URL",
	} {
		_, err := Config{DataDir: dir}.resolve(t.Context(), office)
		fixture.WantError(t, dir, err, base.ErrInvalid, "Config.DataDir", cause)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if s, log := warnings(t, Config{DataDir: dir}); s.DataDir != dir || !strings.Contains(log, "Config.DataDir") {
			t.Errorf("%q exists, and becomes %q with the log %q", dir, s.DataDir, log)
		}
	}
	for _, dir := range []string{"", ".", "/", "../locks", "my locks/a~b", "100%/5$", filepath.Join(t.TempDir(), "a", "b") + "/"} {
		if _, log := warnings(t, Config{DataDir: dir}); log != "" {
			t.Errorf("%q: got warnings %q, want none", dir, log)
		}
	}
}

func TestOddSecretKeepsItsBytes(t *testing.T) {
	plain, log := warnings(t, Config{Secret: fixture.Secret})
	if log != "" {
		t.Errorf("a good secret: %s", log)
	}
	for secret, cause := range map[string]string{
		fixture.Secret + "\n": "ends with a line break", " " + fixture.Secret: "begins with whitespace", `"` + fixture.Secret + `"`: "a quote",
		fixture.Secret + "," + fixture.Secret: "looks like a list",
	} {
		s, log := warnings(t, Config{Secrets: []string{secret}})
		if slices.Equal(s.Credentials.GossipKeys()[0], plain.Credentials.GossipKeys()[0]) || !strings.Contains(log, "Config.Secrets[0]") || !strings.Contains(log, cause) {
			t.Errorf("%s: the key is that of the trimmed secret, or the log is wrong: %s", cause, log)
		}
		fixture.WantNoSecret(t, cause, log, fixture.Secret)
	}
	if _, log := warnings(t, Config{Group: "shop "}); !strings.Contains(log, "another group") {
		t.Errorf("a space after the Group: %q", log)
	}
}

func TestOrdinaryValuesCauseNoWarning(t *testing.T) {
	const (
		otherSecret = "q7Zb0m1V4kXr9sT2uY6wA3dF8gH5jLcEnP/iO+xKzRs="
		commaSecret = "test-only-Zq8!vT3,kP0#xW7&nB2^mL5*rD9(hF4"
	)
	configs := []Config{
		{Name: "worker #3", Group: "#ops", Zone: "100% cloud"}, {Name: `SHOP\host$`}, {Name: "[fe80::1%eth0]:7950"}, {Secret: commaSecret},
		{Secret: "#Zq8$vT3%kP0%xW7&nB2{mL5}rD9$(hF4-test"}, {Secret: "$Zq8vT3kP0xW7nB2mL5rD9hF4testOnly0"},
		{Secret: "/7Zb0m1V4kXr9sT2/Y6wA3dF8gH5jLcE"}, {Secret: "correct horse battery staple and more"},
	}
	for range 20 {
		random := make([]byte, 32)
		rand.Read(random)
		configs = append(configs, Config{Secrets: []string{base64.StdEncoding.EncodeToString(random), otherSecret}})
	}
	for _, c := range configs {
		if _, log := warnings(t, c); log != "" {
			t.Errorf("%q %q %q: got warnings %q, want none", c.Name, c.Secret, c.Secrets, log)
		}
	}
}

func TestWitnessRequiresAGroup(t *testing.T) {
	_, err := Config{Witness: anyWitness{}, Insecure: true}.resolve(t.Context(), office)
	fixture.WantError(t, "no Group", err, base.ErrInvalid, "Config.Group", "DISTLOCK_GROUP=distlock", "stop all processes")
	for _, group := range []string{"distlock", "shop # production", "“shop”", "change-me"} {
		if s, err := (Config{Witness: anyWitness{}, Insecure: true, Group: group}).resolve(t.Context(), office); err != nil || s.Group != group {
			t.Errorf("%q: got Group %q, %v, want it unchanged", group, s.Group, err)
		}
	}
}

func TestLoopbackAdmitsNobodyByDefault(t *testing.T) {
	var keys []string
	for _, c := range []Config{{Expect: 1}, {Expect: 1}, {Bind: "127.0.0.1:0", Expect: 1}, {Bind: "[::1]:0", Peers: []string{""}, Expect: 1}} {
		s, err := c.resolve(t.Context(), office)
		if err != nil || s.Credentials == nil {
			t.Fatalf("%v: got error %v, want nil and a secret", c, err)
		}
		key := string(s.Credentials.GossipKeys()[0])
		if slices.Contains(keys, key) {
			t.Errorf("%v: two processes have the same secret", c)
		}
		keys = append(keys, key)
	}
	for _, c := range []Config{
		{Peers: []string{"127.0.0.1:7951"}}, {Discover: nobodyYet, Expect: 1}, {Witness: anyWitness{}, Group: "shop", Expect: 1},
	} {
		_, err := c.resolve(t.Context(), office)
		fixture.WantError(t, fmt.Sprint(c), err, base.ErrInvalid, "DISTLOCK_SECRET", "DISTLOCK_INSECURE", "rolling update")
		c.Insecure = true
		if s, err := c.resolve(t.Context(), office); err != nil || s.Credentials != nil {
			t.Errorf("%v: got error %v, want nil and no secret", c, err)
		}
	}
	if s, _ := warnings(t, Config{Insecure: true}); s.Credentials != nil {
		t.Error("a lone process with Insecure has a secret, so no client can join it")
	}
}

// Programs often assign a variable to Config.Secret themselves.
func TestPublicTextIsNoSecret(t *testing.T) {
	for secret, cause := range map[string]string{
		"@Microsoft.KeyVault(SecretUri=https://shop.vault.example/secrets/locks)": "reference",
		"op://production/shop/distlock/password\n":                                "reference",
		"arn:aws:ssm:eu-west-1:123456789012:parameter/shop/secret":                "reference",
		"vault:secret/data/production/shop#distlock":                              "reference",
		"ref+awssecrets://production/shop/distlock":                               "reference",
		"projects/123456789012/secrets/Shop/versions/latest":                      "reference",
		"change-me-to-32-or-more-random-characters":                               "placeholder",
		"CHANGEME_CHANGEME_CHANGEME_CHANGEME":                                     "placeholder",
		"replace with the output of openssl rand":                                 "placeholder",
		"your-secret-here-at-least-32-characters":                                 "placeholder",
		strings.Repeat("0", 64):                                                   "placeholder",
		strings.Repeat("x", 32):                                                   "placeholder",
		strings.Repeat("A", 43) + "=":                                             "placeholder",
		"0x" + strings.Repeat("0", 64):                                            "placeholder",
		"00000000-0000-0000-0000-000000000000":                                    "placeholder",
		"ENC[AES256_GCM,data:c2hvcA==,iv:bm9uY2U=,tag:dGFn,type:str]":             "encrypted",
		"ENC(c2hvcCBzaG9wIHNob3Agc2hvcCBzaG9wIHNob3A=)":                           "encrypted",
		"${SHOP_LOCK_CLUSTER_SECRET_PRODUCTION} # from the vault":                 "variable",
		"todo # fill in the output of openssl rand":                               "comment",
	} {
		for _, c := range []Config{{Secret: secret}, {Secrets: []string{secret, secret}}} {
			c.Expect = 1
			_, err := c.resolve(t.Context(), office)
			fixture.WantError(t, secret, err, base.ErrInvalid, "Config.Secret", cause, "rotat")
		}
		for _, c := range []Config{{Secrets: []string{secret, fixture.Secret}}, {Secret: fixture.Secret, Secrets: []string{secret}}} {
			if _, log := warnings(t, c); !strings.Contains(log, cause) {
				t.Errorf("%q in a rotation: the log lacks %q: %s", secret, cause, log)
			}
		}
	}
	if _, log := warnings(t, Config{Secret: fixture.Secret + " # ask ops"}); !strings.Contains(log, "comment") {
		t.Errorf("a random secret with a comment: got the log %q, want a warning", log)
	}
	if _, log := warnings(t, Config{Group: "change-me", Name: "vault:7950", Zone: "arn:zone"}); log != "" {
		t.Errorf("the same patterns in other settings: got warnings %q, want none", log)
	}
}
