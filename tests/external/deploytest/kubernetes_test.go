package deploytest

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	namespace = "somewhere"

	defaultGrace = corev1.DefaultTerminationGracePeriodSeconds * time.Second
	// exitTime is the time for the signal and the exit. LeaveWhenDone itself keeps its timeout.
	exitTime = 2 * time.Second
)

func TestKubernetes(t *testing.T) {
	for _, c := range []struct {
		files      []string
		dockerfile string
		breakages  []breakage
	}{
		{
			[]string{"statefulset.yaml", "networkpolicy.yaml"}, plainDockerfile,
			slices.Concat(breakagesOfBoth, breakagesOfNetwork, breakagesOfStatefulSet),
		},
		{
			[]string{"deployment.yaml", "locks.yaml", "hardening.patch.yaml", "budget.yaml", "networkpolicy.yaml", "job.yaml"}, witnessDockerfile,
			slices.Concat(breakagesOfBoth, breakagesOfNetwork, breakagesOfDeployment, breakagesOfJob),
		},
	} {
		t.Run(c.files[0], func(t *testing.T) {
			img := theImage(t, c.dockerfile)
			check := func(text string) []string {
				m, err := decode(text)
				if err != nil {
					return []string{err.Error()}
				}
				return m.check(img)
			}
			var texts []string
			for _, file := range c.files {
				texts = append(texts, read(t, "examples/kubernetes/"+file))
			}
			text := strings.Join(texts, "\n---\n")
			if !strings.Contains(text, " -f "+c.dockerfile+" .") {
				t.Errorf("the image is not that of %s", c.dockerfile)
			}
			for _, fault := range check(text) {
				t.Error(fault)
			}
			requireDetected(t, text, c.breakages, check)
		})
	}
}

var breakagesOfBoth = []breakage{
	{"kind: PodDisruptionBudget", "kind: PodDisruption", "no kind"},
	{"    app.kubernetes.io/name: shop\n  ports:\n", "    app.kubernetes.io/name: shops\n  ports:\n", "does not select"},
	{"      targetPort: http", "      targetPort: 8081", "no container port"},
	{"      targetPort: http", "      targetPort: status", "leads to -status"},
	{"      targetPort: http", "      targetPort: 8090", "leads to -status"},
	{"maxUnavailable: 1 #", "maxUnavailable: 2 #", "budget"},
	{
		"  selector:\n    matchLabels:\n      app.kubernetes.io/name: shop\n  template",
		"  selector:\n    matchLabels:\n      app: shop\n  template", "does not select",
	},
	{
		"    metadata:\n      labels:\n        app.kubernetes.io/name: shop",
		"    metadata:\n      labels:\n        app.kubernetes.io/name: stop", "does not select",
	},
	{"      enableServiceLinks:", "      terminationGracePeriodSeconds: 45\n      enableServiceLinks:", "default grace period"},
	{"  replicas: 3", "  minReadySeconds: 5\n  replicas: 3", "not the default"},
	{"periodSeconds: 1 #", "periodSeconds: 2 #", "delays"},
	{"seconds: 3", "seconds: 5", "killed"},
	{"              sleep: #", "              exec: #", `unknown field`},
	{"seconds: 3", "seconds: 0", "preStop"},
	{"name: DISTLOCK_SECRET #", "name: DISTLOCK_SECRETS #", "DISTLOCK_SECRET"},
	{"          livenessProbe:", "          livenessprobe:", "unknown field"},
	{
		"path: /livez\n              port: status\n            periodSeconds: 10",
		"path: /readyz\n              port: status\n            periodSeconds: 10", "liveness",
	},
	{"failureThreshold: 86400", "failureThreshold: 30", "startup"},
	{"path: /livez", "path: /readyz", "readiness"},
	{"path: /startupz", "path: /livez", "startup"},
	{"path: /livez\n              port: status", "path: /livez\n              port: http", "readiness"},
	{"              memory: 256Mi #", "              cpu: 100m\n              memory: 256Mi #", "CPU"},
	{"value: 230MiB", "value: 231MiB", "GOMEMLIMIT"},
	{"value: 230MiB", "value: 230Mi", "GOMEMLIMIT"},
	{"name: GOMEMLIMIT", "name: POD_MEMORY", "GOMEMLIMIT"},
	{"memory: 256Mi #", "memory: 512Mi #", "GOMEMLIMIT"},
	{"memory: 64Mi", "memory: 64 Mi", "quantities"},
	{"readOnlyRootFilesystem: true", "readOnlyRootFilesystem: false", "file system"},
	{"runAsUser: 65532", "runAsUser: 1000", "user"},
	{"runAsNonRoot: true", "runAsNonRoot: false", "user"},
	{"drop: [ALL]", "drop: [NET_RAW]", "capabilities"},
	{"        - topologyKey: kubernetes.io/hostname", "        - topologyKey: kubernetes.io/host", "spread"},
	{
		"  podSelector:\n    matchLabels:\n      app.kubernetes.io/name: shop",
		"  podSelector:\n    matchLabels:\n      app.kubernetes.io/name: stop", "does not select",
	},
	{"clusterIP: None", "clusterIp: None", `unknown field "spec.clusterIp"`},
	{"clusterIP: None", "clusterIP: None\n  clusterIP: None", "already set"},
	{"  clusterIP: None", "  type: ClusterIP", "not headless"},
	{"  publishNotReadyAddresses: true", "  publishNotReadyAddresses: false", "before they are ready"},
}

