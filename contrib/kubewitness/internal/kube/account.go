package kube

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// ErrNoServer means that the environment does not name an API server.
var ErrNoServer = errors.New("kubewitness: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined")

// Environment is what the kubelet gives each container.
type Environment struct {
	Host, Port string // of the API server
	Dir        string // has the files of the service account
}

// OwnEnvironment returns the Environment of this process.
func OwnEnvironment() Environment {
	return Environment{
		Host: os.Getenv("KUBERNETES_SERVICE_HOST"),
		Port: os.Getenv("KUBERNETES_SERVICE_PORT"),
		Dir:  "/var/run/secrets/kubernetes.io/serviceaccount",
	}
}

// isPod reports whether any part of e exists.
func (e Environment) isPod() bool {
	_, err := os.Stat(e.Dir)
	return e.Host != "" || e.Port != "" || err == nil
}

// Account is a pod's access to its API server.
type Account struct {
	URL       string
	Transport http.RoundTripper // follows the rotation of the token and the CA
	Namespace string
	claims    claims
}

// OpenAccount reads the files of the service account. It calls no server.
func OpenAccount(e Environment) (Account, error) {
	if e.Host == "" || e.Port == "" {
		return Account{}, ErrNoServer
	}
	addr := net.JoinHostPort(e.Host, e.Port)
	server, err := url.Parse("https://" + addr)
	if err != nil || server.Host != addr {
		return Account{}, fmt.Errorf("kubewitness: invalid address %q in KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT", addr)
	}
	tokenFile, caFile := filepath.Join(e.Dir, "token"), filepath.Join(e.Dir, "ca.crt")
	token, tokenErr := readLine(tokenFile)
	namespace, namespaceErr := readLine(filepath.Join(e.Dir, "namespace"))
	ca, caErr := readLine(caFile)
	if err := cmp.Or(tokenErr, namespaceErr, caErr); err != nil {
		return Account{}, fmt.Errorf("kubewitness: %w; the pod needs automountServiceAccountToken: true", err)
	}
	transport, err := newCATransport(caFile, ca)
	if err != nil {
		return Account{}, fmt.Errorf("kubewitness: %w", err)
	}
	return Account{URL: server.String(), Transport: bearer{tokenFile, transport}, Namespace: namespace, claims: claimsOf(token)}, nil
}

// claims name the objects for which the kubelet has requested a token.
type claims struct {
	Pod, Node struct {
		Name string
		UID  string
	}
}

// claimsOf returns empty claims for any other token, which is still good for the witness. It checks
// no signature, because the API server does that at each call.
func claimsOf(token string) claims {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return claims{}
	}
	var payload struct {
		Claims claims `json:"kubernetes.io"`
	}
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(text, &payload) != nil {
		return claims{}
	}
	return payload.Claims
}

func readLine(file string) (string, error) {
	data, err := os.ReadFile(file)
	text := strings.TrimSpace(string(data))
	if err == nil && text == "" {
		err = errors.New(file + " is empty")
	}
	return text, err
}

// bearer reads the token for each request, because the kubelet replaces it.
type bearer struct {
	file string
	next http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := readLine(b.file)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return b.next.RoundTrip(r)
}
