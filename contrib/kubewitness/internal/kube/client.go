package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Both the built-in client and client-go identify themselves to the API server with these names.
const (
	UserAgent    = "distlock-kubewitness"
	FieldManager = "distlock"
)

const (
	maxRetries  = 10       // as in client-go
	maxResponse = 16 << 20 // bytes; etcd stores objects of at most 1.5 MiB by default
)

// client calls the API server with net/http. It implements [Leases].
type client struct{ account Account }

type request struct {
	method, path, contentType string
	body                      []byte
}

type answer struct {
	code   int
	header http.Header
	body   []byte
}

func (c client) Get(ctx context.Context, name string) (Metadata, error) {
	return c.callLease(ctx, request{method: http.MethodGet, path: c.leasesPath() + "/" + name})
}

func (c client) Create(ctx context.Context, lease Metadata) (Metadata, error) {
	body, err := json.Marshal(leaseObject{lease})
	if err != nil {
		return Metadata{}, err
	}
	path := c.leasesPath() + "?fieldManager=" + FieldManager
	return c.callLease(ctx, request{method: http.MethodPost, path: path, contentType: "application/json", body: body})
}

func (c client) Patch(ctx context.Context, name string, patch []byte) (Metadata, error) {
	path := c.leasesPath() + "/" + name + "?fieldManager=" + FieldManager
	return c.callLease(ctx, request{method: http.MethodPatch, path: path, contentType: "application/merge-patch+json", body: patch})
}

func (c client) leasesPath() string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + url.PathEscape(c.account.Namespace) + "/leases"
}

func (c client) callLease(ctx context.Context, r request) (Metadata, error) {
	var lease leaseObject
	if err := c.call(ctx, r, &lease); err != nil {
		return Metadata{}, err
	}
	if lease.UID == "" { // don't mistake a proxy's 200 for a successful write
		return Metadata{}, errors.New("the response has no UID")
	}
	return lease.Metadata, nil
}

// getPod doesn't send a resourceVersion, so that the read isn't served from a stale cache.
func (c client) getPod(ctx context.Context, name string) (*podObject, error) {
	path := "/api/v1/namespaces/" + url.PathEscape(c.account.Namespace) + "/pods/" + url.PathEscape(name)
	var pod podObject
	err := c.call(ctx, request{method: http.MethodGet, path: path}, &pod)
	return &pod, err
}

// call sends r and decodes the response into result. It only retries if the server requests that
// with Retry-After.
func (c client) call(ctx context.Context, r request, result any) error {
	for retries := 0; ; retries++ {
		a, err := c.send(ctx, r)
		if err != nil {
			return err
		}
		pause, asked := a.retryAfter()
		if !asked || retries == maxRetries {
			return a.decode(result)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// send makes one HTTP request. It doesn't follow redirects, because the transport would send our
// token to any host.
func (c client) send(ctx context.Context, r request) (answer, error) {
	out, err := http.NewRequestWithContext(ctx, r.method, c.account.URL+r.path, bytes.NewReader(r.body))
	if err != nil {
		return answer{}, err
	}
	out.Header.Set("Accept", "application/json")
	out.Header.Set("User-Agent", UserAgent)
	if r.contentType != "" {
		out.Header.Set("Content-Type", r.contentType)
	}
	response, err := c.account.Transport.RoundTrip(out)
	if err != nil {
		return answer{}, fmt.Errorf("%s: %w", c.account.URL, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	if err != nil {
		return answer{}, fmt.Errorf("reading the response: %w", err)
	}
	if len(body) > maxResponse {
		return answer{}, fmt.Errorf("the response is longer than %d bytes", maxResponse)
	}
	return answer{code: response.StatusCode, header: response.Header, body: body}, nil
}

// retryAfter reports whether the server requested a retry, and after what delay.
func (a answer) retryAfter() (pause time.Duration, asked bool) {
	if a.code != http.StatusTooManyRequests && a.code < http.StatusInternalServerError {
		return 0, false
	}
	seconds, err := strconv.ParseUint(a.header.Get("Retry-After"), 10, 32)
	return time.Duration(seconds) * time.Second, err == nil
}

func (a answer) decode(result any) error {
	if a.code != http.StatusOK && a.code != http.StatusCreated {
		return a.refusal()
	}
	if err := json.Unmarshal(a.body, result); err != nil {
		return fmt.Errorf("decoding the response: %w", err)
	}
	return nil
}

func (a answer) refusal() *StatusError {
	var status statusObject
	if json.Unmarshal(a.body, &status) != nil || status.Kind != "Status" { // e.g. from a proxy
		return &StatusError{Code: a.code, Err: fmt.Errorf("status %d: %.200q", a.code, bytes.TrimSpace(a.body))}
	}
	return &StatusError{
		Code:     a.code,
		Resource: status.Details.Kind,
		Name:     status.Details.Name,
		Err:      fmt.Errorf("status %d: %s", a.code, status.Message),
	}
}