var breakagesOfStatefulSet = []breakage{
	{"                secretKeyRef:\n                  name: shop-locks\n                  key: secret", "                configMapKeyRef:\n                  name: shop-locks\n                  key: secret", "DISTLOCK_SECRET"},
	{"containerPort: 7950\n              protocol: UDP", "containerPort: 7950\n              protocol: SCTP", "no container port"},
	{"              path: /startupz", "              path: /readyz", "startup"},
	{"              path: /startupz\n              port: status", "              path: /startupz\n              port: web", "startup"},
	{"              path: /startupz\n              port: status", "              path: /startupz\n              port: http", "startup"},
	{"      targetPort: locks\n", "      targetPort: lock\n", "no container port"},
	{"      targetPort: locks-udp\n      protocol: UDP", "      targetPort: locks-udp", "no container port"},
	{"      port: 7950\n      targetPort: locks\n", "      port: 7951\n      targetPort: locks\n", "not 7950"},
	{"local.:7950", "local.", "port of -bind"},
	{"svc.cluster.local.:7950", "svc:7950", "search domain"},
	{"svc.cluster.local.:7950", "svc.cluster.local:7950", "search domain"},
	{"shop-locks.$(POD_NAMESPACE)", "shop.$(POD_NAMESPACE)", "not headless"},
	{"shop-locks.$(POD_NAMESPACE)", "shop-locks.$(NAMESPACE)", "not set"},
	{"shop-locks.$(POD_NAMESPACE)", "shop-lock.$(POD_NAMESPACE)", "no Service"},
	{"fieldPath: metadata.namespace", "fieldPath: metadata.name", "no Service"},
	{"-grace=10s", "-grace=20s", "killed"},
	{"-bind=:7950", "-bind=127.0.0.1:7950", "every address"},
	{"-bind=:7950", "-bind=:7951", "no container port"},
	{"-http=:8080", "-http=:8081", "no container port"},
	{"-status=:8090", "-status=:8091", "readiness"},
	{"-status=:8090", "-status=127.0.0.1:8090", "probes do not reach"},
	{"fieldPath: metadata.name\n", "fieldPath: metadata.names\n", "not set"},
	{"-name=$(POD_NAME)", "-name=shop", "all have the name"},
	{"-zone=$(POD_ZONE)", "-zone=$(POD_NAME)", "zone"},
	{"topology.kubernetes.io/zone']", "topology.kubernetes.io/zones']", "not set"},
	{"-expect=3", "-expect=1", "two clusters"},
	{"  replicas: 3", "  replicas: 2", "or none"},
	{"            - -expect=3 #", "            - -insecure\n            - -expect=3 #", "-insecure"},
	{"-join=12h", "-join=10", "does not know"},
	{"-join=12h", "-join=30s", "may never meet"},
	{"-join=12h", "-join=25h", "startup"},
	{"-expect=3", "-expect=2", "two clusters"},
	{"serviceName: shop-locks", "serviceName: shop", "serviceName"},
	{"podManagementPolicy: Parallel", "podManagementPolicy: OrderedReady", "one after the other"},
	{"  replicas: 3", "  updateStrategy: {type: OnDelete}\n  replicas: 3", "not the default"},
	{"            - name: data\n              mountPath", "            - name: date\n              mountPath", "no volume"},
	{"mountPath: /data", "mountPath: /date", "not below"},
	{"-data=/data/locks", "-data=/data", "not below"},
	{"            - -data=/data/locks", "            # ", "not below"},
	{"fsGroup: 65532", "fsGroup: 0", "fsGroup"},
	{"accessModes: [ReadWriteOnce]", "accessModes: [ReadWriteMany]", "one pod's"},
}

