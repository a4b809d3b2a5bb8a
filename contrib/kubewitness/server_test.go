package kubewitness

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
)

const (
	manifests = "../../examples/kubernetes"
	group     = "shop" // of the example
	leasePath = "/apis/coordination.k8s.io/v1/namespaces/%s/leases"
)

// client says how a witness calls the API server.
type client int

const (
	ownClient   client = iota // as from Configure
	typedClient               // as from InCluster and New
)

func withEachClient(t *testing.T, test func(*testing.T, client)) {
	t.Run("own client", func(t *testing.T) { test(t, ownClient) })
	t.Run("client-go", func(t *testing.T) { test(t, typedClient) })
}

// server is the API server of ".ci/databases kubernetes", as its administrator sees it.
type server struct {
	addr, ca, token string
	transport       *http.Transport
	client          client // of the witnesses
}

func theServer(t testing.TB) *server {
	t.Helper()
	dir := os.Getenv("DISTLOCK_TEST_KUBERNETES")
	if dir == "" {
		t.Skip("no API server: run the test under .ci/databases kubernetes")
	}
	s := &server{addr: read(t, dir, "address"), ca: read(t, dir, "ca.crt"), token: read(t, dir, "token")}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.ca))
	s.transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	t.Cleanup(s.transport.CloseIdleConnections)
	return s
}

// try sends YAML or JSON, or for PATCH a merge patch. A warning is an error too.
func (s *server) try(method, path, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "https://"+s.addr+path+"?fieldValidation=Strict", strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+s.token)
	r.Header.Set("Content-Type", "application/yaml")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if warnings := resp.Header.Values("Warning"); resp.StatusCode >= 300 || len(warnings) > 0 {
		return nil, fmt.Errorf("%s %s: %s: %s %.1000s", method, path, resp.Status, warnings, answer)
	}
	return answer, err
}

// namespace is a new namespace of one test.
type namespace struct {
	*server
	t    testing.TB
	name string
}

// securityLevel names a Pod Security Standard. The API server warns of a pod that breaks it.
type securityLevel string

const (
	restricted securityLevel = "restricted"
	privileged securityLevel = "privileged"
)

// newNamespace sets the level for good. The API server reads it from a cache, so it would apply a
// later change only after a delay.
func (s *server) newNamespace(t testing.TB, level securityLevel) namespace {
	t.Helper()
	n := namespace{s, t, "test-" + strings.ToLower(rand.Text())}
	n.do(http.MethodPost, "/api/v1/namespaces",
		fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"pod-security.kubernetes.io/warn": %q}}}`, n.name, level), nil)
	return n
}

// do fails the test unless the call succeeds. A %s in path stands for the namespace.
func (n namespace) do(method, path, body string, into any) {
	n.t.Helper()
	answer, err := n.try(method, strings.Replace(path, "%s", n.name, 1), body)
	if err == nil && into != nil {
		err = json.Unmarshal(answer, into)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

var typeOf = regexp.MustCompile(`(?m)^apiVersion: (\S+)\nkind: (\w+)$`)

// apply creates the objects of a manifest.
func (n namespace) apply(text string) error {
	for document := range strings.SplitSeq(text, "\n---\n") {
		m := typeOf.FindStringSubmatch(document)
		if m == nil {
			return fmt.Errorf("no apiVersion and kind in %.100q", document)
		}
		api := "/apis/" + m[1]
		if m[1] == "v1" {
			api = "/api/v1"
		}
		resource := strings.Replace(strings.ToLower(m[2])+"s", "policys", "policies", 1)
		if _, err := n.try(http.MethodPost, api+"/namespaces/"+n.name+"/"+resource, document); err != nil {
			return err
		}
	}
	return nil
}

// deploy applies locks.yaml to a new namespace, after the given replacements. It returns when the
// Role is in force.
func (s *server) deploy(t testing.TB, oldNew ...string) namespace {
	t.Helper()
	n := s.newNamespace(t, privileged)
	if err := n.apply(strings.NewReplacer(oldNew...).Replace(read(t, manifests, "locks.yaml"))); err != nil {
		t.Fatal(err)
	}
	w := n.mount().witness(t)
	eventually(t, 30*time.Second, func() error {
		_, _, err := w.Load(t.Context(), group)
		return err
	})
	return n
}

// newToken returns a token of a service account.
func (n namespace) newToken(account string) string {
	n.t.Helper()
	var answer struct{ Status struct{ Token string } }
	n.do(http.MethodPost, "/api/v1/namespaces/%s/serviceaccounts/"+account+"/token", "{}", &answer)
	return answer.Status.Token
}

// mount is what the kubelet gives a pod: the API server's address, and the service account's files.
type mount struct {
	addr, dir string
	client    client
}

func (n namespace) mount() mount { return n.mountOf("shop") }

func (n namespace) mountOf(account string) mount {
	n.t.Helper()
	m := mount{n.addr, n.t.TempDir(), n.client}
	m.write(n.t, "token", n.newToken(account))
	m.write(n.t, "namespace", n.name)
	m.write(n.t, "ca.crt", n.ca)
	return m
}

// mountBehind is mount with a proxy, which serves each request with handle.
// The proxy offers HTTP/2, as the API server does.
func (n namespace) mountBehind(handle func(w http.ResponseWriter, r *http.Request, server http.Handler)) mount {
	n.t.Helper()
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: n.addr})
	forward.Transport = n.transport
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, forward) }))
	proxy.EnableHTTP2 = true
	proxy.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	proxy.StartTLS()
	n.t.Cleanup(proxy.Close)
	m := n.mount()
	m.addr = proxy.Listener.Addr().String()
	m.write(n.t, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))
	return m
}

func (m mount) write(t testing.TB, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (m mount) environment() kube.Environment {
	host, port, _ := net.SplitHostPort(m.addr)
	return kube.Environment{Host: host, Port: port, Dir: m.dir}
}

func (m mount) witness(t testing.TB) distlock.Witness {
	t.Helper()
	if m.client == ownClient {
		return m.configure(t, distlock.Config{}).Witness
	}
	w, err := inCluster(m.environment())
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func read(t testing.TB, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

func eventually(t testing.TB, limit time.Duration, try func() error) {
	t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatalf("after %v: %v", limit, err)
		}
	}
}

func TestServerAcceptsTheManifests(t *testing.T) {
	t.Parallel()
	s := theServer(t)
	files, _ := filepath.Glob(manifests + "/*.yaml")
	if len(files) < 4 {
		t.Fatalf("only %q: this test looks in the wrong place", files)
	}
	for _, file := range files {
		if strings.HasSuffix(file, ".patch.yaml") {
			continue // no complete object; tests/kube applies it
		}
		if err := s.newNamespace(t, restricted).apply(read(t, file)); err != nil {
			t.Errorf("applying %s: got %v, want nil", file, err)
		}
	}
	for _, c := range []struct{ old, broken, fault string }{
		{"enableServiceLinks", "enableServiceLink", "unknown field"},
		{"replicas: 3", "replicas: -3", "greater than or equal to 0"},
		{"port: 8090}", "port: 80900}", "between 1 and 65535"},
		{"runAsNonRoot: true", "runAsNonRoot: false", "PodSecurity"},
	} {
		broken := strings.Replace(read(t, manifests, "deployment.yaml"), c.old, c.broken, 1)
		wantError(t, s.newNamespace(t, restricted).apply(broken), c.fault)
	}
}
