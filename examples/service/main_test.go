//go:build unix

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testport"
	"github.com/godistlock/distlock/internal/testkit/testseed"
)

// playService is the environment variable that makes the test binary run the example.
const playService = "SHOP_TEST_PLAY"

func TestMain(m *testing.M) {
	if os.Getenv(playService) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestMainHasAtMost25Lines(t *testing.T) {
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	_, body, found := strings.Cut(string(source), "\nfunc main() {\n")
	body, _, _ = strings.Cut(body, "\n}\n")
	if lines := strings.Count(body, "\n") + 3; !found || lines > 25 {
		t.Errorf("main has %d lines", lines)
	}
}

// waitLimit limits a wait for an event. The short tier must pass on an overloaded machine, so its
// limit only ends a wait whose event never comes.
func waitLimit(t *testing.T) time.Duration { return testseed.ByTier(t, 3*time.Minute, 30*time.Second) }

// database returns the DSN of the PostgreSQL server that .ci/databases has started.
func database(t *testing.T) string {
	t.Helper()
	dsn := os.Getenv("DISTLOCK_TEST_POSTGRES")
	if dsn == "" {
		t.Skip("DISTLOCK_TEST_POSTGRES is not set")
	}
	return dsn
}

// newGroup returns the variable for a group that has no witness record yet.
func newGroup() string { return "DISTLOCK_GROUP=" + rand.Text() }

// service is one process of the example.
type service struct {
	cmd         *exec.Cmd
	shop, admin string
	log         fixture.Log
}

// start starts a service with a witness.
func start(t *testing.T, bind string, env ...string) *service {
	t.Helper()
	return run(t, append([]string{"DISTLOCK_BIND=" + bind, newGroup(), "DISTLOCK_INSECURE=true"}, env...)...)
}

// run starts a service. The system kills it when the test ends, or if it hangs.
func run(t *testing.T, env ...string) *service {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	addrs := testport.ServiceExample.Pick(t, 2)
	s := &service{cmd: exec.CommandContext(t.Context(), exe), shop: addrs[0], admin: addrs[1]}
	s.cmd.Env = append([]string{
		playService + "=1", "SHOP_DSN=" + database(t), "SHOP_HTTP=" + s.shop, "SHOP_ADMIN=" + s.admin,
	}, env...)
	s.cmd.Stderr = &s.log
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(2*waitLimit(t), func() { _ = s.cmd.Process.Kill() })
	t.Cleanup(func() { late.Stop(); _ = s.cmd.Wait() })
	return s
}

func (s *service) await(t *testing.T, what string, done func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(waitLimit(t)); !done(); {
		select {
		case <-tick.C:
		case <-late:
			t.Fatalf("not in time: %s\n%s", what, &s.log)
		}
	}
}

// awaitAnswer retries a request until the response has the given status code and contains text.
func (s *service) awaitAnswer(t *testing.T, method, url string, code int, text string) {
	t.Helper()
	s.await(t, method+" "+url+": "+text, func() bool {
		req, _ := http.NewRequestWithContext(t.Context(), method, "http://"+url, nil)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.StatusCode == code && strings.Contains(string(body), text)
	})
}

func (s *service) sendsMail() bool { return strings.Contains(s.log.String(), "mailer started") }

func (s *service) terminate(t *testing.T) {
	t.Helper()
	if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := s.cmd.Wait(); err != nil {
		t.Errorf("SIGTERM: %v\n%s", err, &s.log)
	}
}

func TestServesAndStops(t *testing.T) {
	t.Parallel()
	const ttl = "DISTLOCK_SESSION_TTL=1m" // outlasts a stall
	s := start(t, "127.0.0.1:0", "DISTLOCK_EXPECT=1", "SHOP_ADMIN_PASSWORD=pw", "SHOP_METRICS_PASSWORD=scraper", ttl)
	s.awaitAnswer(t, "GET", s.admin+"/readyz", 200, "")
	s.awaitAnswer(t, "POST", s.shop+"/order", 200, "sold under fence")
	s.awaitAnswer(t, "GET", s.shop+"/status", 404, "")
	s.awaitAnswer(t, "GET", s.admin+"/keys", 401, "SHOP_ADMIN_PASSWORD")
	s.awaitAnswer(t, "GET", s.admin+"/metrics", 401, "")
	s.awaitAnswer(t, "GET", "prometheus:scraper@"+s.admin+"/metrics", 200, "distlock_ready")
	s.awaitAnswer(t, "GET", "prometheus:scraper@"+s.admin+"/metrics/?endpoint=keys", 401, "")
	s.awaitAnswer(t, "GET", "anna:pw@"+s.admin+"/keys", 200, "mailer")
	s.await(t, "the singleton runs", s.sendsMail)
	s.awaitAnswer(t, "GET", "anna:pw@"+s.admin+"/overview", 200, `"in_use":true`)
	s.awaitAnswer(t, "GET", "anna:pw@"+s.admin+"/jobs", 200, `"prune"`)
	s.awaitAnswer(t, "POST", "anna:wrong@"+s.admin+"/login", 401, "")
	s.awaitAnswer(t, "GET", "anna:pw@"+s.admin+"/keys", 200, `"can_force":true`)
	s.terminate(t)
	if log := s.log.String(); !strings.Contains(log, "mailer stopped") || !strings.Contains(log, "INFO left") {
		t.Errorf("the job has not returned, or the process has not left:\n%s", log)
	}
}

func TestHasAWitnessOnlyInAClusterInMemory(t *testing.T) {
	t.Setenv("SHOP_DSN", "postgres://localhost/shop") // a pool only connects when it is used
	t.Setenv("DISTLOCK_INSECURE", "true")
	t.Setenv("DISTLOCK_GROUP", "shop")
	for name, c := range map[string]struct {
		env         map[string]string
		wantWitness bool
	}{
		"a laptop":  {map[string]string{"DISTLOCK_EXPECT": "1"}, false},
		"in memory": {map[string]string{"DISTLOCK_BIND": ":7950"}, true},
		"on disk":   {map[string]string{"DISTLOCK_BIND": ":7950", "DISTLOCK_DATA_DIR": t.TempDir()}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for variable, value := range c.env {
				t.Setenv(variable, value)
			}
			if got := config().Witness != nil; got != c.wantWitness {
				t.Errorf("config() has a witness: got %v, want %v", got, c.wantWitness)
			}
		})
	}
}

