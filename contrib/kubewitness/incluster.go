package kubewitness

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"

	"github.com/godistlock/distlock"
)

// The kubelet gives these to each container.
const (
	hostVariable = "KUBERNETES_SERVICE_HOST"
	portVariable = "KUBERNETES_SERVICE_PORT"
	accountDir   = "/var/run/secrets/kubernetes.io/serviceaccount"
)

// InCluster returns a witness that uses the pod's service account and namespace. It calls no
// server. It fails outside a pod, and in a pod without the token of its service account. The
// witness reads the token and the CA for each call, so it follows their rotation.
//
// [Configure] sets this witness, and the rest of the recommended setup.
func InCluster() (distlock.Witness, error) {
	return inCluster(os.Getenv(hostVariable), os.Getenv(portVariable), accountDir)
}

func inCluster(host, port, dir string) (distlock.Witness, error) {
	a, err := openAccount(host, port, dir)
	if err != nil {
		return nil, err
	}
	return New(a.leases()), nil
}

// account is a pod's access to its API server.
type account struct {
	client    *typed.CoordinationV1Client
	namespace string
	claims    claims
}

func (a account) leases() typed.LeaseInterface { return a.client.Leases(a.namespace) }

// openAccount does not use rest.InClusterConfig, which only logs a missing certificate or token.
func openAccount(host, port, dir string) (account, error) {
	if host == "" || port == "" {
		return account{}, fmt.Errorf("kubewitness: %w", rest.ErrNotInCluster)
	}
	tokenFile, caFile := filepath.Join(dir, "token"), filepath.Join(dir, "ca.crt")
	token, tokenErr := readLine(tokenFile)
	namespace, namespaceErr := readLine(filepath.Join(dir, "namespace"))
	ca, caErr := readLine(caFile)
	if err := cmp.Or(tokenErr, namespaceErr, caErr); err != nil {
		return account{}, fmt.Errorf("kubewitness: %w; the pod needs automountServiceAccountToken: true", err)
	}
	transport, err := newCATransport(caFile, ca)
	if err != nil {
		return account{}, fmt.Errorf("kubewitness: %w", err)
	}
	client, err := newClient(rest.Config{
		Host:      "https://" + net.JoinHostPort(host, port),
		Transport: bearer{tokenFile, transport},
	})
	if err != nil {
		return account{}, fmt.Errorf("kubewitness: %w", err)
	}
	return account{client: client, namespace: namespace, claims: claimsOf(token)}, nil
}

// claims name the objects for which the kubelet has requested a token.
type claims struct {
	Pod, Node struct {
		Name string
		UID  types.UID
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

func newClient(cfg rest.Config) (*typed.CoordinationV1Client, error) {
	cfg.UserAgent = "distlock-kubewitness"
	cfg.QPS = -1 // no rate limiter, because the cluster paces its calls
	return typed.NewForConfig(&cfg)
}