var breakagesOfDeployment = []breakage{
	{"  replicas: 3", "  strategy: {rollingUpdate: {maxSurge: 1}}\n  replicas: 3", "not the default"},
	{"env: # locks\n", "env:\n            - {name: DISTLOCK_WITNESS_TIMEOUT, value: 3m}\n", "leader cannot choose"},
	{"shop-locks: member #", "shop-locks: guest #", "does not select"},
	{"name: DISTLOCK_GROUP", "name: DISTLOCK_GRUOP", "does not read"},
	{"secretKeyRef: {", "configMapKeyRef: {", "DISTLOCK_SECRET"},
	{"port: 8090}", "port: 8080}", "startup"},
	{"name: shop-locks #", "name: shop-peers #", "no Service"},
	{"value: shop-locks:7950", "value: shop:7950", "not the default of Configure"},
	{"targetPort: 7950", "targetPort: 7951", "no container port"},
	{"resources: [pods]", "resources: [pods, nodes]", "Role"},
	{"          env:\n", "          env:\n            - {name: DISTLOCK_DATA_DIR, value: /data/locks}\n", "no volume"},
	{"          env:\n", "          env:\n            - {name: DISTLOCK_EXPECT, value: '3'}\n", "any number of replicas"},
	{"env: # locks\n", "args: [-grace=20s]\n          env:\n", "unexpected argument"},
	{`value: ":8080"`, `value: ":8081"`, "no container port"},
	{`value: ":8090"`, `value: ":8091"`, "readiness"},
	{`value: ":8090"`, `value: "127.0.0.1:8090"`, "probes do not reach"},
	{"topology.kubernetes.io/zone']", "topology.kubernetes.io/zones']", "zone"},
	{"value: shop #", "value: stop #", "Role"},
	{"verbs: [get, patch]", "verbs: [get, patch, delete]", "Role"},
	{"verbs: [create]", "verbs: [get]", "Role"},
	{"kind: Role\n  name: shop-witness", "kind: Role\n  name: shop", "RoleBinding"},
	{"serviceAccountName: shop", "serviceAccountName: default", "RoleBinding"},
	{"enableServiceLinks: false", "automountServiceAccountToken: false", "token"},
}

// check returns the faults of m for pods that run img.
func (m *manifests) check(img *image) []string {
	w, faults := m.workload()
	if len(w.template.Spec.Containers) != 1 {
		return append(faults, "want exactly one container in the pod")
	}
	j := &checker{manifests: m, workload: w, pod: w.template.Spec, container: w.template.Spec.Containers[0], faults: faults}
	j.command = j.settings(img)
	if m.deployed != nil {
		j.configure()
	}
	j.faults = append(j.faults, j.command.check()...)
	j.secret()
	j.names()
	if m.deployed != nil {
		j.witness()
		j.job(img)
	} else {
		j.faults = append(j.faults, j.command.checkPeers(w.replicas)...)
	}
	j.locksService()
	j.containerPorts()
	j.servicePorts()
	j.budget()
	j.policy()
	j.mesh(j.template, j.command.port("status"))
	j.probes()
	j.times()
	j.volumes()
	j.security(img)
	j.goMemLimit(j.container)
	j.spread()
	return j.faults
}

type checker struct {
	*manifests
	workload
	pod       corev1.PodSpec
	container corev1.Container
	command   command
	faults    []string
}

