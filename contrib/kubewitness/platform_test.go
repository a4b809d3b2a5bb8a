package kubewitness

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

const (
	theLease = "/apis/coordination.k8s.io/v1/namespaces/default/leases/shop"
	thePod   = "/api/v1/namespaces/default/pods/shop-1"
)

type reply struct {
	code int
	body string
}

func podReply(uid, status string) reply {
	return reply{http.StatusOK, fmt.Sprintf(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop-1", "uid": %q},
		"spec": {"nodeName": "node1", "containers": [{"name": "shop"}]}, "status": {%s}}`, uid, status)}
}

func failure(code int, resource, name string) reply {
	return reply{code, fmt.Sprintf(`{"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": %d,
		"details": {"kind": %q, "name": %q}}`, code, resource, name)}
}

// finishedIn returns the status of a pod whose container has finished d from now.
func finishedIn(d time.Duration) string {
	return fmt.Sprintf(`"containerStatuses": [{"name": "shop", "lastState": {"terminated": {"finishedAt": %q}}}]`,
		time.Now().Add(d).Format(time.RFC3339))
}

// fakeAPI gives answers that a real API server does not give on demand.
type fakeAPI struct {
	replies sync.Map // a reply for each path
	calls   atomic.Int32
}

// newFakeAPI returns a server with theLease and thePod, and the mount of that pod.
func newFakeAPI(t *testing.T) (*fakeAPI, mount) {
	api := &fakeAPI{}
	api.replies.Store(theLease, reply{http.StatusOK, `{"metadata": {"uid": "lease-uid"}}`})
	api.replies.Store(thePod, podReply("pod-uid", ""))
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api.calls.Add(1)
		found, ok := api.replies.Load(r.URL.RequestURI())
		if !ok {
			t.Errorf("unexpected request for %v", r.URL)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(found.(reply).code)
		io.WriteString(w, found.(reply).body)
	}))
	ca := newAuthority(t)
	s.TLS = ca.config
	s.StartTLS()
	t.Cleanup(s.Close)
	m := mount{addr: s.Listener.Addr().String(), dir: t.TempDir()}
	payload := `{"kubernetes.io": {"pod": {"name": "shop-1", "uid": "pod-uid"}, "node": {"name": "node1"}}}`
	m.write(t, "token", "header."+base64.RawURLEncoding.EncodeToString([]byte(payload))+".signature")
	m.write(t, "namespace", "default")
	m.write(t, "ca.crt", ca.pem)
	return api, m
}

func (m mount) platform(t *testing.T) distlock.Platform {
	t.Helper()
	return m.configure(t, distlock.Config{Group: group}).Platform
}

func idOf(t *testing.T, p distlock.Platform) string {
	t.Helper()
	id, machine, err := p.Self(t.Context())
	if id == "" || machine != "node1" || err != nil {
		t.Fatalf("Self = %q, %q, %v", id, machine, err)
	}
	return id
}

func wantGone(t *testing.T, p distlock.Platform, id string, want bool) {
	t.Helper()
	if gone, err := p.Gone(t.Context(), id); gone != want || err != nil {
		t.Errorf("Gone(%q) = %v, %v; want %v", id, gone, err, want)
	}
}

func TestProcessesOfOnePodHaveDifferentIDs(t *testing.T) {
	_, m := newFakeAPI(t)
	if id := idOf(t, m.platform(t)); id == idOf(t, m.platform(t)) {
		t.Errorf("both have %q", id)
	}
}

func TestTheZoneIsTheLabelOfThePod(t *testing.T) {
	for labels, want := range map[string]string{`null`: "", `{"topology.kubernetes.io/zone": "eu-west-1a"}`: "eu-west-1a"} {
		api, m := newFakeAPI(t)
		api.replies.Store(thePod, reply{http.StatusOK, `{"metadata": {"name": "shop-1", "uid": "pod-uid", "labels": ` + labels + `},
			"spec": {"nodeName": "node1"}}`})
		p := m.platform(t)
		idOf(t, p)
		if got := p.(interface{ Zone() string }).Zone(); got != want {
			t.Errorf("with the labels %s, the zone is %q", labels, got)
		}
	}
}

func TestSelfNamesWhatIsMissing(t *testing.T) {
	for _, c := range []struct {
		path  string
		reply reply
		want  string
	}{
		{thePod, failure(http.StatusForbidden, "pods", "shop-1"), "a Role that allows get on pods"},
		{thePod, failure(http.StatusNotFound, "pods", "shop-1"), "does not exist"},
		{thePod, podReply("other", ""), "the token is bound to pod-uid"},
		{thePod, podReply("pod-uid", `"phase": "Failed"`), "is in phase Failed"},
		{theLease, failure(http.StatusForbidden, "leases", "shop"), `get and patch on the Lease "shop"`},
		{theLease, failure(http.StatusNotFound, "leases", "shop"), "clear Config.Platform"},
		{theLease, reply{http.StatusOK, "{}"}, "no UID"},
	} {
		api, m := newFakeAPI(t)
		api.replies.Store(c.path, c.reply)
		_, _, err := m.platform(t).Self(t.Context())
		wantError(t, err, c.want)
	}
	_, m := newFakeAPI(t)
	for _, token := range []string{"opaque", "a.!.c", "a.e30.c"} {
		m.write(t, "token", token)
		_, _, err := m.platform(t).Self(t.Context())
		wantError(t, err, "not bound to a pod")
	}
}

func TestGoneTrustsOnlyAnAnswerAboutThePod(t *testing.T) {
	api, m := newFakeAPI(t)
	id := idOf(t, m.platform(t))
	asker := m.platform(t) // it never calls Self
	for name, c := range map[string]struct {
		reply       reply
		gone, fails bool
	}{
		"running":            {reply: podReply("pod-uid", "")},
		"restarted":          {reply: podReply("pod-uid", finishedIn(time.Minute)), gone: true},
		"replaced":           {reply: podReply("other", ""), gone: true},
		"deleted":            {reply: failure(http.StatusNotFound, "pods", "shop-1"), gone: true},
		"404 of another pod": {reply: failure(http.StatusNotFound, "pods", "shop-2"), fails: true},
		"404 of a namespace": {reply: failure(http.StatusNotFound, "namespaces", "shop-1"), fails: true},
		"404 of a proxy":     {reply: reply{http.StatusNotFound, "not found"}, fails: true},
		"200 of a proxy":     {reply: reply{http.StatusOK, "{}"}, fails: true},
		"forbidden":          {reply: failure(http.StatusForbidden, "pods", "shop-1"), fails: true},
	} {
		api.replies.Store(thePod, c.reply)
		if gone, err := asker.Gone(t.Context(), id); gone != c.gone || (err != nil) != c.fails {
			t.Errorf("%s: Gone = %v, %v", name, gone, err)
		}
	}
}

func TestGoneDoesNotJudgeForeignIDs(t *testing.T) {
	api, m := newFakeAPI(t)
	api.replies.Store(thePod, failure(http.StatusNotFound, "pods", "shop-1"))
	p := m.platform(t)
	const id = "pod/lease-uid/shop-1/pod-uid/shop/100/nonce"
	wantGone(t, p, id, true)
	for old, other := range map[string]string{"lease-uid": "original", "pod/": "task/", "pod-uid": "", "100": "-1", "nonce": "a/b", id: ""} {
		wantGone(t, p, strings.Replace(id, old, other, 1), false)
	}
}

func TestClockThatWasSetBackEndsNoProcess(t *testing.T) {
	api, m := newFakeAPI(t)
	api.replies.Store(thePod, podReply("pod-uid", finishedIn(time.Hour)))
	p := m.platform(t)
	wantGone(t, p, idOf(t, p), false)
}

// The claims, the Role and the answers are those of a real API server.
func TestPlatformOnTheServer(t *testing.T) {
	t.Parallel()
	const pods = "/api/v1/namespaces/%s/pods"
	n := theServer(t).deploy(t)
	cfg := n.newPod().configure(t, distlock.Config{Group: group})
	if cfg.Zone != "node1" {
		t.Errorf("the Zone is %q", cfg.Zone)
	}
	store(t, cfg.Witness, "", "one")
	id := idOf(t, cfg.Platform)

	asker := n.mount().platform(t)
	n.do(http.MethodDelete, pods+"/shop-1", "", nil) // no kubelet confirms it
	wantGone(t, asker, id, false)
	n.do(http.MethodPatch, pods+"/shop-1/status", `{"status": {`+finishedIn(time.Minute)+`}}`, nil)
	wantGone(t, asker, id, true)
	n.do(http.MethodDelete, pods+"/shop-1", `{"gracePeriodSeconds": 0}`, nil)
	wantGone(t, asker, id, true)

	copied := n.deploy(t).mount()
	store(t, copied.witness(t), "", "one")
	wantGone(t, copied.platform(t), id, false)
}

// newPod creates the pod shop-1 on node1, and returns its mount.
func (n namespace) newPod() mount {
	n.do(http.MethodPost, "/api/v1/namespaces/%s/pods", `{"metadata": {"name": "shop-1"},
		"spec": {"nodeName": "node1", "serviceAccountName": "shop", "containers": [{"name": "shop", "image": "shop"}]}}`, nil)
	var bound struct{ Status struct{ Token string } }
	n.do(http.MethodPost, "/api/v1/namespaces/%s/serviceaccounts/shop/token",
		`{"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "shop-1"}}}`, &bound)
	m := n.mount()
	m.write(n.t, "token", bound.Status.Token)
	return m
}
