//go:build long && linux

package kube

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/godistlock/distlock/tests/kube/plan"
)

// change makes a Deployment's container differ from the shipped one.
type change func(*corev1.Container)

// withVariable sets a variable, or removes it if value is "".
func withVariable(name, value string) change {
	return func(c *corev1.Container) {
		c.Env = slices.DeleteFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == name })
		if value != "" {
			c.Env = append(c.Env, corev1.EnvVar{Name: name, Value: value})
		}
	}
}

func withWorkload(options plan.Options) change {
	text, _ := json.Marshal(options)
	return withVariable(plan.Variable, string(text))
}

// withoutHooks makes the container of somebody who has not read the manual. It is ready as soon as
// it runs, and gets SIGTERM as soon as it is deleted.
func withoutHooks(c *corev1.Container) {
	c.StartupProbe = nil
	c.ReadinessProbe = nil
	c.LivenessProbe = nil
	c.Lifecycle = nil
}

// install returns a shop whose pods all work.
func install(t *testing.T, replicas int32, changes ...change) *shop {
	t.Helper()
	s := newShop(t)
	s.deploy(replicas, changes...)
	s.settle()
	s.awaitWork(patience)
	s.awaitVoters()
	return s
}

// installWithoutPlatform is install for three pods that have an explicit WitnessTimeout, and may
// not read pods.
func installWithoutPlatform(t *testing.T) *shop {
	t.Helper()
	s := newShop(t)
	text, err := os.ReadFile("testdata/without-platform.yaml")
	s.must(err)
	s.apply(string(text))
	s.settle()
	s.awaitWork(patience)
	s.awaitVoters()
	return s
}

// installOnAllNodes is install with the Peers of Configure and a voter on each node. The leader
// then chooses the long WitnessTimeout, so no recovery is fast only because the timeout is short.
func installOnAllNodes(t *testing.T, replicas int32) *shop {
	t.Helper()
	s := install(t, replicas, withVariable("DISTLOCK_PEERS", ""))
	for node := range strings.FieldsSeq(nodes) {
		if len(byNode(s.pods())[node]) == 0 { // the scheduler only prefers to spread pods
			s.kubectl("cordon -l kubernetes.io/hostname!=" + node)
			s.kubectl("delete pod " + fullestNode(s.pods())[0].Name)
			s.settle()
			s.kubectl("uncordon " + nodes)
		}
	}
	s.awaitTimeout(witnessTimeout, patience)
	s.awaitWork(patience)
	return s
}

// fullestNode returns the pods of the node that has the most.
func fullestNode(pods []pod) (most []pod) {
	for _, there := range byNode(pods) {
		if len(there) > len(most) {
			most = there
		}
	}
	return most
}

// deploy applies locks.yaml and deployment.yaml.
func (s *shop) deploy(replicas int32, changes ...change) {
	s.apply(s.manifest("locks.yaml"))
	const separator = "\n---\n"
	documents := strings.Split(s.manifest("deployment.yaml"), separator)
	at := slices.IndexFunc(documents, func(text string) bool { return strings.Contains(text, "\nkind: Deployment\n") })
	var d appsv1.Deployment
	s.must(yaml.UnmarshalStrict([]byte(documents[at]), &d))
	d.Spec.Replicas = &replicas
	for _, change := range changes {
		change(&d.Spec.Template.Spec.Containers[0])
	}
	changed, err := yaml.Marshal(d)
	s.must(err)
	documents[at] = string(changed)
	s.apply(strings.Join(documents, separator))
}

func (s *shop) scale(replicas int) {
	s.kubectl(fmt.Sprint("scale deployment/shop --replicas=", replicas))
}

// awaitRollout waits as "kubectl rollout status" does, and returns the number of replicas. Old pods
// may still be stopping.
func (s *shop) awaitRollout() int {
	s.t.Helper()
	var want int32
	s.await(2*patience, func() error {
		d, err := s.api.AppsV1().Deployments(s.namespace).Get(s.ctx, "shop", metav1.GetOptions{})
		s.must(err)
		want = *d.Spec.Replicas
		counts := [...]int32{d.Status.Replicas, d.Status.UpdatedReplicas, d.Status.AvailableReplicas}
		if d.Status.ObservedGeneration < d.Generation || counts != [...]int32{want, want, want} {
			return fmt.Errorf("the Deployment has the status %+v", d.Status)
		}
		return nil
	})
	return int(want)
}

// settle waits until the Deployment has exactly the pods that it wants, and returns them.
func (s *shop) settle() []pod {
	s.t.Helper()
	return s.awaitPods(s.awaitRollout())
}

// rollOut replaces all pods, and returns the time that Kubernetes has needed.
func (s *shop) rollOut() time.Duration {
	s.t.Helper()
	s.kubectl("rollout restart deployment/shop")
	began := time.Now()
	s.awaitRollout()
	return time.Since(began)
}

// record is a part of what the witness stores.
type record struct {
	Cluster   string
	Takeovers int
}

// recordText returns the whole record, or "" without a Lease.
func (s *shop) recordText() string {
	lease, err := s.api.CoordinationV1().Leases(s.namespace).Get(s.ctx, "shop", metav1.GetOptions{})
	if err != nil {
		return ""
	}
	return lease.Annotations["distlock/record"]
}

// record waits until the Lease names a cluster.
func (s *shop) record() (r record) {
	s.t.Helper()
	s.await(patience, func() error {
		if text := s.recordText(); json.Unmarshal([]byte(text), &r) != nil || r.Cluster == "" {
			return fmt.Errorf("the record is %q", text)
		}
		return nil
	})
	return r
}

// awaitTimeout waits until the record has a WitnessTimeout.
func (s *shop) awaitTimeout(want, limit time.Duration) {
	s.t.Helper()
	s.await(limit, func() error {
		var r struct{ WitnessTimeout metav1.Duration }
		if text := s.recordText(); json.Unmarshal([]byte(text), &r) != nil || r.WitnessTimeout.Duration != want {
			return fmt.Errorf("want the timeout %v in the record %s", want, text)
		}
		return nil
	})
}

// wantRecord checks that the cluster is still the same.
func (s *shop) wantRecord(want record) {
	s.t.Helper()
	if got := s.record(); got != want {
		s.t.Errorf("the record %+v has become %+v", want, got)
	}
}

func (s *shop) wantTakeovers(want int) {
	s.t.Helper()
	if r := s.record(); r.Takeovers != want {
		s.t.Errorf("the record is %+v; want %d takeovers", r, want)
	}
}
