package kube

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// idFormat begins each ID. Other releases read the IDs, so another meaning needs another prefix.
const idFormat = "pod"

// process is the content of a platform's ID.
//
// A container runs many times in one pod, and the ID must tell these runs apart. The container ID
// and the restart count in the pod's status cannot, because the status lags: a new process may read
// those of its predecessor. So the ID has a time. The runs of a container never overlap, so a run
// that has finished after that time was the process's own, or a later one.
type process struct {
	// lease stands for the Kubernetes cluster and the namespace. A copy of the record lies in a Lease
	// with another UID, in a place where the running pods do not exist.
	lease     string
	podName   string
	pod       string
	container string // "" if unknown
	began     int64  // Unix seconds on the node's clock, which also dates the container's end
	nonce     string // for processes that begin in the same second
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

// hasEnded judges by the pod that now has the name podName. Kubernetes cuts its times to whole
// seconds, so an end in the second of began may be that of a predecessor.
//
// The pod's conditions and deletionTimestamp prove nothing, because controllers also set them for a
// node that is only unreachable.
func (p process) hasEnded(pod *podObject) bool {
	return pod.UID != p.pod || pod.Status.isTerminal() || p.containerFinished(pod) > p.began
}

// isTerminal reports whether all containers have ended for good. An evicted pod often shows that
// only by its phase, because the kubelet removes its containers together with their times.
//
// Two parts of Kubernetes write these phases. The kubelet holds them back while a container may run
// (mergePodStatus). It can be early for a pod that it rejects after its own restart, but it kills
// that pod within seconds. The pod garbage collector writes Failed just before a forced deletion,
// which counts as an end anyway.
func (s podStatus) isTerminal() bool { return s.Phase == "Failed" || s.Phase == "Succeeded" }

// containerFinished returns when the process's container last finished, in Unix seconds, or 0. If
// the container is unknown, it returns the earliest of these times among all that it could be.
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
		if c.RestartPolicy != nil { // a sidecar; other init containers end before the main ones start
			times = append(times, lastFinish(pod.Status, c.Name))
		}
	}
	if len(times) == 0 {
		return 0
	}
	return slices.Min(times)
}

// lastFinish returns 0 for a container that the kubelet has merely lost sight of. The kubelet calls
// such a container terminated, but gives it no time.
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

// containerIn finds a container's name in its /proc/self/mountinfo, or returns "". No API tells a
// container its name, but the kubelet mounts the termination log from UID/containers/NAME/RANDOM.
// A sandbox such as gVisor may hide that path.
func containerIn(mounts, pod string) string {
	source := regexp.MustCompile(`(?m)^\S+ \S+ \S+ \S*/` + regexp.QuoteMeta(pod) + `/containers/([a-z0-9-]{1,63})/\w+ `)
	if found := source.FindAllStringSubmatch(mounts, 2); len(found) == 1 {
		return found[0][1]
	}
	return ""
}
