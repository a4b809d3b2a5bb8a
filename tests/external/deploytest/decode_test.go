package deploytest

import (
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
)

// manifests are the objects of one file, or of several together.
type manifests struct {
	stateful *appsv1.StatefulSet
	deployed *appsv1.Deployment
	client   *batchv1.Job
	services []*corev1.Service
	budgets  []*policyv1.PodDisruptionBudget
	policies []*networkingv1.NetworkPolicy
	account  *corev1.ServiceAccount
	role     *rbacv1.Role
	binding  *rbacv1.RoleBinding
}

// decoder works like an API server with strict validation. It rejects unknown fields, duplicate
// fields and unknown kinds.
var decoder = func() runtime.Decoder {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{
		appsv1.AddToScheme, batchv1.AddToScheme, corev1.AddToScheme, networkingv1.AddToScheme, policyv1.AddToScheme, rbacv1.AddToScheme,
	} {
		utilruntime.Must(add(scheme))
	}
	return json.NewSerializerWithOptions(json.DefaultMetaFactory, scheme, scheme, json.SerializerOptions{Yaml: true, Strict: true})
}()

// decode decodes every document of text.
func decode(text string) (*manifests, error) {
	m := &manifests{}
	for i, document := range strings.Split(text, "\n---\n") {
		object, _, err := decoder.Decode([]byte(document), nil, nil)
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", i+1, err)
		}
		switch o := object.(type) {
		case *appsv1.StatefulSet:
			m.stateful = o
		case *appsv1.Deployment:
			m.addDeployment(o)
		case *batchv1.Job:
			m.client = o
		case *corev1.Service:
			m.services = append(m.services, o)
		case *policyv1.PodDisruptionBudget:
			m.budgets = append(m.budgets, o)
		case *networkingv1.NetworkPolicy:
			m.policies = append(m.policies, o)
		case *corev1.ServiceAccount:
			m.account = o
		case *rbacv1.Role:
			m.role = o
		case *rbacv1.RoleBinding:
			m.binding = o
		default:
			return nil, fmt.Errorf("document %d is a %T, which the checker does not support", i+1, o)
		}
	}
	return m, nil
}

// addDeployment takes a second Deployment as a patch, with the fields of hardening.patch.yaml.
func (m *manifests) addDeployment(d *appsv1.Deployment) {
	if m.deployed == nil {
		m.deployed = d
		return
	}
	pod, patch := &m.deployed.Spec.Template, d.Spec.Template
	pod.Annotations = patch.Annotations
	pod.Spec.TopologySpreadConstraints = patch.Spec.TopologySpreadConstraints
	pod.Spec.Containers[0].Env = append(pod.Spec.Containers[0].Env, patch.Spec.Containers[0].Env...)
}

// workload holds the fields that a StatefulSet and a Deployment have in common.
type workload struct {
	replicas int
	selector *metav1.LabelSelector
	template corev1.PodTemplateSpec
	claims   []corev1.PersistentVolumeClaim
}

func (m *manifests) workload() (w workload, faults []string) {
	switch {
	case m.stateful != nil && m.deployed == nil:
		s := m.stateful.Spec
		w = workload{selector: s.Selector, template: s.Template, claims: s.VolumeClaimTemplates, replicas: replicas(s.Replicas)}
		if s.PodManagementPolicy != appsv1.ParallelPodManagement {
			faults = append(faults, "the pods start one after the other's readiness, and the first waits for the others")
		}
		if s.UpdateStrategy != (appsv1.StatefulSetUpdateStrategy{}) || s.MinReadySeconds != 0 {
			faults = append(faults, "the update is not the default one")
		}
	case m.deployed != nil && m.stateful == nil:
		d := m.deployed.Spec
		w = workload{selector: d.Selector, template: d.Template, replicas: replicas(d.Replicas)}
		if d.Strategy != (appsv1.DeploymentStrategy{}) || d.MinReadySeconds != 0 {
			faults = append(faults, "the update is not the default one")
		}
	default:
		faults = append(faults, "want either a StatefulSet or a Deployment")
	}
	return w, faults
}

func replicas(n *int32) int {
	if n == nil {
		return 1
	}
	return int(*n)
}
