// Package kubewitness sets a cluster up for Kubernetes. A Lease is its [distlock.Witness], so a
// Deployment of any size recovers by itself from any loss of pods. The API server is its
// [distlock.Platform], so a recovery need not wait for pods that are known to have ended.
//
//	cfg := distlock.Config{Group: "shop", Secret: secret}
//	err := kubewitness.Configure(&cfg)
//	…
//	cluster, err := distlock.Start(cfg)
//
// The Lease has the name of the Group, so each application in a namespace needs a Group of its own.
// The first process creates the Lease. Do not put it into your manifests, and do not delete it
// while a process runs. The service account needs these rules:
//
//	rules:
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  verbs: [create]
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  resourceNames: [shop]
//	  verbs: [get, patch]
//	- apiGroups: [""]
//	  resources: [pods]
//	  verbs: [get] # only for the Platform
//
// A Group that is no valid object name, such as "My Shop", gets the name "group-my-shop-" and its
// SHA-256 in hex. Each error has the name. The record is in the annotation distlock/record. Each
// write also sets the label velero.io/exclude-from-backup=true, because a restored record is old,
// and a copy in another namespace names the processes of the original. Exclude the Lease from other
// kinds of backup yourself. Other annotations and labels stay as they are. The package logs
// nothing.
//
// The directory example has a complete program, and examples/kubernetes of the library has its
// manifests.
package kubewitness

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/klog/v2"

	"github.com/godistlock/distlock"
)

const (
	recordKey = "distlock/record"
	// previousKey makes each swap a change. The API server keeps the resourceVersion after a write
	// that changes nothing.
	previousKey = "distlock/previous-version"
	// noBackupLabel with the value "true" makes Velero leave an object out of its backups.
	noBackupLabel = "velero.io/exclude-from-backup"

	fieldManager = "distlock"
	maxGroup     = 64 // the bytes of the longest Config.Group
)

// New returns a witness that keeps its records in leases, such as
// clientset.CoordinationV1().Leases(namespace). In a pod, prefer [Configure].
//
// Give the witness a client of its own. A client has one rate limiter, by default for 5 calls a
// second. If the application uses them up, the witness waits too, and the cluster pauses.
func New(leases typed.LeaseInterface) distlock.Witness { return witness{leases} }

type witness struct{ leases typed.LeaseInterface }

func (w witness) Load(ctx context.Context, group string) ([]byte, string, error) {
	ctx, c := begin(ctx, "get", leaseOf(group))
	lease, err := w.leases.Get(ctx, c.name, metav1.GetOptions{}) // no resourceVersion, so no cache
	if c.isMissing(err) {
		return nil, "", nil
	} else if err != nil {
		return nil, "", c.explain(err)
	}
	record, ours := lease.Annotations[recordKey]
	if !ours {
		return nil, "", fmt.Errorf("kubewitness: the Lease %s/%s has no annotation %s, so it belongs to another program, such as a leader election; "+
			"choose another Config.Group, or delete the Lease if nothing uses it", lease.Namespace, c.name, recordKey)
	}
	return []byte(record), versionOf(lease), nil
}

func (w witness) Swap(ctx context.Context, group, version string, record []byte) (string, bool, error) {
	if !utf8.Valid(record) {
		return "", false, errors.New("kubewitness: the record is not UTF-8, which an annotation must be")
	}
	meta := metav1.ObjectMeta{
		Annotations: map[string]string{recordKey: string(record)},
		Labels:      map[string]string{noBackupLabel: "true"}, // a Lease of an earlier release lacks it
	}
	if version == "" {
		ctx, c := begin(ctx, "create", leaseOf(group))
		meta.Name = c.name
		return c.outcome(w.leases.Create(ctx, &coordinationv1.Lease{ObjectMeta: meta}, metav1.CreateOptions{FieldManager: fieldManager}))
	}
	uid, resourceVersion, _ := strings.Cut(version, "/")
	if uid == "" || resourceVersion == "" {
		return "", false, nil // no Lease has this version, and the patch would have no condition
	}
	// An update would create a Lease that was deleted, and would drop the labels of others. A merge
	// patch does neither, and its resourceVersion is a condition too.
	meta.UID, meta.ResourceVersion, meta.Annotations[previousKey] = types.UID(uid), resourceVersion, resourceVersion
	patch, err := json.Marshal(map[string]any{"metadata": meta})
	if err != nil {
		return "", false, fmt.Errorf("kubewitness: %w", err)
	}
	ctx, c := begin(ctx, "patch", leaseOf(group))
	return c.outcome(w.leases.Patch(ctx, c.name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager}))
}

