//go:build long && linux

package kube

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/godistlock/distlock/tests/kube/history"
)

// These scenarios check what examples/kubernetes/README.md and docs/upgrading.md tell an operator.

// expectedWarnings have their cause in the lab.
var expectedWarnings = []string{
	"share a machine", // the nodes have one kernel
}

func TestSetupRunsAsShipped(t *testing.T) {
	s := install(t, 3)
	s.awaitPlatformIDs()
	p := s.pods()[0]
	for path, want := range map[string]string{
		"/metrics": fmt.Sprintf(`distlock_witness_timeout_seconds{group="shop",member=%q}`, p.Name+locksPort),
		"/jobs":    "mailer",
		"/keys":    `"can_force":true`,
	} {
		s.await(patience, func() error {
			if text, err := p.page(path); !strings.Contains(text, want) {
				return fmt.Errorf("%s does not say %s: %s %v", path, want, text, err)
			}
			return nil
		})
	}
	s.kubectl("exec " + p.Name + " -- /distlock top anna:" + adminPassword + "@127.0.0.1:8090/")
	s.kubectl("exec " + p.Name + " -- /distlock run migration -- /distlock version")
	s.apply(s.manifest("job.yaml"))
	s.kubectl("wait job/shop-migrate --for=condition=Complete --timeout=" + patience.String())
	s.sell(s.pods()...)
	s.apply(s.manifest("budget.yaml"))
	s.kubectl("patch deployment shop --patch-file " + examples + "hardening.patch.yaml")
	s.sell(s.settle()...)

	for _, line := range append(s.logs.containing(" WARN "), s.logs.containing(" ERROR ")...) {
		if !slices.ContainsFunc(expectedWarnings, func(text string) bool { return strings.Contains(line, text) }) {
			t.Errorf("got log line %q, want only expected warnings", line)
		}
	}
}

// awaitPlatformIDs waits until the record names the pod and the container of each voter.
func (s *shop) awaitPlatformIDs() {
	s.t.Helper()
	s.await(patience, func() error {
		text := s.recordText()
		for _, p := range s.awaitVoters() {
			if id := fmt.Sprintf("/%s/%s/shop/", p.Name, p.UID); !strings.Contains(text, id) {
				return fmt.Errorf("no %s in the record %s", id, text)
			}
		}
		return nil
	})
}

func TestAddingThePlatform(t *testing.T) {
	s := installWithoutPlatform(t)
	before := s.record()
	s.awaitTimeout(witnessTimeout, patience)
	s.await(patience, func() error {
		if len(s.logs.containing("get on pods")) == 0 {
			return errors.New("the log does not name the missing right")
		}
		return nil
	})
	s.kubectl("label pods -l app.kubernetes.io/name=shop shop-locks=member") // as locks.yaml demands
	f := s.measure(func() { s.update() })
	f.wantNo(history.Lost, history.Failed)
	f.wantEvery(anElection, history.Granted)
	s.wantRecord(before)
	s.awaitPlatformIDs()
}

// The Role names the Lease, so it does not cover another group.
func TestPodNamesTheMissingRole(t *testing.T) {
	s := newShop(t)
	s.deploy(1, withVariable("DISTLOCK_GROUP", "other"))
	s.await(patience, func() error {
		text, err := s.awaitPods(1)[0].page("/readyz")
		if err == nil {
			t.Fatal("the pod can take locks without its Lease")
		}
		if !strings.Contains(text, "is forbidden") || !strings.Contains(text, "RoleBinding") {
			return err
		}
		if len(s.logs.containing("RoleBinding")) == 0 {
			return errors.New("the log does not name the cause")
		}
		return nil
	})
}

// withoutWitness runs examples/http, which finds the others only through the headless Service.
func withoutWitness(c *corev1.Container) {
	c.Image = "registry.example/shop-on-disk:1"
	c.Args = []string{"-bind=:7950", "-http=:8080", "-status=:8090"}
}

func TestAddingTheWitness(t *testing.T) {
	s := newShop(t)
	s.deploy(3, withoutWitness)
	s.sell(s.settle()...)
	s.update()
	before := s.record()

	t.Log("the next rollout keeps the record")
	s.update()
	s.wantRecord(before)
	s.wantTakeovers(0)
	s.wantNoLostSession()
}

// update replaces three pods. The first new one that is ready must be in the old ones' cluster.
func (s *shop) update(changes ...change) {
	old := s.pods()
	namesOldPod := func(text string) bool {
		return slices.ContainsFunc(old, func(p pod) bool { return strings.Contains(text, p.Name) })
	}
	s.deploy(3, changes...)
	s.await(patience, func() error {
		for _, p := range s.pods() {
			if namesOldPod(p.Name) || !p.isReady() {
				continue
			}
			if status, err := p.status(); !namesOldPod(fmt.Sprint(status.Members)) {
				s.t.Fatalf("%v is not in the cluster of the old pods: %+v %v", p, status, err)
			}
			return nil
		}
		return errors.New("no new pod is ready")
	})
	s.sell(s.settle()...)
}

// wantNoLostSession is for examples/http, which does not run the workload.
func (s *shop) wantNoLostSession() {
	s.t.Helper()
	for _, line := range s.logs.containing("session lost") {
		s.t.Errorf("got log line %q, want no lost sessions", line)
	}
}

// volume is a directory on the disk of one node. Its arguments are the namespace and the node.
const volume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]s}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  local: {path: /var/lib/%[1]s}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[2]s]}]
`

// The update of the StatefulSet does not wait for a pod that is down. Leave keeps the cluster
// granting all the same.
func TestStatefulSetUpdatesWhileAVoterIsDown(t *testing.T) {
	s := newShop(t)
	for node := range strings.FieldsSeq(nodes) {
		s.must(os.Mkdir(filepath.Join(*lab, node, "lib", s.namespace), 0o755))
		s.apply(fmt.Sprintf(volume, s.namespace, node))
	}
	s.apply(s.manifest("statefulset.yaml"))
	s.kubectl("wait statefulset/shop --for=jsonpath={.status.availableReplicas}=3 --timeout=" + patience.String())
	s.awaitVoters()
	pods := s.pods()
	s.sell(pods...)

	s.kubectl("cordon " + nodes) // so that no pod returns
	uncordon := sync.OnceFunc(func() { s.kubectl("uncordon " + nodes) })
	defer uncordon()
	s.destroy(pods[0])
	s.kubectl("wait statefulset/shop --for=jsonpath={.status.readyReplicas}=2 --timeout=" + patience.String())
	s.kubectl("rollout restart statefulset/shop")
	s.await(patience, func() error {
		if slices.ContainsFunc(s.pods(), func(p pod) bool { return p.UID == pods[2].UID }) {
			return errors.New("the update waits for the pod that is down; correct README.md")
		}
		return nil
	})
	s.sell(pods[1])

	uncordon()
	s.kubectl("rollout status statefulset/shop --timeout=" + patience.String())
	s.sell(s.pods()...)
	s.wantNoLostSession()
}
