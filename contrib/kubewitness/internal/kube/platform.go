package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
)

// errNoPod is the API server's own answer that a pod does not exist.
var errNoPod = errors.New("the pod does not exist")

// zoneLabel is the label that Kubernetes copies from the Node when it schedules a pod. That is the
// feature PodTopologyLabelsAdmission, which is on by default from 1.35.
const zoneLabel = "topology.kubernetes.io/zone"

// platform is a [distlock.Platform] that reads Pod objects. Only its zone changes.
type platform struct {
	client client
	group  string
	self   process      // without the Lease, which may not exist yet
	zone   atomic.Value // the string that Self has found
}

func newPlatform(a Account, group string) *platform {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, the container is unknown
	return &platform{client: client{a}, group: group, self: process{
		podName:   a.claims.Pod.Name,
		pod:       a.claims.Pod.UID,
		container: containerIn(string(mounts), a.claims.Pod.UID),
		began:     time.Now().Unix(),
		nonce:     rand.Text(),
	}}
}

// Self first reads this process's own pod. Otherwise a pod that this API server does not show would
// get an ID, and would seem to have ended.
func (p *platform) Self(ctx context.Context) (id, machine string, err error) {
	self := p.self
	if self.podName == "" || self.pod == "" {
		return "", "", errors.New("kubewitness: the token is not bound to a pod; use automountServiceAccountToken instead of a token from a Secret")
	}
	pod, err := p.readPod(ctx, self.podName)
	switch {
	case err != nil:
		return "", "", err
	case pod.UID != self.pod:
		return "", "", fmt.Errorf("kubewitness: Pod %q has UID %s, but the token is bound to %s", self.podName, pod.UID, self.pod)
	case pod.Status.isTerminal():
		return "", "", fmt.Errorf("kubewitness: Pod %q is in phase %s even though this process is running", self.podName, pod.Status.Phase)
	case pod.Spec.NodeName == "":
		return "", "", fmt.Errorf("kubewitness: the Pod %q has no node", self.podName)
	}
	if self.lease, err = p.readLeaseUID(ctx); err != nil {
		return "", "", err
	}
	// This process runs, so an end that the status already shows is that of a predecessor. It can
	// look later than began if the node's clock was set back.
	self.began = max(self.began, self.containerFinished(pod))
	p.zone.Store(pod.Labels[zoneLabel])
	return self.id(), pod.Spec.NodeName, nil
}

// Zone returns the zone of the pod that Self has read, or "".
func (p *platform) Zone() string {
	zone, _ := p.zone.Load().(string)
	return zone
}

func (p *platform) Gone(ctx context.Context, id string) (bool, error) {
	other, ok := parseProcess(id)
	if !ok {
		return false, nil // the ID is from another kind of Platform
	}
	switch pod, err := p.readPod(ctx, other.podName); {
	case errors.Is(err, errNoPod):
	case err != nil, !other.hasEnded(pod):
		return false, err
	}
	// The Lease comes last, because a whole fleet may be asking about a pod that has not ended.
	lease, err := p.readLeaseUID(ctx)
	return err == nil && lease == other.lease, err
}

func (p *platform) readLeaseUID(ctx context.Context) (string, error) {
	ctx, c := begin(ctx, "get", leaseOf(p.group))
	lease, err := p.client.Get(ctx, c.name)
	switch {
	case c.isMissing(err):
		return "", fmt.Errorf("%w; set Group before Configure, or clear Config.Platform if the witness is not this Lease", c.explain(err))
	case err != nil:
		return "", c.explain(err)
	}
	return lease.UID, nil
}

func (p *platform) readPod(ctx context.Context, name string) (*podObject, error) {
	ctx, c := begin(ctx, "get", object{kind: "Pod", resource: "pods", name: name, rights: "get on pods"})
	pod, err := p.client.getPod(ctx, name)
	switch {
	case c.isMissing(err):
		return nil, c.explain(errNoPod)
	case err != nil:
		return nil, c.explain(err)
	case pod.Name != name || pod.UID == "":
		return nil, c.explain(errors.New("the response is not the requested Pod"))
	}
	return pod, nil
}
