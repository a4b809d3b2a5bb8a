package kube

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// idFormat is the prefix of every process ID. Other releases parse these IDs, so any change in
// meaning needs a new prefix.
const idFormat = "pod"

// process is the decoded form of the ID that the platform assigns to a process.
//
// A container can restart many times within one pod, and the ID must distinguish those runs. We
// can't use the container ID or restart count from the pod's status, because the status lags and a
// new process may read its predecessor's values. Instead, the ID includes a start time. Runs of a
// container normally don't overlap, so a run that finished after that time is either the process's
// own or a later one. Either way, the process is dead.
//
// A kubelet bug can start a second run beside the first (kubernetes/kubernetes#139670), whose exit
// then makes a running process look terminated. The cluster only acts on that if the process is
// also unresponsive and the leader has missed two heartbeats; see distlock.Platform.
type process struct {
	// lease is the witness Lease's UID, which identifies the Kubernetes cluster and namespace. A copy
	// of the record lives in a Lease with a different UID, somewhere the running pods don't exist and
	// would wrongly appear to be gone.
	lease     string
	podName   string
	pod       string
	container string // "" if unknown
	began     int64  // Unix seconds on the node's clock, which also timestamps container exits
	nonce     string // distinguishes processes that start in the same second
}

func (p process) id() string {
	return fmt.Sprintf("%s/%s/%s/%s/%s/%d/%s", idFormat, p.lease, p.podName, p.pod, p.container, p.began, p.nonce)
}

func parseProcess(id string) (p process, ok bool) {
	parts := strings.Split(id, "/")
	if len(parts) != 7 || parts[0] != idFormat || slices.Contains(parts[1:4], "") {
		return process{}, false
	}
	began, err := strconv.ParseInt(parts[5], 10, 64)
	return process{
		lease:     parts[1],
		podName:   parts[2],
		pod:       parts[3],
		container: parts[4],
		began:     began,
		nonce:     parts[6],
	}, err == nil && began > 0
}

// hasTerminated reports whether p is dead, given the pod that currently has the name podName.
//
// Reporting a running process as terminated could let a takeover skip its wait while the old
// cluster is still granting locks. Kubernetes truncates timestamps to whole seconds, so an exit in
// the same second as began may be a predecessor's, and the comparison has to be strict. We also
// ignore the pod's conditions and deletionTimestamp, because controllers set them even when the
// node is merely unreachable.
func (p process) hasTerminated(pod *podObject) bool {
	return pod.UID != p.pod || pod.Status.isTerminal() || p.containerFinished(pod) > p.began
}

// isTerminal reports whether all of the pod's containers have terminated permanently. For an
// evicted pod the phase is often the only evidence, because the kubelet removes the containers
// along with their timestamps.
//
// Two Kubernetes components set these phases. The kubelet withholds them while a container may
// still be running (see its mergePodStatus). It can set one early for a pod that it rejects after a
// kubelet restart, but it kills that pod within seconds. The pod garbage collector sets Failed just
// before it force-deletes a pod, and we treat deletion as termination anyway.
func (s podStatus) isTerminal() bool { return s.Phase == "Failed" || s.Phase == "Succeeded" }

// containerFinished returns when the process's container last exited, in Unix seconds, or 0. If we
// don't know which container that is, it returns the earliest such time among all the candidates.
func (p process) containerFinished(pod *podObject) int64 {
	if p.container != "" {
		return lastFinish(pod.Status, p.container)
	}
	var times []int64
	for _, c := range pod.Spec.Containers {
		times = append(times, lastFinish(pod.Status, c.Name))
	}
	for _, c := range pod.Spec.EphemeralContainers {
		times = append(times, lastFinish(pod.Status, c.Name))
	}
	for _, c := range pod.Spec.InitContainers {
		if c.RestartPolicy != nil { // a sidecar; other init containers exit before the main ones start
			times = append(times, lastFinish(pod.Status, c.Name))
		}
	}
	if len(times) == 0 {
		return 0
	}
	return slices.Min(times)
}

// lastFinish returns when the named container last exited, in Unix seconds, or 0. It also returns 0
// if the kubelet merely lost track of the container, which it reports as terminated but without a
// timestamp.
func lastFinish(status podStatus, container string) (last int64) {
	for _, s := range slices.Concat(status.ContainerStatuses, status.InitContainerStatuses, status.EphemeralContainerStatuses) {
		for _, end := range []*termination{s.State.Terminated, s.LastState.Terminated} {
			if s.Name == container && end != nil {
				last = max(last, end.FinishedAt.Unix())
			}
		}
	}
	return last
}

// containerIn extracts a container's name from its /proc/self/mountinfo, or returns "". There is no
// API for a container to learn its own name, but the kubelet mounts the termination log from
// UID/containers/NAME/RANDOM. A sandbox such as gVisor may hide that path.
func containerIn(mounts, pod string) string {
	source := regexp.MustCompile(`(?m)^\S+ \S+ \S+ \S*/` + regexp.QuoteMeta(pod) + `/containers/([a-z0-9-]{1,63})/\w+ `)
	if found := source.FindAllStringSubmatch(mounts, 2); len(found) == 1 {
		return found[0][1]
	}
	return ""
}
