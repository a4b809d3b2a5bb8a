package kubewitness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
	"github.com/godistlock/distlock/distlocktest"
)

// anyName makes the example's Role apply to all Leases.
var anyName = []string{"resourceNames: [shop]", ""}

func store(t *testing.T, w distlock.Witness, version, record string) string {
	t.Helper()
	next, swapped, err := w.Swap(t.Context(), group, version, []byte(record))
	if !swapped || err != nil {
		t.Fatalf("Swap of %q = %v, %v; want true", version, swapped, err)
	}
	return next
}

func refuses(t *testing.T, w distlock.Witness, version string) {
	t.Helper()
	if _, swapped, err := w.Swap(t.Context(), group, version, []byte("stale")); swapped || err != nil {
		t.Fatalf("Swap of %q = %v, %v; want false and no error", version, swapped, err)
	}
}

// holds checks the record, and returns its version.
func holds(t *testing.T, w distlock.Witness, want string) string {
	t.Helper()
	record, version, err := w.Load(t.Context(), group)
	if string(record) != want || (version == "") != (want == "") || err != nil {
		t.Fatalf("Load = %q, %q, %v; want %q", record, version, err, want)
	}
	return version
}

func loadError(ctx context.Context, w distlock.Witness) error {
	_, _, err := w.Load(ctx, group)
	return err
}

func swapError(ctx context.Context, w distlock.Witness, version string) error {
	_, _, err := w.Swap(ctx, group, version, []byte("new"))
	return err
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v; want an error that says %q", err, part)
		}
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// nameRecorder remembers the name of the Lease that a witness reads.
type nameRecorder struct {
	kube.Leases
	name string
}

func (r *nameRecorder) Get(_ context.Context, name string) (kube.Metadata, error) {
	r.name = name
	return kube.Metadata{}, nil
}

func leaseName(group string) string {
	var r nameRecorder
	kube.NewWitness(&r).Load(context.Background(), group)
	return r.name
}

// Earlier releases ask Kubernetes' own validation. Another verdict would give a group two Leases.
func TestEachValidGroupNamesItsLease(t *testing.T) {
	groups := []string{""}
	for i := 0; len(groups[i]) < 4; i++ {
		for _, r := range "az09-.A_\n" {
			groups = append(groups, groups[i]+string(r))
		}
	}
	for r := range rune(256) {
		groups = append(groups, "a"+string(r)+"a")
	}
	for _, group := range append(groups, strings.Repeat("a", 64)) {
		valid := len(validation.IsDNS1123Subdomain(group)) == 0
		if name := leaseName(group); (name == group) != valid {
			t.Errorf("the group %q gets the name %q", group, name)
		}
	}
}

func TestLeaseName(t *testing.T) {
	// These names are stored, so they must never change.
	for group, want := range map[string]string{
		"shop": "shop", "a.b-0": "a.b-0",
		"My Shop": "group-my-shop-b14e767036cc8d6b1dad80814d84d84b284a01ab8b12f8026fbcddc927971a5e",

		"shop.locks-1":    "shop.locks-1",
		"My Shop.locks-1": "group-my-shop-b14e767036cc8d6b1dad80814d84d84b284a01ab8b12f8026fbcddc927971a5e.locks-1",
	} {
		if got := leaseName(group); got != want {
			t.Errorf("leaseName(%q) = %q, want %q", group, got, want)
		}
	}
	groups := map[string]string{}
	for _, group := range []string{
		"shop", "Shop", "shop-", "-shop", "shop.", "a..b", "a/b", "a_b", "a-b", "", ".", "..", "%2F", "🔒", "\xff",
		strings.Repeat("Ⱥ", 32), strings.Repeat("a", 64), strings.Repeat("a", 300), strings.Repeat("a", 301), leaseName("Shop"), leaseName("."),
		"Shop.locks-1", "Shop.locks-2", "..locks-1", ".locks-1", leaseName("Shop.locks-1"),
	} {
		name := leaseName(group)
		if other, taken := groups[name]; taken || len(validation.IsDNS1123Subdomain(name)) > 0 {
			t.Errorf("the name %q of %q is invalid, or also that of %q", name, group, other)
		}
		groups[name] = group
	}
}

