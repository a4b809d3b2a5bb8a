//go:build long && linux

package kube

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/godistlock/distlock/tests/kube/plan"
)

var lab = flag.String("lab", "", "the directory of the cluster in which this program runs; the script run sets it")

const (
	patience = 2 * time.Minute // for events whose time no scenario measures
	poll     = 200 * time.Millisecond
	nodes    = "node1 node2 node3"
	examples = "../../examples/kubernetes/"
)

// shop is a namespace for the manifests of examples/kubernetes, as its operator sees it. Scenarios
// run one at a time, because they measure times, and some disturb the whole cluster.
type shop struct {
	t         *testing.T
	ctx       context.Context // unlike that of t, it lasts through the cleanup
	api       *kubernetes.Clientset
	namespace string
	logs      *logs
	fence     uint64 // of the last order
}

// newShop makes a namespace without pods. At the end of the test, it checks that no key has had two
// holders, and that the fences have risen.
func newShop(t *testing.T) *shop {
	if *lab == "" {
		t.Skip("the scenarios need the cluster of tests/kube/run")
	}
	s := &shop{t: t, ctx: context.Background()}
	s.namespace = strings.ToLower(strings.TrimPrefix(t.Name(), "Test") + "-" + rand.Text()[:4])
	cfg, err := clientcmd.BuildConfigFromFlags("", filepath.Join(*lab, "kubeconfig"))
	s.must(err)
	cfg.QPS = -1 // no limit
	cfg.Timeout = patience
	s.api = kubernetes.NewForConfigOrDie(cfg)

	s.kubectl("create namespace " + s.namespace)
	s.kubectl("create secret generic shop-locks --from-literal=admin-password=" + adminPassword +
		" --from-literal=secret=" + rand.Text() + rand.Text())
	s.kubectl("create role client-go --verb=get,update --resource=leases --resource-name=" + plan.Lease)
	s.kubectl("create rolebinding client-go --role=client-go --serviceaccount=" + s.namespace + ":shop")
	s.apply(s.manifest("networkpolicy.yaml"))
	s.logs = followLogs(t, s.namespace)
	t.Cleanup(s.close)
	return s
}

func (s *shop) close() {
	if err := s.logs.history().CheckHolders(); err != nil {
		s.t.Error(err)
	}
	state := s.kubectl("get pods,events -o wide") + s.kubectl("get leases -o yaml")
	s.must(os.WriteFile(filepath.Join(s.logs.dir, "state.txt"), []byte(state), 0o644))
	s.kubectl("delete deployments,replicasets,statefulsets,jobs --all --wait=false")
	s.must(s.api.CoreV1().Pods(s.namespace).DeleteCollection(s.ctx, *metav1.NewDeleteOptions(1), metav1.ListOptions{}))
	s.awaitPods(0)
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// await calls try until it succeeds.
func (s *shop) await(limit time.Duration, try func() error) {
	s.t.Helper()
	end := time.Now().Add(limit)
	for err := try(); err != nil; err = try() {
		if time.Now().After(end) {
			s.t.Fatalf("after %v: %v", limit, err)
		}
		time.Sleep(poll)
	}
}

// kubectl runs a command in the shop's namespace, and returns its output.
func (s *shop) kubectl(words string) string {
	s.t.Helper()
	return s.run("kubectl -n "+s.namespace+" "+words, "")
}

func (s *shop) apply(manifest string) {
	s.t.Helper()
	s.run("kubectl -n "+s.namespace+" apply -f -", manifest)
}

func (s *shop) run(command, input string) string {
	s.t.Helper()
	words := strings.Fields(command)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stdin = strings.NewReader(input)
	output, err := cmd.CombinedOutput()
	if err != nil {
		s.must(fmt.Errorf("%s: %w: %s", command, err, output))
	}
	return string(output)
}

// manifest returns a file of examples/kubernetes.
func (s *shop) manifest(name string) string {
	text, err := os.ReadFile(examples + name)
	s.must(err)
	return string(text)
}
