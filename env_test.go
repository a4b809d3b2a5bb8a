package distlock

import (
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
)

// fromEnv calls ConfigFromEnv with only these variables, whose names lack DISTLOCK_. It returns the
// log too.
func fromEnv(t *testing.T, env map[string]string) (Config, string, error) {
	t.Helper()
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "DISTLOCK_") {
			t.Setenv(name, "") // restores it after the test
			_ = os.Unsetenv(name)
		}
	}
	for name, value := range env {
		t.Setenv("DISTLOCK_"+name, value)
	}
	var log fixture.Log
	c, err := configFromEnv(log.Logger())
	c.Logger = nil
	return c, log.String(), err
}

func TestConfigFromEnv(t *testing.T) {
	old := "old" + strings.Repeat("o", 32)
	want := Config{
		Name: "shop 1", Bind: ":7950", Advertise: "10.0.0.0/8:7950", Peers: []string{"a:1", "b:2"}, Group: "shop", Expect: 2, Voters: 5, NoVote: true,
		Zone: "z", DataDir: "/var/locks", Secret: old + "1", Secrets: []string{old + "2", old + "3"}, Insecure: true,
		SessionTTL: 5 * time.Second, JoinTimeout: 2 * time.Minute, WitnessTimeout: 90 * time.Second, MaxState: 64 << 20,
	}
	plain := map[string]string{
		"NAME": "shop 1", "BIND": ":7950", "ADVERTISE": "10.0.0.0/8:7950", "PEERS": "a:1, b:2,", "GROUP": "shop", "EXPECT": "2", "VOTERS": "5",
		"NO_VOTE": "Yes", "ZONE": "z", "DATA_DIR": "/var/locks", "SECRET": old + "1", "SECRETS": old + "2,," + old + "3", "INSECURE": "1",
		"SESSION_TTL": "5s", "JOIN_TIMEOUT": "2m", "WITNESS_TIMEOUT": "1m30s", "MAX_STATE": "64Mi",
	}
	for _, form := range []string{"*", "*\n", "*\r\n", " * ", `"*"`, "'*'\r", "\"*\n\""} {
		env := map[string]string{}
		for name, value := range plain {
			env[name] = strings.Replace(form, "*", value, 1)
		}
		got, log, err := fromEnv(t, env)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %v, %v", form, got, err)
		}
		if (log == "") != (form == "*") || log != "" && !strings.Contains(log, "around DISTLOCK_SECRET") {
			t.Errorf("%q: the log is %q", form, log)
		}
		fixture.WantNoSecret(t, form, log, old+"1")
	}
	if got, log, err := fromEnv(t, map[string]string{"PEERS": "", "EXPECT": " ", "SECRET_FILE": `""`, "INSECURE": "off"}); err != nil || log != "" || !reflect.DeepEqual(got, Config{}) {
		t.Errorf("empty variables: %v, %q, %v", got, log, err)
	}
	if c, err := ConfigFromEnv(); err != nil || c.Logger != slog.Default() {
		t.Errorf("the Logger is %v; %v", c.Logger, err)
	}
}

