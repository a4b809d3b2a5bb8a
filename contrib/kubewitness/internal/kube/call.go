package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
)

// StatusError is an HTTP response with a non-success status.
type StatusError struct {
	Code int
	// Resource and Name identify the object that the error refers to. They are only set if the API
	// server itself named the object.
	Resource, Name string
	Err            error
}

func (e *StatusError) Error() string { return e.Err.Error() }
func (e *StatusError) Unwrap() error { return e.Err }

// statusOf returns the StatusError in err's chain. If there is none, the result has Code 0.
func statusOf(err error) *StatusError {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status
	}
	return &StatusError{Err: err}
}

// object is the target of a call.
type object struct {
	kind, resource, name string
	rights               string // the RBAC rules that the call needs, for error messages
	isPage               bool
}

func leaseOf(group string) object {
	name := leaseName(group)
	rights := fmt.Sprintf("create on leases in coordination.k8s.io, plus get and patch on the Lease %q", name)
	return object{kind: "Lease", resource: "leases", name: name, rights: rights, isPage: pageName.MatchString(group)}
}

// call tracks one client call. A call may send several requests, because the client retries after a
// 429 or 5xx response with Retry-After.
type call struct {
	object
	verb           string
	sent, answered atomic.Int32
}

// begin starts a call. Requests made with the returned context update the call's counters.
func begin(ctx context.Context, verb string, target object) (context.Context, *call) {
	c := &call{object: target, verb: verb}
	if target.isPage {
		ctx = context.WithValue(ctx, pageKey{}, true)
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaders:         func() { c.sent.Add(1) },
		GotFirstResponseByte: func() { c.answered.Add(1) },
	}), c
}

type pageKey struct{}

// isForPage reports whether ctx belongs to a call for a page.
func isForPage(ctx context.Context) bool { return ctx.Value(pageKey{}) != nil }

// outcome converts the result of a write into Swap's results. A conflict only proves that the swap
// failed if we sent a single request, because a retry may conflict with its own first attempt.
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

// isMissing reports whether err means that the call's object doesn't exist. A 404 isn't enough,
// because it could refer to the namespace or come from a proxy.
func (c *call) isMissing(err error) bool {
	status := statusOf(err)
	return status.Code == http.StatusNotFound && status.Resource == c.resource && status.Name == c.name
}

// explain wraps err with a description of the call and a hint about the likely cause.
func (c *call) explain(err error) error {
	var hint string
	switch {
	// The API server gives a quota the same status and reason as RBAC, so only the message tells.
	case statusOf(err).Code == http.StatusForbidden && strings.Contains(err.Error(), "quota: "):
		hint = "; check count/leases.coordination.k8s.io in that ResourceQuota: the witness needs one Lease, and one more for each page"
	case statusOf(err).Code == http.StatusForbidden:
		hint = "; check RBAC: the ServiceAccount needs a RoleBinding to a Role that allows " + c.rights
	case statusOf(err).Code == http.StatusUnauthorized:
		hint = "; the API server rejected the token: if the ServiceAccount was recreated, as some Helm charts do on every upgrade, " +
			"restart this pod, and keep the ServiceAccount across upgrades"
	case errors.Is(err, context.DeadlineExceeded) && c.answered.Load() > 0:
		hint = "; the API server is slow or asked to try again later (status 429 or 5xx)"
	case errors.Is(err, context.DeadlineExceeded) && c.sent.Load() == 0:
		hint = "; no request was sent: check that NetworkPolicies allow egress to the API server"
	}
	return fmt.Errorf("kubewitness: %s the %s %q: %w%s", c.verb, c.kind, c.name, err, hint)
}
