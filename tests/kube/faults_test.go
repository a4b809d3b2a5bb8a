//go:build long && linux

package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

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
		s.signalAll(filepath.Join(p.cgroup(), container, "cgroup.procs"), signal)
	}
}

// The programs of a pod.
const (
	shopProgram    = "shop"
	sandboxProgram = "sleep"
)

// killProgram kills a program in those of pods in which it runs now.
func killProgram(program string, pods ...pod) { killProgramAfter(0, program, pods...) }

// killProgramAfter is killProgram with a delay. It spares the processes that start meanwhile, and
// reports whether it has killed any.
func killProgramAfter(delay time.Duration, program string, pods ...pod) (killed bool) {
	pids := findProgram(program, pods)
	time.Sleep(delay)
	for _, pid := range pids {
		if syscall.Kill(pid, syscall.SIGKILL) == nil { // it may have ended
			killed = true
		}
	}
	return killed
}

// findProgram does not use the status of the pods, which lags behind a restart. It ignores errors,
// because processes and cgroups come and go.
func findProgram(program string, pods []pod) (pids []int) {
	for _, p := range pods {
		files, _ := filepath.Glob(filepath.Join(p.cgroup(), "*", "cgroup.procs"))
		for _, file := range files {
			text, _ := os.ReadFile(file)
			for word := range strings.FieldsSeq(string(text)) {
				name, _ := os.ReadFile("/proc/" + word + "/comm")
				if pid, _ := strconv.Atoi(word); pid > 0 && string(name) == program+"\n" {
					pids = append(pids, pid)
				}
			}
		}
	}
	return pids
}

// withoutNode cuts a node's power, and boots it again after f.
func (s *shop) withoutNode(node string, f func()) {
	s.run("ip link delete "+node, "") // first, so that no peer sees its connections close
	s.signalAll(filepath.Join(*lab, node, "pid"), syscall.SIGKILL)
	defer s.boot(node)
	f()
}

// boot starts a node's machine, which ends with the lab.
func (s *shop) boot(node string) {
	log, err := os.OpenFile(filepath.Join(*lab, "logs", node+".log"), os.O_WRONLY|os.O_APPEND, 0)
	s.must(err)
	defer log.Close()
	machine := exec.Command("../lab/machine", strings.TrimPrefix(node, "node"))
	machine.Stdout = log
	machine.Stderr = log
	s.must(machine.Start())
}

// destroy kills pods at once and for good. Their successors have other addresses.
func (s *shop) destroy(pods ...pod) {
	s.t.Helper()
	s.signal(syscall.SIGSTOP, pods...) // so they do not handle SIGTERM
	for _, p := range pods {
		s.preventRestart(p)
		s.must(s.api.CoreV1().Pods(s.namespace).Delete(s.ctx, p.Name, *metav1.NewDeleteOptions(1)))
		s.signal(syscall.SIGKILL, p)
	}
}

// preventRestart lets no further process start in p. A kubelet may see the end of a container
// before the deletion of its pod, and a restart in place would prove the death of the old process.
func (s *shop) preventRestart(p pod) {
	s.t.Helper()
	s.must(os.WriteFile(filepath.Join(p.cgroup(), "pids.max"), []byte("0"), 0))
}

// cgroup returns the directory of p in the hierarchy that counts processes.
func (p pod) cgroup() string {
	return fmt.Sprintf("/sys/fs/cgroup/pids/%s/kubepods/burstable/pod%s", p.Spec.NodeName, p.UID)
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