func (j *checker) fault(format string, args ...any) {
	j.faults = append(j.faults, fmt.Sprintf(format, args...))
}

// flagOf has the flag that means the same as a variable, or a name in that style if there is no
// such flag. So the same checks serve a manifest with flags, and one with variables.
var flagOf = map[string]string{
	"DISTLOCK_NAME": "name", "DISTLOCK_ZONE": "zone", "DISTLOCK_GROUP": "group", "DISTLOCK_BIND": "bind",
	"DISTLOCK_PEERS": "peers", "DISTLOCK_EXPECT": "expect", "DISTLOCK_DATA_DIR": "data",
	"DISTLOCK_WITNESS_TIMEOUT": "witness-timeout", secretName: "secret",
	"SHOP_HTTP": "http", "SHOP_ADMIN": "status", "SHOP_ADMIN_PASSWORD": "password", "SHOP_METRICS_PASSWORD": "metrics-password",
}

// settings returns what the shop's flags and variables say. A flag overrides its variable.
func (j *checker) settings(img *image) command {
	env := j.environment(j.container)
	var args []string
	for _, arg := range j.container.Args {
		args = append(args, j.expand(arg, env))
	}
	flags, faults := img.parse(args)
	j.faults = append(j.faults, faults...)
	c := command{"grace": img.grace}
	for name, value := range env {
		if flag, known := flagOf[name]; known {
			c[flag] = value
		} else if !strings.HasPrefix(name, "POD_") && name != "GOMEMLIMIT" {
			j.fault("the program does not read %s", name)
		}
	}
	maps.Copy(c, flags)
	return c
}

// configure adds the settings that the Deployment leaves to incluster.Configure and the library.
func (j *checker) configure() {
	service := j.command["group"] + "-locks"
	if j.command["peers"] != service+":7950" {
		j.fault("DISTLOCK_PEERS=%s is not the default of Configure", j.command["peers"])
	}
	j.command["peers"] = service + "." + namespace + ".svc:7950"
	j.command["bind"] = cmp.Or(j.command["bind"], ":7950")
	j.command["name"] = cmp.Or(j.command["name"], "a-pod:7950")
	// A port works without a declaration, unless a Service uses its name.
	j.container.Ports = append(j.container.Ports,
		corev1.ContainerPort{Name: "undeclared", ContainerPort: 7950},
		corev1.ContainerPort{Name: "undeclared", ContainerPort: 7950, Protocol: corev1.ProtocolUDP})
}

// environment returns the variables of a container. As in the kubelet, a value may use the
// variables before it.
func (j *checker) environment(c corev1.Container) map[string]string {
	fields := map[string]string{
		"metadata.name": "a-pod", "metadata.namespace": namespace,
		"metadata.labels['" + corev1.LabelTopologyZone + "']": "a-zone",
	}
	env := map[string]string{}
	for _, e := range c.Env {
		switch from := e.ValueFrom; {
		case from == nil:
			env[e.Name] = j.expand(e.Value, env)
		case from.SecretKeyRef != nil:
			env[e.Name] = from.SecretKeyRef.Name + "/" + from.SecretKeyRef.Key
		case from.FieldRef != nil && fields[from.FieldRef.FieldPath] != "":
			env[e.Name] = fields[from.FieldRef.FieldPath]
		}
	}
	return env
}

func (j *checker) expand(text string, env map[string]string) string {
	for name, value := range env {
		text = strings.ReplaceAll(text, "$("+name+")", value)
	}
	if strings.Contains(text, "$(") {
		j.fault("%s: a variable is not set", text)
	}
	return text
}

// secret checks that the shops get their secret from a Secret.
func (j *checker) secret() {
	if !slices.ContainsFunc(j.container.Env, func(e corev1.EnvVar) bool {
		return e.Name == secretName && e.ValueFrom != nil && e.ValueFrom.SecretKeyRef != nil
	}) {
		j.fault("no %s from a Secret: the cluster admits any peer, or does not start", secretName)
	}
}

