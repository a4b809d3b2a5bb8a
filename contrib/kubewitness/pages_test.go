package kubewitness

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/testkit/longlocks"
)

const (
	pagesWarning = "may not use the witness's pages"
	pagesFinding = `"witness-pages"`
)

// startService starts a cluster in n, with short timeouts.
func startService(t *testing.T, n namespace) *longlocks.Service {
	return longlocks.Start(t, func() distlock.Config {
		return distlock.Config{
			Group: group, Witness: n.mount().witness(t), OpenDashboard: true, SessionTTL: 3 * time.Second, WitnessTimeout: 6 * time.Second,
		}
	})
}

func overview(c *distlock.Cluster) string {
	answer := httptest.NewRecorder()
	c.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/overview", nil))
	return answer.Body.String()
}

// fill acquires long locks until the witness is full.
func fill(t *testing.T, service *longlocks.Service) []*distlock.Lock {
	t.Helper()
	locks, err := service.Acquire(5000, time.Hour)
	wantError(t, err, distlock.ErrLimit.Error(), "DataDir", "Role", `"shop.locks-`)
	return locks
}

func TestTheExamplesRoleStores2000LongLocks(t *testing.T) {
	t.Parallel()
	service := startService(t, theServer(t).deploy(t))
	locks := fill(t, service)
	if len(locks) < 2000 {
		t.Errorf("got %d locks, want at least 2000", len(locks))
	}
	service.CrashAndRestart()
	service.WantHeld(locks)
}

func TestLongLocksOutlastAllPods(t *testing.T) {
	t.Parallel()
	withEachClient(t, func(t *testing.T, c client) {
		t.Parallel()
		s := theServer(t)
		s.client = c
		service := startService(t, s.deploy(t))
		service.CheckRestore()
		if text := service.Log.String() + overview(service.Members[0]); strings.Contains(text, pagesWarning) || strings.Contains(text, pagesFinding) {
			t.Errorf("got a complaint about the Role, want none: %s", text)
		}
	})
}

func TestRoleWithoutThePagesIsReportedAtStartup(t *testing.T) {
	t.Parallel()
	withEachClient(t, func(t *testing.T, c client) {
		t.Parallel()
		s := theServer(t)
		s.client = c
		service := startService(t, s.deploy(t, "shop.locks-", "other.locks-"))
		eventually(t, time.Minute, func() error {
			if got, want := strings.Count(service.Log.String(), pagesWarning), len(service.Members); got != want {
				return fmt.Errorf("got %d warnings, want one from each of %d processes", got, want)
			}
			for _, member := range service.Members {
				if text := overview(member); !strings.Contains(text, pagesFinding) {
					return fmt.Errorf("the overview lacks %s: %s", pagesFinding, text)
				}
			}
			return nil
		})
		locks := fill(t, service) // the record has room for a few
		service.CrashAndRestart()
		service.WantHeld(locks)
	})
}

// locks.yaml tells its reader to replace "shop".
func TestRenamedRoleCoversThePages(t *testing.T) {
	t.Parallel()
	s := theServer(t)
	for _, name := range []string{"billing", strings.Repeat("a", 53), "My Shop"} {
		n := s.newNamespace(t, privileged)
		manifest, _, _ := strings.Cut(read(t, manifests, "locks.yaml"), "\n---\napiVersion: v1\nkind: Service\n")
		rename := strings.NewReplacer("[shop]", "["+leaseName(name)+"]", "shop.locks-", leaseName(name)+".locks-")
		if err := n.apply(rename.Replace(manifest)); err != nil {
			t.Fatal(err)
		}
		w := n.mount().witness(t)
		for _, record := range []string{name, record.PageName(name, 1), record.PageName(name, 24)} {
			eventually(t, 30*time.Second, func() error {
				_, _, err := w.Load(t.Context(), record)
				return err
			})
		}
	}
}

func TestLoadReportsTheServersTime(t *testing.T) {
	t.Parallel()
	withEachClient(t, func(t *testing.T, c client) {
		s := theServer(t)
		s.client = c
		w := s.deploy(t).mount().witness(t)
		var shown time.Time
		ctx := base.WithTimeReport(t.Context(), func(at time.Time, _ time.Duration) { shown = at })
		earliest := time.Now().Truncate(time.Second)
		if err := loadError(ctx, w); err != nil || shown.Before(earliest) || shown.After(time.Now()) {
			t.Errorf("Load() = %v and reports the time %v, want nil and about %v", err, shown, earliest)
		}
	})
}

func TestConcurrentCallsForPagesReuseTheirConnections(t *testing.T) {
	t.Parallel()
	withEachClient(t, func(t *testing.T, c client) {
		const pages = 10
		s := theServer(t)
		s.client = c
		var connections sync.Map
		var arrived sync.WaitGroup
		w := s.deploy(t).mountBehind(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			connections.Store(r.RemoteAddr, nil)
			arrived.Done()
			arrived.Wait()
			server.ServeHTTP(w, r)
		}).witness(t)
		for range 3 {
			arrived.Add(pages)
			var calls sync.WaitGroup
			for i := range pages {
				calls.Go(func() {
					if _, _, err := w.Load(t.Context(), record.PageName(group, i+1)); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
		if got := len(maps.Collect(connections.Range)); got >= 2*pages {
			t.Errorf("got %d connections, want about %d", got, pages)
		}
	})
}

func BenchmarkLongLocks(b *testing.B) {
	s := theServer(b)
	newStore := func(b *testing.B) func() distlock.Config {
		n := s.deploy(b)
		return func() distlock.Config { return distlock.Config{Group: group, Witness: n.mount().witness(b)} }
	}
	// These come first, because compactions shrink etcd once the API server has run for ten minutes.
	size := etcdSize(read(b, os.Getenv("DISTLOCK_TEST_KUBERNETES"), "etcd-url"))
	b.Run("bytes", func(b *testing.B) { longlocks.MeasureBytes(b, newStore, size) })
	b.Run("saturated", func(b *testing.B) { longlocks.MeasureSaturated(b, newStore, size, 250e6) })
	longlocks.Measure(b, newStore)
}

// etcdSize reads how much of its file the etcd at url uses.
func etcdSize(url string) longlocks.Meter {
	const metric = "etcd_mvcc_db_total_size_in_use_in_bytes"
	return func(ctx context.Context) (float64, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
		if err != nil {
			return 0, err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(line, metric+" "); ok {
				return strconv.ParseFloat(strings.TrimSpace(value), 64)
			}
		}
		return 0, fmt.Errorf("etcd has no metric %s", metric)
	}
}
