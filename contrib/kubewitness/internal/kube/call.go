package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

// StatusError is an answer whose status is no success.
type StatusError struct {
	Code int
	// Resource and Name say which object the answer is about. They are empty unless the API server
	// itself has named the object.
	Resource, Name string
	Err            error
}

func (e *StatusError) Error() string { return e.Err.Error() }
func (e *StatusError) Unwrap() error { return e.Err }

// statusOf returns the StatusError in err, or one with the Code 0.
func statusOf(err error) *StatusError {
	var status *StatusError
	if errors.As(err, &status) {
		return status
	}
	return &StatusError{Err: err}
}

// object is the target of a call.
type object struct {
	kind, resource, name string
	rights               string // the rules that a Role needs, for the error
}

func leaseOf(group string) object {
	name := leaseName(group)
	rights := fmt.Sprintf("create on leases in coordination.k8s.io, plus get and patch on the Lease %q", name)
	return object{kind: "Lease", resource: "leases", name: name, rights: rights}
}

// call is one call of a client. That may be several requests: after the status 429 or 5xx with
// Retry-After, the client waits and sends the request again.
type call struct {
	object
	verb           string
	sent, answered atomic.Int32
}

// begin returns a context that counts the requests.
func begin(ctx context.Context, verb string, target object) (context.Context, *call) {
	c := &call{object: target, verb: verb}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaders:         func() { c.sent.Add(1) },
		GotFirstResponseByte: func() { c.answered.Add(1) },
	}), c
}

// outcome turns the result of a write into the results of Swap.
func (c *call) outcome(lease Metadata, err error) (next string, swapped bool, _ error) {
	switch {
	case err == nil:
		return versionOf(lease), true, nil
	case statusOf(err).Code != http.StatusConflict && !c.isMissing(err):
		return "", false, c.explain(err)
	case c.sent.Load() > 1:
		return "", false, c.explain(fmt.Errorf("the request was retried and may conflict with its own first attempt: %w", err))
	}
	return "", false, nil
}

// isMissing reports whether err says that the object does not exist. The status 404 alone may be
// about the namespace, or come from a proxy.
func (c *call) isMissing(err error) bool {
	status := statusOf(err)
	return status.Code == http.StatusNotFound && status.Resource == c.resource && status.Name == c.name
}

// explain adds the call to err, and the likely cause.
func (c *call) explain(err error) error {
	var hint string
	switch {
	case statusOf(err).Code == http.StatusForbidden:
		hint = "; check RBAC: the ServiceAccount needs a RoleBinding to a Role that allows " + c.rights
	case statusOf(err).Code == http.StatusUnauthorized:
		hint = "; the API server rejected the token"
	case errors.Is(err, context.DeadlineExceeded) && c.answered.Load() > 0:
		hint = "; the API server is slow or asked to try again later (status 429 or 5xx)"
	case errors.Is(err, context.DeadlineExceeded) && c.sent.Load() == 0:
		hint = "; no request was sent: check that NetworkPolicies allow egress to the API server"
	}
	return fmt.Errorf("kubewitness: %s the %s %q: %w%s", c.verb, c.kind, c.name, err, hint)
}
