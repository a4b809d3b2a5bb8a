package deploytest

import (
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// This file checks who reaches the shops: through the NetworkPolicy, and past the proxy of a mesh.

var breakagesOfNetwork = []breakage{
	{"policyTypes: [Ingress]", "policyTypes: [Egress]", "NetworkPolicy"},
	{"policyTypes: [Ingress]", "policyTypes: [Ingress, Egress]", "API server"},
	{
		"        - podSelector:\n            matchLabels:\n              app.kubernetes.io/name: shop",
		"        - podSelector: {}", "lets an unrelated pod reach",
	},
	{"    - from:\n        - podSelector:", "    - from:\n        - namespaceSelector: {}\n          podSelector:", "a shop of another namespace"},
	{"    - from:\n", "    - from:\n        - ipBlock: {cidr: 10.0.0.0/8}\n", "lets an unrelated pod reach"},
	{"    - from:\n", "    - ports: [{port: 7950}]\n      from:\n", "lets a shop reach"},
	{"    - from:\n", "    - ports: [{port: 7950}, {port: 7950, protocol: UDP}]\n      from:\n", "lets a shop reach"},
	{"kubernetes.io/metadata.name: monitoring", "name: monitoring", "lets Prometheus reach"},
	{"monitoring\n          podSelector:", "monitoring\n        - podSelector:", "a neighbor of Prometheus"},
	{"        - port: 8090\n", "        - port: 8091\n", "lets Prometheus reach"},
	{"        - port: 8090\n", "        - port: 7000\n          endPort: 8090\n", "lets Prometheus reach"},
	{"        - port: 8080\n", "        - port: 7950\n", "lets an unrelated pod reach"},
	{"        - port: 8080\n", "        - port: 8080\n        - port: 8090\n", "lets an unrelated pod reach"},
	{`excludeInboundPorts: "7950,8090"`, `excludeInboundPorts: "7950"`, "proxy"},
	{`excludeOutboundPorts: "7950"`, `excludeOutboundPorts: "7951"`, "proxy"},
	{`skip-inbound-ports: "7950,8090"`, `skip-inbound-ports: "7950,8080,8090"`, "proxy"},
	{"skip-outbound-ports", "skip-outgoing-ports", "proxy"},
}

// caller is a pod that sends packets to a shop.
type caller struct {
	namespace string
	labels    labels.Set
}

type port struct {
	number   int
	protocol corev1.Protocol
}

// memberPorts returns the ports that a member must reach. They include a free port, as that of
// "distlock run".
func (j *checker) memberPorts() []port {
	const free = 50000
	locks := j.command.port("bind")
	return []port{{locks, corev1.ProtocolTCP}, {locks, corev1.ProtocolUDP}, {free, corev1.ProtocolTCP}, {free, corev1.ProtocolUDP}}
}

// policy checks which ports of a shop each kind of pod reaches. The probes need no rule, because a
// node can always reach its pods.
func (j *checker) policy() {
	if len(j.policies) != 1 || !slices.Equal(j.policies[0].Spec.PolicyTypes, []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}) {
		j.fault("want exactly one NetworkPolicy, which leaves egress to the API server open")
		return
	}
	shop, status := port{j.command.port("http"), corev1.ProtocolTCP}, port{j.command.port("status"), corev1.ProtocolTCP}
	all := append(j.memberPorts(), shop, status)
	prometheus := labels.Set{"app.kubernetes.io/name": "prometheus"}
	for _, c := range []struct {
		who  string
		from caller
		want []port
	}{
		{"a shop", caller{namespace, j.template.Labels}, all},
		{"Prometheus", caller{"monitoring", prometheus}, []port{shop, status}},
		{"an unrelated pod", caller{namespace, nil}, []port{shop}},
		{"a shop of another namespace", caller{"elsewhere", j.template.Labels}, []port{shop}},
		{"a neighbor of Prometheus", caller{"monitoring", nil}, []port{shop}},
		{"a Prometheus of another namespace", caller{"elsewhere", prometheus}, []port{shop}},
	} {
		if got := j.reached(c.from, all); !slices.Equal(got, c.want) {
			j.fault("the NetworkPolicy lets %s reach %v; want %v", c.who, got, c.want)
		}
	}
}

// reached returns those of ports that the policies open for a caller.
func (j *checker) reached(from caller, ports []port) (open []port) {
	var rules []networkingv1.NetworkPolicyIngressRule
	for _, policy := range j.policies {
		rules = append(rules, policy.Spec.Ingress...)
	}
	for _, to := range ports {
		admits := func(rule networkingv1.NetworkPolicyIngressRule) bool {
			hasCaller := len(rule.From) == 0 || slices.ContainsFunc(rule.From, from.isIn)
			hasPort := len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, to.isIn)
			return hasCaller && hasPort
		}
		if slices.ContainsFunc(rules, admits) {
			open = append(open, to)
		}
	}
	return open
}

func (c caller) isIn(peer networkingv1.NetworkPolicyPeer) bool {
	if peer.IPBlock != nil {
		return true // the addresses of pods are not known
	}
	inNamespace := c.namespace == namespace
	if peer.NamespaceSelector != nil {
		inNamespace = matches(peer.NamespaceSelector, labels.Set{corev1.LabelMetadataName: c.namespace})
	}
	return inNamespace && (peer.PodSelector == nil || matches(peer.PodSelector, c.labels))
}

func (p port) isIn(r networkingv1.NetworkPolicyPort) bool {
	protocol, first, last := corev1.ProtocolTCP, 0, 65535
	if r.Protocol != nil {
		protocol = *r.Protocol
	}
	if r.Port != nil {
		first, last = r.Port.IntValue(), r.Port.IntValue()
	}
	if r.EndPort != nil {
		last = int(*r.EndPort)
	}
	return p.protocol == protocol && first <= p.number && p.number <= last
}

func matches(selector *metav1.LabelSelector, set labels.Set) bool {
	s, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && s.Matches(set)
}

// mesh checks that the locks bypass the proxies of Istio and Linkerd in both directions, and that
// no other port does, except incoming calls of alsoInbound.
func (j *checker) mesh(pod corev1.PodTemplateSpec, alsoInbound ...int) {
	outbound := strconv.Itoa(j.command.port("bind"))
	ports := []string{outbound}
	for _, p := range alsoInbound {
		ports = append(ports, strconv.Itoa(p))
	}
	inbound := strings.Join(ports, ",")
	for annotation, want := range map[string]string{
		"traffic.sidecar.istio.io/excludeInboundPorts": inbound, "traffic.sidecar.istio.io/excludeOutboundPorts": outbound,
		"config.linkerd.io/skip-inbound-ports": inbound, "config.linkerd.io/skip-outbound-ports": outbound,
	} {
		if got := pod.Annotations[annotation]; got != want {
			j.fault("%s lets %q bypass the proxy; want %q", annotation, got, want)
		}
	}
}