// versionOf includes the UID, because resourceVersions start again with a new etcd.
func versionOf(lease *coordinationv1.Lease) string {
	return string(lease.UID) + "/" + lease.ResourceVersion
}

// leaseName returns group if that is a valid name. Any other result is longer than a Config.Group,
// so two groups never share a Lease.
func leaseName(group string) string {
	if len(group) <= maxGroup && len(validation.IsDNS1123Subdomain(group)) == 0 {
		return group
	}
	words := strings.FieldsFunc("group "+strings.ToLower(group[:min(len(group), maxGroup)]), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	return fmt.Sprintf("%s-%x", strings.Join(words, "-"), sha256.Sum256([]byte(group)))
}

// object is the target of a call.
type object struct {
	kind, resource, name string
	rights               string // the rules that a Role needs, for the error
}

func leaseOf(group string) object {
	name := leaseName(group)
	rights := fmt.Sprintf("create on leases in coordination.k8s.io, and with get and patch on the Lease %q", name)
	return object{kind: "Lease", resource: "leases", name: name, rights: rights}
}

// call is one call of client-go. That may be several requests: after the status 429 or 5xx with
// Retry-After, client-go waits and sends the request again.
type call struct {
	object
	verb           string
	sent, answered atomic.Int32
}

// begin returns a context that counts the requests, and discards client-go's log and the server's
// warnings.
func begin(ctx context.Context, verb string, target object) (context.Context, *call) {
	c := &call{object: target, verb: verb}
	return httptrace.WithClientTrace(klog.NewContext(ctx, klog.Logger{}), &httptrace.ClientTrace{
		WroteHeaders:         func() { c.sent.Add(1) },
		GotFirstResponseByte: func() { c.answered.Add(1) },
	}), c
}

// outcome turns the result of a write into the results of Swap.
func (c *call) outcome(lease *coordinationv1.Lease, err error) (next string, swapped bool, _ error) {
	switch {
	case err == nil:
		return versionOf(lease), true, nil
	case !apierrors.IsConflict(err) && !apierrors.IsAlreadyExists(err) && !c.isMissing(err):
		return "", false, c.explain(err)
	case c.sent.Load() > 1:
		return "", false, c.explain(fmt.Errorf("the request was repeated, and may conflict with its own first attempt: %w", err))
	}
	return "", false, nil
}

// isMissing reports whether err says that the object does not exist. The status 404 alone may be
// about the namespace, or come from a proxy.
func (c *call) isMissing(err error) bool {
	var status apierrors.APIStatus
	if !apierrors.IsNotFound(err) || apierrors.IsUnexpectedServerError(err) || !errors.As(err, &status) {
		return false
	}
	details := status.Status().Details
	return details != nil && details.Kind == c.resource && details.Name == c.name
}

// explain adds the call to err, and the likely cause.
func (c *call) explain(err error) error {
	var hint string
	switch {
	case apierrors.IsForbidden(err):
		hint = "; check that a RoleBinding gives the service account a Role with " + c.rights
	case apierrors.IsUnauthorized(err):
		hint = "; the API server rejects the token"
	case errors.Is(err, context.DeadlineExceeded) && c.answered.Load() > 0:
		hint = "; the API server is slow, or has asked to try again later (status 429 or 5xx)"
	case errors.Is(err, context.DeadlineExceeded) && c.sent.Load() == 0:
		hint = "; no request was sent: check that NetworkPolicies allow egress to the API server"
	}
	return fmt.Errorf("kubewitness: %s the %s %q: %w%s", c.verb, c.kind, c.name, err, hint)
}
