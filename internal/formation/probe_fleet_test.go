//go:build slowbuild

package formation_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/probe"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/testkit/nodetest"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// startWaiting starts a node that waits for a second process. Its Secret repeats letter, and ""
// means no Secret.
func startWaiting(t *testing.T, c node.Config, letter string) *nodetest.Node {
	t.Helper()
	if c.Expect = 2; letter != "" {
		var err error
		if c.Credentials, err = tls.FromSecrets([]string{strings.Repeat(letter, 44)}); err != nil {
			t.Fatal(err)
		}
	}
	return nodetest.Start(t, c)
}

// A responder starts something on the port of c.
type responder func(t *testing.T, c node.Config)

func process(group, letter string) responder {
	return func(t *testing.T, c node.Config) {
		c.Group = group
		startWaiting(t, c, letter)
	}
}

// program serves one connection, and then closes it.
func program(serve func(net.Conn)) responder {
	return func(_ *testing.T, c node.Config) {
		go func() { // ends with the listener or the connection
			if conn, err := c.Listener.Accept(); err == nil {
				defer conn.Close()
				serve(conn)
			}
		}()
	}
}

func httpServer(t *testing.T, c node.Config) {
	server := &http.Server{Handler: http.NotFoundHandler(), ReadHeaderTimeout: time.Minute}
	go server.Serve(c.Listener) // ends with Close
	t.Cleanup(func() { server.Close() })
}

// classify returns what a roll call makes of a, and the words for an operator.
func classify(a rules.ProbeResult) (rules.AddressState, string) {
	roll, _ := rules.RollCall{Instance: wire.NewUUID(), Addresses: []rules.Address{{Addr: "there", Listed: true, Answer: a}}}.Evaluate()
	return roll.Entries[0].State, advice.Answer(a)
}

// The errors come from real dials, so a change in mux or tls cannot go unnoticed.
func TestClassify(t *testing.T) {
	hostOf := func(c node.Config) string { return strings.Split(c.Addr, ":")[0] }
	mute := func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }
	banner := program(func(conn net.Conn) {
		_, _ = io.WriteString(conn, "SSH-2.0-OpenSSH_9.2\r\n")
		mute(conn)
	})
	paused := func(*testing.T, node.Config) {} // only its machine accepts connections
	off := func(t *testing.T, c node.Config) { nodetest.Net(t).Isolate(hostOf(c)) }
	closed := func(_ *testing.T, c node.Config) { c.Listener.Close() }
	both, without, with := []string{"", "1"}, []string{""}, []string{"1"}
	for _, c := range []struct {
		name    string
		secrets []string // of the dialer
		there   responder
		want    rules.AddressState
		seen    string
	}{
		{"nothing listens", both, closed, rules.Closed, "refuses the connection"},
		{"a silent machine", both, off, rules.Off, "no answer"},
		{"a paused process", both, paused, rules.Unclear, "connects but does not answer"},
		{"a mute program", both, program(mute), rules.Unclear, "connects but does not answer"},
		{"a proxy without a backend", both, program(func(net.Conn) {}), rules.Unclear, "closes the connection"},
		{"a banner", both, banner, rules.Unclear, "another program answers"},
		{"an HTTP server", with, httpServer, rules.Unclear, "another program answers"},
		// The server waits for a line, and a Hello has a line feed only by chance.
		{"an HTTP server", without, httpServer, rules.Unclear, "another program"},
		{"another secret", with, process("g", "2"), rules.Unclear, "a different Secret"},
		{"no secret there", with, process("g", ""), rules.Unclear, "does not use TLS"},
		{"a secret only there", without, process("g", "1"), rules.Unclear, "accepts only TLS"},
		{"another group", without, process("h", ""), rules.Unclear, "different Group"},
		{"another group", with, process("h", "1"), rules.Unclear, "different Group"},
	} {
		for _, letter := range c.secrets {
			t.Run(c.name+"/secret="+letter, func(t *testing.T) {
				nodetest.Virtual(t, func(t *testing.T) {
					here, there := nodetest.Config(t, "here", nil), nodetest.Config(t, "there", nil)
					t.Cleanup(func() {
						there.Listener.Close()
						time.Sleep(time.Second) // a program sees the end of its connection
					})
					c.there(t, there)
					n := startWaiting(t, here, letter)
					a := n.Formation.Prober.Ask(t.Context(), probe.Request{Limit: base.CallTimeout}, rules.Target{Addr: there.Addr})[0]
					if a.Identified() {
						t.Fatalf("the roll call takes %+v for a process of this group", a)
					}
					if got, seen := classify(a); got != c.want || !strings.Contains(seen, c.seen) {
						t.Errorf("got %d, %q for %+v; want %d, %q", got, seen, a, c.want, c.seen)
					}
				})
			})
		}
	}
}