func TestStoreRejectsAFormerHolderEvenAfterPruning(t *testing.T) {
	t.Setenv("SHOP_DSN", database(t))
	store, locker := openStore(t.Context()), distlocktest.NewLocker(t)
	defer store.db.Close()
	lock, err := locker.Lock(t.Context(), rand.Text())
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.WithoutCancel(lock.Context(t.Context()))
	if err := errors.Join(store.sell(ctx), store.prune(ctx, time.Now()), store.sell(ctx)); err != nil {
		t.Errorf("under the lock: got %v, want nil", err)
	}
	locker.Lose()
	if err := store.sell(ctx); !errors.Is(err, distlock.ErrStaleFence) {
		t.Errorf("after the lock was lost: got %v, want ErrStaleFence", err)
	}
}

// Clients retry a 503, which would repeat a sale whose commit merely timed out.
func TestASaleThatBeganIsNotAnsweredWith503(t *testing.T) {
	answer := httptest.NewRecorder()
	timesOut := func(context.Context) error { return context.DeadlineExceeded }
	routes(distlocktest.NewLocker(t), timesOut).ServeHTTP(answer, httptest.NewRequest(http.MethodPost, "/order", nil))
	if answer.Code != http.StatusInternalServerError {
		t.Errorf("got status %d, want 500", answer.Code)
	}
}

func TestNobodyOperatesWithoutAPassword(t *testing.T) {
	t.Setenv("SHOP_ADMIN_PASSWORD", "")
	t.Setenv("SHOP_METRICS_PASSWORD", "")
	r := httptest.NewRequest(http.MethodGet, "/metrics", nil)
	r.SetBasicAuth("anna", "")
	if name, err := operator(r); err == nil {
		t.Errorf("%q is accepted", name)
	}
}

func TestIsAliveWhileItJoins(t *testing.T) {
	t.Parallel()
	missing := testport.ServiceExample.Pick(t, 1)[0]
	s := start(t, "127.0.0.1:0", "DISTLOCK_PEERS="+missing, "DISTLOCK_EXPECT=2", "SHOP_ADMIN_PASSWORD=pw")
	s.awaitAnswer(t, "GET", s.admin+"/livez", 200, "")
	s.awaitAnswer(t, "GET", s.admin+"/readyz", 503, "the reason is in this process's log")
	s.awaitAnswer(t, "GET", "anna:pw@"+s.admin+"/readyz", 503, missing)
}

func TestFailsWithTheCause(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for env, cause := range map[string]string{
		"SHOP_HTTP=" + taken.Addr().String(): "address already in use", "DISTLOCK_VOTERS=2": "DISTLOCK_VOTERS", "SHOP_DSN=": "set SHOP_DSN",
	} {
		s := start(t, "127.0.0.1:0", env)
		if err := s.cmd.Wait(); s.cmd.ProcessState.ExitCode() != 1 || !strings.Contains(s.log.String(), cause) {
			t.Errorf("%s: got %v, want exit status 1 and %q in the log:\n%s", env, err, cause, &s.log)
		}
	}
}