func TestInClusterNamesWhatIsMissing(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if _, err := InCluster(); !errors.Is(err, rest.ErrNotInCluster) {
		t.Errorf("outside a pod: %v", err)
	}
	m := mount{addr: "127.0.0.1:1", dir: t.TempDir()}
	for _, file := range []string{"token", "namespace", "ca.crt"} {
		_, err := inCluster(m.environment())
		wantError(t, err, filepath.Join(m.dir, file), "automountServiceAccountToken")
		m.write(t, file, "\n")
		_, err = inCluster(m.environment())
		wantError(t, err, file+" is empty")
		m.write(t, file, "text")
	}
	_, err := inCluster(m.environment())
	wantError(t, err, "root certificates")
}

func TestUnreachableServer(t *testing.T) {
	withEachClient(t, func(t *testing.T, c client) {
		m := mountAt(t, sidecar(t), newAuthority(t))
		m.client = c
		wantError(t, loadError(within(t, 50*time.Millisecond), m.witness(t)), "no request was sent", "NetworkPolicies")
	})
}

// apart gives each group a namespace with the example's Role, which allows only one name.
type apart struct {
	mu        sync.Mutex // guards witnesses
	witnesses map[string]distlock.Witness
	add       func() distlock.Witness
}

func (a *apart) of(name string) distlock.Witness {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.witnesses[name] == nil {
		a.witnesses[name] = a.add()
	}
	return a.witnesses[name]
}

func (a *apart) Load(ctx context.Context, name string) ([]byte, string, error) {
	return a.of(name).Load(ctx, group)
}

func (a *apart) Swap(ctx context.Context, name, version string, record []byte) (string, bool, error) {
	return a.of(name).Swap(ctx, group, version, record)
}

func TestContract(t *testing.T) {
	t.Parallel()
	withEachClient(t, testContract)
}

func testContract(t *testing.T, c client) {
	t.Parallel()
	s := theServer(t)
	s.client = c
	t.Run("the example's Role", func(t *testing.T) {
		add := func() distlock.Witness { return s.deploy(t).mount().witness(t) }
		distlocktest.CheckWitness(t, &apart{witnesses: map[string]distlock.Witness{}, add: add})
	})
	t.Run("all names in one namespace", func(t *testing.T) {
		distlocktest.CheckWitness(t, s.deploy(t, anyName...).mount().witness(t))
	})
}

// TestServer runs each case in a namespace with the example's objects.
func TestServer(t *testing.T) {
	t.Parallel()
	withEachClient(t, testServer)
}

func testServer(t *testing.T, c client) {
	t.Parallel()
	s := theServer(t)
	s.client = c
	for name, run := range map[string]func(*testing.T, namespace){
		"deleted Lease": deletedLease, "bad input": badInput, "labels of others": labelsOfOthers, "foreign Lease": foreignLease,
		"forbidden": forbidden, "token rotation": tokenRotation, "too many requests": tooManyRequests, "repeated write": repeatedWrite,
		"other 404": otherNotFound, "dead connection": deadConnection, "warning": warning,
		"no backup": noBackup, "earlier release": earlierRelease, "other client": otherClient,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, s.deploy(t))
		})
	}
}

func deletedLease(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	old := store(t, w, "", "one")
	n.do(http.MethodDelete, leasePath+"/shop", "", nil)
	refuses(t, w, old)
	holds(t, w, "")
	next := store(t, w, "", "one")
	refuses(t, w, old)
	// A new etcd may repeat a resourceVersion.
	oldUID, _, _ := strings.Cut(old, "/")
	_, resourceVersion, _ := strings.Cut(next, "/")
	if _, swapped, _ := w.Swap(t.Context(), group, oldUID+"/"+resourceVersion, []byte("stale")); swapped {
		t.Error("Swap accepts the UID of the deleted Lease")
	}
	if version := holds(t, w, "one"); version != next || version == old {
		t.Errorf("the version is %q after %q and %q", version, old, next)
	}
}

func badInput(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	version := store(t, w, "", "one")
	uid, resourceVersion, _ := strings.Cut(version, "/")
	for _, wrong := range []string{"1", "/", uid, uid + "/", "/" + resourceVersion, uid + "/1"} {
		refuses(t, w, wrong)
	}
	for record, fault := range map[string]string{"\xff": "UTF-8", strings.Repeat("x", 1<<18): "Too long"} {
		_, _, err := w.Swap(t.Context(), group, version, []byte(record))
		wantError(t, err, fault)
	}
	holds(t, w, "one")
}

