package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/godistlock/distlock"
)

const (
	recordKey = "distlock/record"
	// previousKey makes each swap a change. The API server keeps the resourceVersion after a write
	// that changes nothing.
	previousKey = "distlock/previous-version"
	// noBackupLabel with the value "true" makes Velero leave an object out of its backups.
	noBackupLabel = "velero.io/exclude-from-backup"
)

// Leases is a client for the Leases of one namespace. It returns a refusal of the server as a
// [*StatusError].
type Leases interface {
	// Get sends no resourceVersion, so that no outdated cache answers.
	Get(ctx context.Context, name string) (Metadata, error)
	Create(ctx context.Context, lease Metadata) (Metadata, error)
	// Patch applies a JSON merge patch.
	Patch(ctx context.Context, name string, patch []byte) (Metadata, error)
}

// NewWitness returns a witness that keeps its records in leases.
func NewWitness(leases Leases) distlock.Witness { return witness{leases} }

type witness struct{ leases Leases }

func (w witness) Load(ctx context.Context, group string) ([]byte, string, error) {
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
		Labels:      map[string]string{noBackupLabel: "true"}, // a Lease of an earlier release lacks it
	}
	if version == "" {
		ctx, c := begin(ctx, "create", leaseOf(group))
		meta.Name = c.name
		return c.outcome(w.leases.Create(ctx, meta))
	}
	uid, resourceVersion, _ := strings.Cut(version, "/")
	if uid == "" || resourceVersion == "" {
		return "", false, nil // no Lease has this version, and the patch would have no condition
	}
	// An update would create a Lease that was deleted, and would drop the labels of others. A merge
	// patch does neither, and its resourceVersion is a condition too.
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

// versionOf includes the UID, because resourceVersions start again with a new etcd.
func versionOf(lease Metadata) string {
	return lease.UID + "/" + lease.ResourceVersion
}
