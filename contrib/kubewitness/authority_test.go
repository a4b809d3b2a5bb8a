package kubewitness

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// authority is a certificate for the loopback addresses that is its own CA.
type authority struct {
	config *tls.Config // of a server
	pem    string
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}, net.IPv6loopback}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{
		config: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}},
		pem:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
	}
}

// rotatingServer answers each request with one Lease. Its certificate can change.
type rotatingServer struct {
	*httptest.Server
	authority  atomic.Pointer[authority]
	handshakes atomic.Int32
}

// serveWith returns a server with the certificate of a, and a mount that trusts it.
func serveWith(t *testing.T, a *authority) (*rotatingServer, mount) {
	s := &rotatingServer{Server: httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"metadata": {"uid": "u", "resourceVersion": "1", "annotations": {"distlock/record": "one"}}}`)
	}))}
	s.authority.Store(a)
	s.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		s.handshakes.Add(1)
		return s.authority.Load().config, nil
	}}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s, mountAt(t, s.Listener.Addr().String(), a)
}

// mountAt returns a mount for a server of the test.
func mountAt(t *testing.T, addr string, a *authority) mount {
	m := mount{addr: addr, dir: t.TempDir()}
	m.write(t, "token", "token")
	m.write(t, "namespace", "default")
	m.write(t, "ca.crt", a.pem)
	return m
}

// restartWith ends all connections, so that the next call has to verify the certificate of a.
func (s *rotatingServer) restartWith(a *authority) {
	s.authority.Store(a)
	s.CloseClientConnections()
}

func TestRotatedCA(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	s, m := serveWith(t, old)
	w := m.witness(t)
	holds(t, w, "one")
	holds(t, w, "one")
	if n := s.handshakes.Load(); n != 1 {
		t.Errorf("two calls have made %d handshakes, although ca.crt is the same", n)
	}

	m.write(t, "ca.crt", old.pem+next.pem)
	holds(t, w, "one")
	s.restartWith(next)
	holds(t, w, "one")

	// The trust in a CA ends with its removal, also on a connection that is open.
	m.write(t, "ca.crt", old.pem)
	wantError(t, loadError(t.Context(), w), "unknown authority")
	m.write(t, "ca.crt", next.pem)
	holds(t, w, "one")
}

func TestIncompleteCAFileKeepsTheLastCA(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	for name, text := range map[string]string{
		"missing":                   "",
		"empty":                     "",
		"no certificate":            "text",
		"half a certificate":        next.pem[:len(next.pem)/2],
		"half a second certificate": next.pem + old.pem[:len(old.pem)/2],
		"one byte of a second one":  next.pem + old.pem[:1],
	} {
		t.Run(name, func(t *testing.T) {
			s, m := serveWith(t, old)
			w := m.witness(t)
			file := filepath.Join(m.dir, "ca.crt")
			m.write(t, "ca.crt", text)
			if name == "missing" {
				os.Remove(file)
			}
			holds(t, w, "one")
			s.restartWith(next)
			wantError(t, loadError(t.Context(), w), "unknown authority", file)
			m.write(t, "ca.crt", next.pem+old.pem)
			holds(t, w, "one")
		})
	}
}