func labelsOfOthers(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	version := store(t, w, "", "one")
	n.do(http.MethodPatch, leasePath+"/shop", `{"metadata": {"labels": {"team": "a"}, "annotations": {"note": "b"},
		"finalizers": ["example.com/keep"]}, "spec": {"holderIdentity": "c"}}`, nil)
	refuses(t, w, version)
	store(t, w, holds(t, w, "one"), "two")
	var lease coordinationv1.Lease
	n.do(http.MethodGet, leasePath+"/shop", "", &lease)
	if lease.Labels["team"] != "a" || lease.Annotations["note"] != "b" || lease.Annotations["distlock/record"] != "two" {
		t.Errorf("the Lease has %v and %v", lease.Labels, lease.Annotations)
	}
	if len(lease.Finalizers) != 1 || lease.Spec.HolderIdentity == nil {
		t.Errorf("the Lease has lost a field that the witness does not know: %v", lease)
	}
}

// hasLabels checks that the Lease has exactly the label for Velero, and others.
func hasLabels(t *testing.T, n namespace, others map[string]string) {
	t.Helper()
	want := map[string]string{"velero.io/exclude-from-backup": "true"}
	maps.Copy(want, others)
	var lease coordinationv1.Lease
	n.do(http.MethodGet, leasePath+"/shop", "", &lease)
	if !maps.Equal(lease.Labels, want) {
		t.Errorf("the Lease has the labels %v; want %v", lease.Labels, want)
	}
}

func noBackup(t *testing.T, n namespace) {
	store(t, n.mount().witness(t), "", "one")
	hasLabels(t, n, nil)
}

// Release v0.2.0 writes only annotations. It takes turns with this one during a rolling update.
func earlierRelease(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	team := map[string]string{"team": "a"}
	n.do(http.MethodPost, leasePath, `{"metadata": {"name": "shop", "labels": {"team": "a"}, "annotations": {"distlock/record": "one"}}}`, nil)
	version := store(t, w, holds(t, w, "one"), "two")
	hasLabels(t, n, team)

	uid, resourceVersion, _ := strings.Cut(version, "/")
	n.do(http.MethodPatch, leasePath+"/shop", fmt.Sprintf(`{"metadata": {"uid": %q, "resourceVersion": %q, `+
		`"annotations": {"distlock/record": "three", "distlock/previous-version": %[2]q}}}`, uid, resourceVersion), nil)
	hasLabels(t, n, team)
	store(t, w, holds(t, w, "three"), "four")
}

// The clients take turns during a rolling update from InCluster to Configure.
func otherClient(t *testing.T, n namespace) {
	const record = "<\"\\\x00\u2028🔒>" // client-go reads protobuf, and the own client JSON
	m := n.mount()
	version := store(t, m.witness(t), "", record)
	for _, m.client = range []client{ownClient, typedClient, ownClient} {
		w := m.witness(t)
		holds(t, w, record)
		version = store(t, w, version, record)
	}
}

func foreignLease(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	var before, after coordinationv1.Lease
	n.do(http.MethodPost, leasePath, `{"metadata": {"name": "shop"}, "spec": {"holderIdentity": "pod-1", "leaseDurationSeconds": 15}}`, &before)
	wantError(t, loadError(t.Context(), w), n.name+"/shop", "leader election", "Config.Group")
	refuses(t, w, "")
	if n.do(http.MethodGet, leasePath+"/shop", "", &after); after.ResourceVersion != before.ResourceVersion {
		t.Errorf("the Lease has changed to %v", after)
	}
}

func forbidden(t *testing.T, n namespace) {
	w := n.mount().witness(t)
	version := store(t, w, "", "one")
	_, _, err := w.Load(t.Context(), "other")
	wantError(t, err, "Role", `get and patch on the Lease "other"`)
	n.do(http.MethodDelete, "/apis/rbac.authorization.k8s.io/v1/namespaces/%s/rolebindings/shop-witness", "", nil)
	eventually(t, 30*time.Second, func() error {
		if loadError(t.Context(), w) == nil {
			return errors.New("Load works without the RoleBinding")
		}
		return nil
	})
	for _, err := range []error{loadError(t.Context(), w), swapError(t.Context(), w, ""), swapError(t.Context(), w, version)} {
		wantError(t, err, "RoleBinding", "create on leases", "serviceaccount:"+n.name+":shop")
		if n.client == typedClient && !apierrors.IsForbidden(err) {
			t.Errorf("%v hides the status 403", err)
		}
	}
}

