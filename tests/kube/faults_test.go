//go:build long && linux

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// This file has the faults that kubectl cannot cause. The test sees only the lab's processes and
// cgroups.

// signalAll sends a signal to the processes whose IDs a file has.
func (s *shop) signalAll(file string, signal syscall.Signal) {
	s.t.Helper()
	text, err := os.ReadFile(file)
	s.must(err)
	for word := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(word)
		s.must(err)
		s.must(syscall.Kill(pid, signal))
	}
}

// signal sends a signal to the containers of pods. After SIGKILL, they restart in place.
func (s *shop) signal(signal syscall.Signal, pods ...pod) {
	s.t.Helper()
	for _, p := range pods {
		container := filepath.Base(p.Status.ContainerStatuses[0].ContainerID)
		s.signalAll(fmt.Sprintf("/sys/fs/cgroup/pids/%s/kubepods/burstable/pod%s/%s/cgroup.procs", p.Spec.NodeName, p.UID, container), signal)
	}
}

// destroy kills pods at once and for good. Their successors have other addresses.
func (s *shop) destroy(pods ...pod) {
	s.t.Helper()
	s.signal(syscall.SIGSTOP, pods...) // so they neither handle SIGTERM nor restart
	for _, p := range pods {
		s.must(s.api.CoreV1().Pods(s.namespace).Delete(s.ctx, p.Name, *metav1.NewDeleteOptions(1)))
		s.signal(syscall.SIGKILL, p)
	}
}

// starveNodes lets the pods of each node share a percentage of one core, until the test ends.
func (s *shop) starveNodes(percent int) {
	for node := range strings.FieldsSeq(nodes) {
		quota := filepath.Join("/sys/fs/cgroup/cpu", node, "kubepods/cpu.cfs_quota_us") // of each 100 ms
		s.must(os.WriteFile(quota, []byte(strconv.Itoa(percent*1000)), 0))
		s.t.Cleanup(func() { s.must(os.WriteFile(quota, []byte("-1"), 0)) })
	}
}

// withoutAPIServer kills the API server, and starts it again after f.
func (s *shop) withoutAPIServer(f func()) {
	s.signalAll(filepath.Join(*lab, "apiserver.pid"), syscall.SIGKILL)
	defer s.run("lab/apiserver", "")
	f()
}
