package kubewitness

import (
	"context"
	"errors"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/klog/v2"

	"github.com/godistlock/distlock/contrib/kubewitness/internal/kube"
)

// clientGo implements [kube.Leases] on top of client-go.
type clientGo struct{ leases typed.LeaseInterface }

func (c clientGo) Get(ctx context.Context, name string) (kube.Metadata, error) {
	return translate(c.leases.Get(quiet(ctx), name, metav1.GetOptions{}))
}

func (c clientGo) Create(ctx context.Context, meta kube.Metadata) (kube.Metadata, error) {
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: meta.Name, Labels: meta.Labels, Annotations: meta.Annotations}}
	return translate(c.leases.Create(quiet(ctx), lease, metav1.CreateOptions{FieldManager: kube.FieldManager}))
}

func (c clientGo) Patch(ctx context.Context, name string, patch []byte) (kube.Metadata, error) {
	return translate(c.leases.Patch(quiet(ctx), name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: kube.FieldManager}))
}

// quiet discards client-go's log and the server's warnings.
func quiet(ctx context.Context) context.Context { return klog.NewContext(ctx, klog.Logger{}) }

func translate(lease *coordinationv1.Lease, err error) (kube.Metadata, error) {
	if err != nil {
		return kube.Metadata{}, translateError(err)
	}
	return kube.Metadata{
		Name:            lease.Name,
		Namespace:       lease.Namespace,
		UID:             string(lease.UID),
		ResourceVersion: lease.ResourceVersion,
		Labels:          lease.Labels,
		Annotations:     lease.Annotations,
	}, nil
}

// translateError converts an API error to a kube.StatusError. It wraps err, so that the apierrors
// helpers still recognize it.
func translateError(err error) error {
	var refusal apierrors.APIStatus
	if !errors.As(err, &refusal) {
		return err
	}
	status := refusal.Status()
	translated := &kube.StatusError{Code: int(status.Code), Err: err}
	// If the response came from a proxy, client-go fills in the details from our own request, so they
	// prove nothing.
	if status.Details != nil && !apierrors.IsUnexpectedServerError(err) {
		translated.Resource, translated.Name = status.Details.Kind, status.Details.Name
	}
	return translated
}