func (j *checker) names() {
	if !strings.Contains(j.command["name"], "a-pod") {
		j.fault("all have the name %q", j.command["name"])
	}
	if j.command["zone"] != "a-zone" {
		j.fault("-zone=%s is not the pod's zone", j.command["zone"])
	}
	j.selects("the workload", j.selector)
	for _, s := range j.services {
		j.selects("Service "+s.Name, &metav1.LabelSelector{MatchLabels: s.Spec.Selector})
	}
	for _, b := range j.budgets {
		j.selects("PodDisruptionBudget "+b.Name, b.Spec.Selector)
	}
	for _, p := range j.policies {
		j.selects("NetworkPolicy "+p.Name, &p.Spec.PodSelector)
	}
}

func (j *checker) selects(owner string, selector *metav1.LabelSelector) {
	if !j.isPods(selector) {
		j.fault("%s does not select the pods", owner)
	}
}

// isPods reports whether selector matches these pods and is not empty.
func (j *checker) isPods(selector *metav1.LabelSelector) bool {
	s, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && !s.Empty() && s.Matches(labels.Set(j.template.Labels))
}

// locksService checks that -peers names a headless Service that also resolves to unready pods.
func (j *checker) locksService() {
	if len(j.services) != 2 {
		j.fault("%d Services; want one for the locks and one for the customers", len(j.services))
	}
	host, port, _ := strings.Cut(j.command["peers"], ":")
	if port != strconv.Itoa(j.command.port("bind")) {
		j.fault("-peers=%s is not on the port of -bind=%s", j.command["peers"], j.command["bind"])
	}
	if j.deployed == nil && !strings.HasSuffix(host, ".") {
		j.fault("-peers=%s depends on a search domain, which is unsafe without a witness", j.command["peers"])
	}
	name, in, _ := strings.Cut(strings.TrimSuffix(host, ".cluster.local."), ".")
	at := slices.IndexFunc(j.services, func(s *corev1.Service) bool { return s.Name == name })
	if at < 0 || in != namespace+".svc" {
		j.fault("-peers=%s: no Service of this namespace has that name", j.command["peers"])
		return
	}
	s := j.services[at]
	if s.Spec.ClusterIP != corev1.ClusterIPNone {
		j.fault("Service %s is not headless: its name does not resolve to the pods", name)
	}
	if !s.Spec.PublishNotReadyAddresses {
		j.fault("Service %s has no pods before they are ready, but pods become ready only after they find each other", name)
	}
	for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
		if !slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool {
			return int(p.Port) == j.command.port("bind") && protocolOf(p.Protocol) == protocol
		}) {
			j.fault("a port of Service %s for %s is not %d", name, protocol, j.command.port("bind"))
		}
	}
	if j.stateful != nil && j.stateful.Spec.ServiceName != name {
		j.fault("serviceName is %s and the peers are at %s", j.stateful.Spec.ServiceName, name)
	}
}

// witness checks that the pods may use their Lease and no other, and that nothing depends on the
// number of pods. The tests of contrib/kubewitness run this manifest against an API server.
func (j *checker) witness() {
	if j.command["expect"] != "" {
		j.fault("Expect is set: the witness does not need it, and works with any number of replicas")
	}
	if j.command["witness-timeout"] != "" {
		j.fault("WitnessTimeout is set, so the leader cannot choose it")
	}
	if j.account == nil || j.role == nil || j.binding == nil {
		j.fault("want a ServiceAccount, a Role and a RoleBinding")
		return
	}
	groups, leases := []string{"coordination.k8s.io"}, []string{"leases"}
	var pages []string
	for i := range 24 {
		pages = append(pages, fmt.Sprint(j.command["group"], ".locks-", i+1))
	}
	for i := range 8 { // for jobs
		pages = append(pages, fmt.Sprint(j.command["group"], ".locks-", 2001+i))
	}
	if !reflect.DeepEqual(j.role.Rules, []rbacv1.PolicyRule{
		{APIGroups: groups, Resources: leases, Verbs: []string{"create"}},
		{APIGroups: groups, Resources: leases, Verbs: []string{"get", "patch"}, ResourceNames: []string{j.command["group"]}},
		{APIGroups: groups, Resources: leases, Verbs: []string{"get", "patch"}, ResourceNames: pages},
		{APIGroups: []string{""}, Resources: []string{"pods"}, Verbs: []string{"get"}},
	}) {
		j.fault("the Role does not allow exactly the calls for -group=%s", j.command["group"])
	}
	if j.binding.RoleRef.Kind != "Role" || j.binding.RoleRef.Name != j.role.Name || j.pod.ServiceAccountName != j.account.Name ||
		!slices.Equal(j.binding.Subjects, []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Name: j.account.Name}}) {
		j.fault("the RoleBinding does not give the Role to the pods")
	}
	if mount := j.pod.AutomountServiceAccountToken; mount != nil && !*mount {
		j.fault("the pods may have no token")
	}
}

