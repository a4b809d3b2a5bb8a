package cluster_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

// A failed Join never reveals the secret in its error or in the log.
func TestFailedJoinsHideTheSecret(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for name, c := range map[string]distlock.Config{
		"a secret":            {Secret: fixture.Secret},
		"secrets":             {Secrets: []string{fixture.Secret, fixture.Secret + "2"}},
		"too short":           {Secret: fixture.Secret[:31]},
		"too short, beside":   {Secret: fixture.Secret, Secrets: []string{fixture.Secret[:20]}},
		"a certificate":       {TLS: &tls.Config{ServerName: fixture.Secret}},
		"all at once":         {Secret: fixture.Secret, Secrets: []string{""}, Expect: -1, Voters: 2, SessionTTL: 1, Group: "\x00", Name: "\n", Peers: []string{":"}},
		"a taken port":        {Secret: fixture.Secret, Bind: taken.Addr().String()},
		"no such address":     {Secret: fixture.Secret, Bind: "203.0.113.77:0"},
		"nobody there":        {Secret: fixture.Secret, Expect: 3, JoinTimeout: 300 * time.Millisecond, Peers: freePorts(t, 1)},
		"a directory of none": {Secret: fixture.Secret, DataDir: filepath.Join(t.TempDir(), "\x00")},
	} {
		var log fixture.Log
		c.Logger = log.Logger()
		if c.Bind == "" {
			c.Bind = "127.0.0.1:0"
		}
		if c.Expect == 0 {
			c.Expect = 1
		}
		cluster, err := distlock.Join(c)
		if err == nil {
			cluster.Close()
			if name != "a secret" && name != "secrets" { // these two are valid
				t.Errorf("%s: no error", name)
			}
			fixture.WantNoSecret(t, name, log.String(), fixture.Secret)
			continue
		}
		for _, text := range []string{err.Error(), fmt.Sprintf("%+v", err), fmt.Sprintf("%#v", err), log.String()} {
			fixture.WantNoSecret(t, name, text, fixture.Secret, fixture.Secret[:31], fixture.Secret[:20])
		}
	}
}

// A cluster never reveals the secret while it works, fails or stops.
func TestNothingSaysTheSecret(t *testing.T) {
	for _, g := range securityModes {
		runVirtual(t, g.name, func(t *testing.T) {
			var log fixture.Log
			ms := newMembers(t, 3, g.change, func(_ int, c *distlock.Config) { c.Logger = log.Logger() })
			ctx := testContext(t, time.Minute)
			mustUnlock(t, ctx, mustLock(t, ctx, ms.all[0], "k"))
			// Provoke messages about a rejected peer and a name conflict.
			stranger, err := virtualNetworkOf(t).net.Host(hostOf(freePorts(t, 1)[0])).Dial(ctx, ms.configs[0].Bind)
			if err != nil {
				t.Fatal(err)
			}
			defer stranger.Close()
			if _, err := io.WriteString(stranger, "GET / HTTP/1.1\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, stranger) // until the member closes or resets the stream
			duplicate := ms.configs[1]
			duplicate.Bind, duplicate.SessionTTL = freePorts(t, 1)[0], fixture.MinSessionTTL
			_, duplicateErr := tryJoin(t, duplicate)
			if !errors.Is(duplicateErr, distlock.ErrNameTaken) {
				t.Errorf("a second %s: %v", duplicate.Name, duplicateErr)
			}
			said := map[string]string{"an error": fmt.Sprint(duplicateErr)}
			for _, path := range []string{"/", "/status", "/livez", "/readyz", "/nowhere"} {
				r := httptest.NewRecorder()
				ms.all[0].Handler().ServeHTTP(r, httptest.NewRequest("GET", path, nil))
				said[path] = fmt.Sprint(r.Header(), r.Body)
			}
			js, err := json.Marshal(ms.all[0].Status())
			if err != nil {
				t.Fatal(err)
			}
			said["Status as JSON"] = string(js)
			said["Status"] = fmt.Sprintf("%+v %#v", ms.all[0].Status(), ms.all[0].Status())
			for _, c := range ms.all {
				c.Close()
				said["the end"] += fmt.Sprintf("%v %+v", c.Err(), c.Err())
			}
			said["the log"] = log.String()
			secrets := append([]string{ms.configs[0].Secret}, ms.configs[0].Secrets...)
			for what, text := range said {
				for _, s := range secrets {
					if s != "" {
						fixture.WantNoSecret(t, what, text, s)
					}
				}
			}
			// Check that the inspected texts have real content.
			for _, what := range []string{"an error", "/status", "Status as JSON", "Status", "the log"} {
				if !strings.Contains(said[what], "m1") {
					t.Errorf("%s does not even name a member: %s", what, said[what])
				}
			}
		})
	}
}