func tokenRotation(t *testing.T, n namespace) {
	m := n.mount()
	w := m.witness(t)
	version := store(t, w, "", "one")
	n.do(http.MethodPost, "/api/v1/namespaces/%s/serviceaccounts", `{"metadata": {"name": "other"}}`, nil)
	m.write(t, "token", n.newToken("other"))
	wantError(t, loadError(t.Context(), w), n.name+":other")
	m.write(t, "token", "expired")
	wantError(t, loadError(t.Context(), w), "rejected the token")
	os.Remove(filepath.Join(m.dir, "token"))
	wantError(t, swapError(t.Context(), w, version), filepath.Join(m.dir, "token"))
	m.write(t, "token", n.newToken("shop"))
	store(t, w, version, "two")
}

func tooManyRequests(t *testing.T, n namespace) {
	var reject atomic.Int32 // the number of requests to reject
	w := n.mountBehind(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if reject.Add(-1) < 0 {
			server.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Retry-After", "1")
		http.Error(w, "Too many requests, please try again later.", http.StatusTooManyRequests)
	}).witness(t)
	reject.Store(1)
	version := store(t, w, "", "one")
	reject.Store(100)
	err := swapError(within(t, 1500*time.Millisecond), w, version)
	wantError(t, err, "429")
	if sent := 100 - reject.Load(); !errors.Is(err, context.DeadlineExceeded) || sent > 2 {
		t.Errorf("%v after %d requests; want the deadline, and one request a second", err, sent)
	}
	reject.Store(0)
	holds(t, w, "one")
}

// A write takes effect, but its answer asks for a retry. The retry conflicts with the write.
func repeatedWrite(t *testing.T, n namespace) {
	var lose atomic.Bool
	w := n.mountBehind(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if !lose.Swap(false) {
			server.ServeHTTP(w, r)
			return
		}
		server.ServeHTTP(httptest.NewRecorder(), r)
		w.Header().Set("Retry-After", "0")
		w.WriteHeader(http.StatusGatewayTimeout)
	}).witness(t)
	version := ""
	for range 2 { // create and patch
		lose.Store(true)
		wantError(t, swapError(t.Context(), w, version), "retried")
		old := version
		if version = holds(t, w, "new"); version == old {
			t.Fatal("the first attempt had no effect")
		}
	}
}

// "No record" starts a cluster, so no other 404 may look like it.
func otherNotFound(t *testing.T, n namespace) {
	w := n.mountBehind(func(w http.ResponseWriter, r *http.Request, _ http.Handler) { http.NotFound(w, r) }).witness(t)
	for _, err := range []error{loadError(t.Context(), w), swapError(t.Context(), w, ""), swapError(t.Context(), w, "uid/1")} {
		wantError(t, err, map[client]string{ownClient: "status 404", typedClient: "could not find"}[n.client])
	}
	m := n.mount()
	m.write(t, "token", n.token)
	m.write(t, "namespace", "missing")
	wantError(t, swapError(t.Context(), m.witness(t), ""), `namespaces "missing" not found`)
}

// One of several API servers dies, and its connections stay open.
func deadConnection(t *testing.T, n namespace) {
	var first atomic.Value // the client's address of the first connection
	w := n.mountBehind(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if first.CompareAndSwap(nil, r.RemoteAddr) || first.Load() != r.RemoteAddr {
			server.ServeHTTP(w, r)
			return
		}
		io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}).witness(t)
	store(t, w, "", "one")
	if err := loadError(within(t, 2*time.Second), w); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("on the dead connection: %v", err)
	}
	if err := loadError(within(t, 10*time.Second), w); err != nil {
		t.Errorf("the next call: %v", err)
	}
}

func warning(t *testing.T, n namespace) {
	w := n.mountBehind(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		w.Header().Set("Warning", `299 - "a policy complains"`)
		server.ServeHTTP(w, r)
	}).witness(t)
	// client-go logs to the context's logger, and to standard error if there is none.
	var log bytes.Buffer
	ctx := klog.NewContext(t.Context(), textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(&log))))
	if err := errors.Join(swapError(ctx, w, ""), loadError(ctx, w)); err != nil || log.Len() > 0 {
		t.Errorf("the error is %v, and the log has %q", err, &log)
	}
}