func (j *checker) containerPorts() {
	for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
		if !j.listens(intstr.FromInt32(int32(j.command.port("bind"))), protocol) {
			j.fault("-bind=%s: no container port for %s", j.command["bind"], protocol)
		}
	}
	if !j.listens(intstr.FromInt32(int32(j.command.port("http"))), corev1.ProtocolTCP) {
		j.fault("-http=%s: no container port", j.command["http"])
	}
}

// listens reports whether the container has the port, given by name or number.
func (j *checker) listens(port intstr.IntOrString, protocol corev1.Protocol) bool {
	return slices.ContainsFunc(j.container.Ports, func(p corev1.ContainerPort) bool {
		same := p.Name == port.StrVal
		if port.Type == intstr.Int {
			same = p.ContainerPort == port.IntVal
		}
		return same && protocolOf(p.Protocol) == protocol
	})
}

func protocolOf(p corev1.Protocol) corev1.Protocol {
	if p == "" {
		return corev1.ProtocolTCP
	}
	return p
}

func (j *checker) servicePorts() {
	for _, s := range j.services {
		for _, p := range s.Spec.Ports {
			if !j.listens(p.TargetPort, protocolOf(p.Protocol)) {
				j.fault("Service %s, port %s: no container port %s for %s", s.Name, p.Name, p.TargetPort.String(), protocolOf(p.Protocol))
			}
			if j.number(p.TargetPort) == j.command.port("status") {
				j.fault("Service %s leads to -status=%s, which lists the members", s.Name, j.command["status"])
			}
		}
	}
}

func (j *checker) budget() {
	if len(j.budgets) != 1 || j.budgets[0].Spec.MaxUnavailable == nil || j.budgets[0].Spec.MaxUnavailable.IntValue() != 1 {
		j.fault("no budget of one pod")
	}
}

func (j *checker) probes() {
	if !strings.HasPrefix(j.command["status"], ":") {
		j.fault("-status=%s is not every address of the container: the probes do not reach it", j.command["status"])
	}
	for _, p := range []struct {
		what, path string
		probe      *corev1.Probe
	}{
		{"startup", "/startupz", j.container.StartupProbe},
		{"readiness", "/livez", j.container.ReadinessProbe}, // it must not depend on the cluster
		{"liveness", "/livez", j.container.LivenessProbe},
	} {
		if p.probe == nil || p.probe.HTTPGet == nil || p.probe.HTTPGet.Path != p.path || !j.listens(p.probe.HTTPGet.Port, corev1.ProtocolTCP) ||
			j.number(p.probe.HTTPGet.Port) != j.command.port("status") {
			j.fault("the %s probe does not get %s from -status=%s", p.what, p.path, j.command["status"])
		}
	}
}

// number returns the number of a container port that may be given by its name.
func (j *checker) number(port intstr.IntOrString) int {
	for _, p := range j.container.Ports {
		if p.Name == port.StrVal {
			port = intstr.FromInt32(p.ContainerPort)
		}
	}
	return port.IntValue()
}

