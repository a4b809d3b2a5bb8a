package kubewitness

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// sidecar returns an address that takes connections and says nothing.
func sidecar(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// The sidecars of two old pods look like the paused majority of a cluster without a witness. So
// docs/kubernetes.md keeps the old pods out of the Service, for which Discover stands here.
func TestFirstStartWaitsWhileSidecarsAreListed(t *testing.T) {
	t.Parallel()
	m := theServer(t).deploy(t).newPod()
	oldPods := []string{sidecar(t), sidecar(t)}
	var listed atomic.Pointer[[]string]
	listed.Store(&oldPods)
	cluster, err := distlock.Start(m.configure(t, distlock.Config{
		Group: group, Bind: "127.0.0.1:0", Insecure: true, SessionTTL: 2 * time.Second, WitnessTimeout: 8 * time.Second,
		Discover: func(context.Context) ([]string, error) { return *listed.Load(), nil },
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	self := cluster.Status().Addr
	listed.Store(&[]string{self, oldPods[0], oldPods[1]})

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	namesSidecars := func(reason string) bool {
		return strings.Contains(reason, "unaccounted for") && strings.Contains(reason, "connects but does not answer")
	}
	for s := cluster.Status(); !namesSidecars(s.Reason); s = cluster.Status() {
		if s.Ready || ctx.Err() != nil {
			t.Fatalf("the process does not wait for the sidecars: %+v", s)
		}
		time.Sleep(20 * time.Millisecond)
	}
	reply := httptest.NewRecorder()
	cluster.Handler().ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/startupz", nil))
	if reply.Code != http.StatusServiceUnavailable {
		t.Errorf("startupz answers %d: %s", reply.Code, reply.Body)
	}

	listed.Store(&[]string{self})
	if err := cluster.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
}
