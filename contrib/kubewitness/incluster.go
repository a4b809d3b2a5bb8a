package kubewitness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/godistlock/distlock"
)

// InCluster returns a witness that uses the pod's service account and namespace. It calls no
// server. It fails outside a pod, and in a pod without the token of its service account.
func InCluster() (distlock.Witness, error) {
	return inCluster(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"), "/var/run/secrets/kubernetes.io/serviceaccount")
}

// inCluster does not use rest.InClusterConfig, which only logs a missing certificate or token.
func inCluster(host, port, dir string) (distlock.Witness, error) {
	if host == "" || port == "" {
		return nil, fmt.Errorf("kubewitness: %w", rest.ErrNotInCluster)
	}
	tokenFile := filepath.Join(dir, "token")
	_, tokenErr := readLine(tokenFile)
	namespace, namespaceErr := readLine(filepath.Join(dir, "namespace"))
	ca, caErr := readLine(filepath.Join(dir, "ca.crt"))
	if err := cmp.Or(tokenErr, namespaceErr, caErr); err != nil {
		return nil, fmt.Errorf("kubewitness: %w; the pod needs automountServiceAccountToken: true", err)
	}
	leases, err := newLeases(rest.Config{
		Host: "https://" + net.JoinHostPort(host, port),
		// With HTTP/1.1, a call that times out closes its connection, and the next call can reach
		// another API server. HTTP/2 would keep a dead connection for 45 s, longer than the lease.
		TLSClientConfig: rest.TLSClientConfig{CAData: []byte(ca), NextProtos: []string{"http/1.1"}},
		WrapTransport:   func(next http.RoundTripper) http.RoundTripper { return bearer{tokenFile, next} },
	}, namespace)
	if err != nil {
		return nil, fmt.Errorf("kubewitness: %w", err)
	}
	return New(leases), nil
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

// restLeases implements Leases with a client that knows only this type.
type restLeases struct {
	client    *rest.RESTClient
	codec     runtime.ParameterCodec
	namespace string
}

func newLeases(cfg rest.Config, namespace string) (Leases, error) {
	scheme := runtime.NewScheme()
	if err := coordinationv1.AddToScheme(scheme); err != nil {
		return nil, err
	}
	cfg.APIPath, cfg.GroupVersion = "/apis", &coordinationv1.SchemeGroupVersion
	cfg.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	cfg.UserAgent = "distlock-kubewitness"
	cfg.QPS = -1 // no rate limiter, because the cluster paces its calls
	client, err := rest.RESTClientFor(&cfg)
	if err != nil {
		return nil, err
	}
	return restLeases{client, runtime.NewParameterCodec(scheme), namespace}, nil
}

func (l restLeases) Get(ctx context.Context, name string, opts metav1.GetOptions) (*coordinationv1.Lease, error) {
	return l.do(ctx, l.client.Get().Name(name), &opts)
}

func (l restLeases) Create(ctx context.Context, lease *coordinationv1.Lease, opts metav1.CreateOptions) (*coordinationv1.Lease, error) {
	return l.do(ctx, l.client.Post().Body(lease), &opts)
}

func (l restLeases) Patch(ctx context.Context, name string, pt types.PatchType, data []byte, opts metav1.PatchOptions, subresources ...string) (*coordinationv1.Lease, error) {
	return l.do(ctx, l.client.Patch(pt).Name(name).SubResource(subresources...).Body(data), &opts)
}

func (l restLeases) do(ctx context.Context, r *rest.Request, opts runtime.Object) (*coordinationv1.Lease, error) {
	lease := new(coordinationv1.Lease)
	return lease, r.Namespace(l.namespace).Resource("leases").VersionedParams(opts, l.codec).Do(ctx).Into(lease)
}