func (j *checker) times() {
	if j.pod.TerminationGracePeriodSeconds != nil {
		j.fault("the pod does not have the default grace period")
	}
	var sleep time.Duration
	if l := j.container.Lifecycle; l != nil && l.PreStop != nil && l.PreStop.Sleep != nil {
		sleep = time.Duration(l.PreStop.Sleep.Seconds) * time.Second
	}
	if sleep == 0 {
		j.fault("preStop does not sleep: customers are still sent here after SIGTERM")
	}
	if least := sleep + j.command.stopping() + exitTime; defaultGrace < least {
		j.fault("the pod is killed after %s; stopping takes up to %s", defaultGrace, least)
	}
	if p := j.container.StartupProbe; p != nil {
		if p.PeriodSeconds != 1 || p.InitialDelaySeconds != 0 {
			j.fault("the startup probe delays each pod of an update by more than a second")
		}
		timeout := time.Duration(max(p.PeriodSeconds, 1)) * time.Duration(p.FailureThreshold) * time.Second
		// A restart begins the wait for a takeover again, and may cost a majority.
		if needed := max(j.command.seconds("join"), time.Hour); timeout < needed+margin {
			j.fault("the startup probe waits for %s; want more than %s", timeout, needed)
		}
	}
}

func (j *checker) volumes() {
	var volumes []string
	for _, c := range j.claims {
		volumes = append(volumes, c.Name)
		if !slices.Equal(c.Spec.AccessModes, []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}) {
			j.fault("volume %s is not one pod's", c.Name)
		}
	}
	for _, v := range j.pod.Volumes {
		volumes = append(volumes, v.Name)
	}
	data := j.command["data"]
	kept := false
	for _, m := range j.container.VolumeMounts {
		if !slices.Contains(volumes, m.Name) {
			j.fault("%s: no volume is called %s", m.MountPath, m.Name)
		}
		kept = kept || below(data, m.MountPath)
	}
	switch {
	case len(volumes) == 0 && data != "":
		j.fault("-data=%s, and no volume", data)
	case len(volumes) > 0 && !kept:
		j.fault("-data=%s is not below a volume", data)
	case j.stateful != nil && len(volumes) == 0:
		j.fault("a StatefulSet with no volume")
	}
}

func (j *checker) security(img *image) {
	p, c := j.pod.SecurityContext, j.container.SecurityContext
	if p == nil || c == nil || p.RunAsUser == nil || p.RunAsGroup == nil || p.RunAsNonRoot == nil {
		j.fault("no user, or no security context")
		return
	}
	if !*p.RunAsNonRoot || fmt.Sprintf("%d:%d", *p.RunAsUser, *p.RunAsGroup) != img.user {
		j.fault("the user is not the image's, %s", img.user)
	}
	if len(j.claims) > 0 && (p.FSGroup == nil || *p.FSGroup != *p.RunAsGroup) {
		j.fault("the volume is not the user's: fsGroup")
	}
	if c.ReadOnlyRootFilesystem == nil || !*c.ReadOnlyRootFilesystem {
		j.fault("the root file system can be written")
	}
	if c.AllowPrivilegeEscalation == nil || *c.AllowPrivilegeEscalation || c.Capabilities == nil ||
		!slices.Equal(c.Capabilities.Drop, []corev1.Capability{"ALL"}) {
		j.fault("it keeps capabilities")
	}
	if _, limited := j.container.Resources.Limits[corev1.ResourceCPU]; limited {
		j.fault("a limit of CPU throttles the leader")
	}
	if j.container.Resources.Limits.Memory().IsZero() || j.container.Resources.Requests.Cpu().IsZero() {
		j.fault("no limit of memory, or no request for CPU")
	}
}

// goMemLimit checks that Go's garbage collector knows the memory limit of a container. With a
// higher GOMEMLIMIT the library would force collections, and a lower one would waste memory.
func (j *checker) goMemLimit(c corev1.Container) {
	want := fmt.Sprint(c.Resources.Limits.Memory().Value()*9/10>>20, "MiB")
	if got := j.environment(c)["GOMEMLIMIT"]; got != want {
		j.fault("container %s has GOMEMLIMIT=%s; want %s, which is 90%% of its memory limit", c.Name, got, want)
	}
}

func (j *checker) spread() {
	for _, key := range []string{corev1.LabelHostname, corev1.LabelTopologyZone} {
		if !slices.ContainsFunc(j.pod.TopologySpreadConstraints, func(c corev1.TopologySpreadConstraint) bool {
			return c.TopologyKey == key && j.isPods(c.LabelSelector) && c.WhenUnsatisfiable == corev1.ScheduleAnyway
		}) {
			j.fault("the pods are not spread over %s", key)
		}
	}
}