func TestConfigFromEnvReportsAllFaults(t *testing.T) {
	_, _, err := fromEnv(t, map[string]string{
		"BIND": "7950", "ADVERTISE": "http://a:1", "PEERS": "a:1,b", "EXPECT": "three", "VOTERS": "2", "NO_VOTE": "maybe", "DATA_DIR": "~/no such",
		"SECRET": "t0o-sh0rt", "SESSION_TTL": "10", "WITNESS_TIMEOUT": "1s",
	})
	fixture.WantError(t, "all wrong", err, ErrInvalid, `DISTLOCK_BIND "7950"`, `DISTLOCK_ADVERTISE "http://a:1": it is a URL`, `DISTLOCK_PEERS[1] "b"`,
		`DISTLOCK_EXPECT "three"`, "DISTLOCK_VOTERS 2", `DISTLOCK_NO_VOTE "maybe"`, "DISTLOCK_DATA_DIR", "DISTLOCK_SECRET of 9 characters",
		`DISTLOCK_SESSION_TTL "10": it is not a number with a unit`, "DISTLOCK_WITNESS_TIMEOUT 1s")
	if text := err.Error(); strings.Count(text, "\n") != 9 || strings.Contains(text, "t0o") {
		t.Errorf("want 10 lines without the secret:\n%v", err)
	}
	for value, cause := range map[string]string{"64": "at least 1MiB", "half": "such as 64MiB"} {
		_, _, err = fromEnv(t, map[string]string{"MAX_STATE": value})
		fixture.WantError(t, value, err, ErrInvalid, "DISTLOCK_MAX_STATE", cause)
	}
	_, _, err = fromEnv(t, map[string]string{"PEERS": ", ,"})
	fixture.WantError(t, "only commas", err, ErrInvalid, "DISTLOCK_PEERS", "empty")
}

func TestUnknownVariable(t *testing.T) {
	_, log, err := fromEnv(t, map[string]string{
		"SECERT": fixture.Secret, "PORT": "7950",
		"AUTHORIZATION": "x", "FENCE": "1", "TEST_DB": "x", "SERVICE_HOST": "x", "SERVICE_PORT_LOCKS": "1", "LOCKS_PORT": "tcp://10.0.0.1:1", "PORT_7950_TCP": "x",
	})
	for _, name := range []string{"SECERT", "PORT"} {
		if !strings.Contains(log, "DISTLOCK_"+name+" is none of") {
			t.Errorf("no warning of %s", name)
		}
	}
	if err != nil || strings.Count(log, "reason=") != 2 {
		t.Errorf("%v; want two warnings:\n%s", err, log)
	}
	fixture.WantNoSecret(t, "the log", log, fixture.Secret)
}

func TestSecretFile(t *testing.T) {
	const secret = "q7Zb0m1V4kXr9sT2uY6wA3dF8gH5jLcEnP/iO+xKzRs="
	path := filepath.Join(t.TempDir(), "secret")
	for content, fault := range map[string]string{
		secret: "", secret + "\n": "", "\ufeff" + secret + "\r\n\r\n": "", `"` + secret + "\"\n": "",
		"": "empty", "\n": "empty", "short\n": "5 characters", secret + "\r" + secret: "2 lines", "\xff\xfeq\x007\x00": "UTF-16",
		secret + "\xff": "not text", strings.Repeat(secret, 100): "more than 4096 bytes",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		c, log, err := fromEnv(t, map[string]string{"SECRET_FILE": path + "\n"})
		if fault != "" {
			fixture.WantError(t, fault, err, ErrInvalid, "DISTLOCK_SECRET_FILE", fault)
			fixture.WantNoSecret(t, fault, err.Error(), secret)
		} else if c.Secret != secret || log != "" || err != nil {
			t.Errorf("%q: %q, %q, %v", content, c.Secret, log, err)
		}
	}
	_, _, err := fromEnv(t, map[string]string{"SECRET_FILE": path + ".missing"})
	fixture.WantError(t, "missing", err, os.ErrNotExist, "secret.missing")
	_, _, err = fromEnv(t, map[string]string{"SECRET_FILE": path, "SECRET": secret})
	fixture.WantError(t, "both", err, ErrInvalid, "only one")
	_, _, err = fromEnv(t, map[string]string{"SECRET_FILE": secret})
	fixture.WantError(t, "the secret in place of the path", err, ErrInvalid, "44 bytes")
	fixture.WantNoSecret(t, "the secret in place of the path", err.Error(), secret)
}

func TestExistingDataDirIsNotTrimmed(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows allows no such name")
	}
	dir := filepath.Join(t.TempDir(), "locks\r")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if c, _, err := fromEnv(t, map[string]string{"DATA_DIR": dir}); c.DataDir != dir || err != nil {
		t.Errorf("%q, %v", c.DataDir, err)
	}
}
