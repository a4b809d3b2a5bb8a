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
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// ErrNoServer means that the environment does not name an API server.
var ErrNoServer = errors.New("kubewitness: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined")

// Environment holds the API server settings that the kubelet provides to every container.
type Environment struct {
	Host, Port string // the API server's address
	Dir        string // the directory with the ServiceAccount's files
}

// OwnEnvironment returns the Environment of this process.
func OwnEnvironment() Environment {
	return Environment{
		Host: os.Getenv("KUBERNETES_SERVICE_HOST"),
		Port: os.Getenv("KUBERNETES_SERVICE_PORT"),
		Dir:  "/var/run/secrets/kubernetes.io/serviceaccount",
	}
}

// isPod reports whether we seem to be running in a pod, meaning that any part of e is present.
func (e Environment) isPod() bool {
	_, err := os.Stat(e.Dir)
	return e.Host != "" || e.Port != "" || err == nil
}

// Account holds what a pod needs to call its API server.
type Account struct {
	URL       string
	Transport http.RoundTripper // picks up token and CA rotations
	Namespace string
	claims    claims
}

// OpenAccount reads the ServiceAccount's files. It doesn't contact the API server.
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
	return Account{URL: server.String(), Transport: dated{bearer{tokenFile, transport}}, Namespace: namespace, claims: claimsOf(token)}, nil
}

// claims identifies the pod and node that a kubelet-issued token is bound to.
type claims struct {
	Pod, Node struct {
		Name string
		UID  string
	}
}

// claimsOf parses the claims of a kubelet-issued token. Any other token yields empty claims, but
// still works for the witness. We don't verify the signature, because the API server does that on
// every call.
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

// bearer is an http.RoundTripper that adds the token to each request. It rereads the file every
// time, because the kubelet rotates the token.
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

// dated is an http.RoundTripper that reports the API server's time to the witness's caller. It sits
// below both clients, because client-go doesn't return a response's headers.
type dated struct{ next http.RoundTripper }

func (d dated) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := d.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		base.ReportTime(r.Context(), date, time.Second)
	}
	return response, nil
}
