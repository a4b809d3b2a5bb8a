package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

const (
	recordKey = "distlock/record"
	// previousKey ensures that every swap modifies the Lease. The API server doesn't change the
	// resourceVersion for a no-op write.
	previousKey = "distlock/previous-version"
	// noBackupLabel, when set to "true", makes Velero exclude an object from its backups.
	noBackupLabel = "velero.io/exclude-from-backup"
)

// Leases is a client for the Leases in one namespace. It returns the server's error responses as a
// [*StatusError].
type Leases interface {
	// Get must not send a resourceVersion, so that the read isn't served from a stale cache.
	Get(ctx context.Context, name string) (Metadata, error)
	Create(ctx context.Context, lease Metadata) (Metadata, error)
	// Patch applies a JSON merge patch.
	Patch(ctx context.Context, name string, patch []byte) (Metadata, error)
}

// NewWitness returns a witness that stores its records in Kubernetes Leases.
func NewWitness(leases Leases) distlock.Witness { return witness{leases} }

type witness struct{ leases Leases }

func (w witness) Load(ctx context.Context, group string) ([]byte, string, error) {
	base.ReportRestriction(ctx) // the Role has resourceNames
	ctx, c := begin(ctx, "get", leaseOf(group))
	lease, err := w.leases.Get(ctx, c.name)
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
		return "", false, errors.New("kubewitness: the record must be valid UTF-8 to be stored in an annotation")
	}
	meta := Metadata{
		Annotations: map[string]string{recordKey: string(record)},
		Labels:      map[string]string{noBackupLabel: "true"}, // Leases from earlier releases lack it
	}
	if version == "" {
		ctx, c := begin(ctx, "create", leaseOf(group))
		meta.Name = c.name
		return c.outcome(w.leases.Create(ctx, meta))
	}
	uid, resourceVersion, _ := strings.Cut(version, "/")
	if uid == "" || resourceVersion == "" {
		return "", false, nil // no Lease has this version, and the patch would be unconditional
	}
	// We use a merge patch because an update would recreate a deleted Lease and drop labels that
	// others added. The resourceVersion in a patch still acts as a precondition.
	meta.UID = uid
	meta.ResourceVersion = resourceVersion
	meta.Annotations[previousKey] = resourceVersion
	patch, err := json.Marshal(leaseObject{meta})
	if err != nil {
		return "", false, fmt.Errorf("kubewitness: %w", err)
	}
	ctx, c := begin(ctx, "patch", leaseOf(group))
	return c.outcome(w.leases.Patch(ctx, c.name, patch))
}

// versionOf returns the witness version of a Lease. It includes the UID because resourceVersions
// start over when etcd is replaced.
func versionOf(lease Metadata) string {
	return lease.UID + "/" + lease.ResourceVersion
}
