//go:build long && linux

package containers

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// compose is examples/compose on the lab's own engine.
type compose struct {
	*example
	up, update, down string // the commands in the header of compose.yaml
}

// startCompose starts the shops as a new user would: without volumes or a secret.
func startCompose(t *testing.T) *compose {
	c := &compose{example: newExample(t, "compose")}
	for n := 1; n <= 3; n++ {
		c.shops = append(c.shops, shop{
			name:      fmt.Sprintf("shop-%d", n),
			web:       fmt.Sprintf("http://127.0.0.1:808%d", n),
			dashboard: fmt.Sprintf("http://127.0.0.1:809%d", n),
		})
	}
	commands := c.headerCommands("compose.yaml", 3)
	c.up, c.update, c.down = commands[0], commands[1], commands[2]
	t.Cleanup(func() {
		c.saveLogs(c.logs())
		c.run("docker compose down --volumes --timeout 0 && rm .env")
	})
	c.run(c.up)
	c.settle()
	return c
}

func (c *compose) logs() string { return c.run("docker compose --ansi never logs --timestamps") }

// inspect returns a field of a shop's container.
func (c *compose) inspect(s shop, template string) string {
	c.t.Helper()
	return c.run(fmt.Sprintf("docker inspect --format '%s' $(docker compose ps --all --quiet %s)", template, s.name))
}

func (c *compose) address(s shop) netip.Addr {
	c.t.Helper()
	addr, err := netip.ParseAddr(c.inspect(s, "{{.NetworkSettings.Networks.shop_default.IPAddress}}"))
	c.must(err)
	return addr
}

// started returns when a shop's container last started.
func (c *compose) started(s shop) time.Time {
	c.t.Helper()
	at, err := time.Parse(time.RFC3339Nano, c.inspect(s, "{{.State.StartedAt}}"))
	c.must(err)
	return at
}

func (c *compose) lastStart() time.Time {
	c.t.Helper()
	var starts []time.Time
	for _, s := range c.shops {
		starts = append(starts, c.started(s))
	}
	return slices.MaxFunc(starts, time.Time.Compare)
}

func TestComposeKeepsItsSecretAndDashboardPrivate(t *testing.T) {
	c := startCompose(t)
	if mode := c.run("stat --format %a .env"); mode != "600" {
		t.Errorf("got mode %s for .env, want 600", mode)
	}
	c.run("git check-ignore .env")
	c.run(`docker build --file - ../.. <<-END
		FROM golang:1.27
		COPY examples/compose /compose
		RUN test -e /compose/compose.yaml && test ! -e /compose/.env
	END`)

	for _, s := range c.shops {
		url := strings.Replace(s.dashboard, "127.0.0.1", "10.200.0.1", 1) // the lab's other address
		if _, err := request(t.Context(), http.MethodGet, url); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("GET %s: got error %v, want a refused connection", url, err)
		}
	}
}

func TestComposeHealthLogNamesTheCause(t *testing.T) {
	c := startCompose(t)
	c.run("docker compose kill shop-2 shop-3")
	c.await(func() error {
		if log := c.inspect(c.shops[0], "{{json .State.Health.Log}}"); !strings.Contains(log, "no quorum") {
			return fmt.Errorf("got the health log %s, want it to name the lost quorum", log)
		}
		return nil
	})
}

func TestComposeRollingUpdate(t *testing.T) {
	c := startCompose(t)
	const release = "package main\n\nfunc init() { println(\"the second release\") }\n"
	file := filepath.Join(c.dir, "../http/release.go")
	c.must(os.WriteFile(file, []byte(release), 0o644))
	defer os.Remove(file)

	f := c.measure(c.shops, func() { c.run(c.update) })
	f.wantSalesEvery(anElection)
	f.wantNoRefusals()
	c.settle()
	if got := strings.Count(c.logs(), "the second release"); got != len(c.shops) {
		t.Errorf("got %d starts of the new release, want %d", got, len(c.shops))
	}
}

func TestComposeLeaderIsKilled(t *testing.T) {
	c := startCompose(t)
	leader, followers := c.settle()
	// Docker doesn't restart a container after this command, so the followers are on their own.
	f := c.measure(followers, func() { c.run("docker compose kill " + leader.name) })
	f.wantSalesEvery(anElection)
	f.wantNoRefusals()

	f = c.measure(followers, func() { c.run(c.up) })
	f.wantSalesEvery(anElection)
	f.wantNoRefusals()
	c.settle()
	c.wantNoLostSession(c.logs())
}

func TestComposeDownAndUp(t *testing.T) {
	c := startCompose(t)
	secret := c.read(filepath.Join(c.dir, ".env"))
	f := c.measure(c.shops, func() {
		c.run(c.down)
		if left := c.run("docker compose ps --all --quiet"); left != "" {
			t.Errorf("got the containers %q after down, want none", left)
		}
		c.run(c.up)
	})
	f.wantSaleAfter(c.lastStart(), aResume)
	c.settle()
	if c.read(filepath.Join(c.dir, ".env")) != secret {
		t.Error("got a new secret from the second start, want the first one")
	}
}

func TestComposeCrashesSwapAddresses(t *testing.T) {
	c := startCompose(t)
	t.Log("both followers crash")
	leader, followers := c.settle()
	c.crashAndSwap(followers[0], followers[1], leader)

	t.Log("the leader and a follower crash")
	leader, followers = c.settle()
	c.crashAndSwap(leader, followers[0], followers[1])
	c.settle()
}

// crashAndSwap kills two shops, and brings each back at the other's address.
func (c *compose) crashAndSwap(a, b, survivor shop) {
	c.t.Helper()
	if c.address(b).Less(c.address(a)) {
		a, b = b, a
	}
	low, high := c.address(a), c.address(b)
	f := c.measure([]shop{survivor}, func() {
		c.run("docker compose kill " + a.name + " " + b.name)
		// Docker assigns the lowest free address.
		c.run("docker compose start " + b.name)
		c.run("docker compose start " + a.name)
	})
	if c.address(a) != high || c.address(b) != low {
		c.t.Fatalf("got the addresses %v and %v, want %v and %v", c.address(a), c.address(b), high, low)
	}
	f.wantSaleAfter(c.started(b), aResume) // b is the second voter that runs
}
