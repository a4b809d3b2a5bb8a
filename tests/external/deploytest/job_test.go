package deploytest

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Only job.yaml has these texts.
var breakagesOfJob = []breakage{
	{"        shop-locks: client\n      annotations", "        shop-locks: guest\n      annotations", "keeps the Job"},
	{"        shop-locks: client\n      annotations", "        app.kubernetes.io/name: shop\n      annotations", "has the Job's pod"},
	{"[/distlock, run,", "[/bin/distlock, run,", "not in the image"},
	{"--port=7950", "--port=7951", "does not listen"},
	{`excludeInboundPorts: "7950"`, `excludeInboundPorts: ""`, "proxy"},
	{"DISTLOCK_GROUP\n              value: shop", "DISTLOCK_GROUP\n              value: stop", "another DISTLOCK_GROUP"},
	{"memory: 256Mi\n", "memory: 128Mi\n", "container migrate has GOMEMLIMIT"},
	{"key: secret\n          resources", "key: other\n          resources", "another DISTLOCK_SECRET"},
}

// job checks that "distlock run" in the Job reaches the cluster of the shops, and is no shop.
func (j *checker) job(img *image) {
	if j.client == nil || len(j.client.Spec.Template.Spec.Containers) != 1 {
		j.fault("want a Job with one container")
		return
	}
	pod := j.client.Spec.Template
	c := pod.Spec.Containers[0]
	if len(c.Command) == 0 || c.Image != j.container.Image || !slices.Contains(img.files, c.Command[0]) {
		j.fault("the Job's command %q is not in the image of the shops", c.Command)
	}
	if !slices.Contains(c.Command, fmt.Sprint("--port=", j.command.port("bind"))) {
		j.fault("the Job does not listen on the port that bypasses a mesh")
	}
	j.mesh(pod)
	j.goMemLimit(c)

	env, shops := j.environment(c), j.environment(j.container)
	for _, name := range []string{"DISTLOCK_GROUP", "DISTLOCK_PEERS", secretName} {
		if env[name] != shops[name] {
			j.fault("the Job has another %s than the shops", name)
		}
	}
	ports := j.memberPorts()
	if !slices.Equal(j.reached(caller{namespace, pod.Labels}, ports), ports) {
		j.fault("the NetworkPolicy keeps the Job from a port of the members")
	}
	for _, s := range j.services {
		if matches(&metav1.LabelSelector{MatchLabels: s.Spec.Selector}, pod.Labels) {
			j.fault("Service %s has the Job's pod", s.Name)
		}
	}
}
