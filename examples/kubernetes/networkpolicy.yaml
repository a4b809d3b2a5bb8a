# The secret already keeps unknown peers out. This policy also stops them from reaching the port and
# wasting CPU. It is silently ignored unless your network plugin enforces policies.
#
# Probes don't need a rule: traffic from the pod's own node is always allowed.
#
# Egress is unrestricted. If another policy limits it, allow DNS, all ports on the members, and the
# API server for the witness. "kubectl get endpointslice kubernetes -n default" shows its addresses
# and port. By default, Cilium's ipBlock rules don't match nodes, where the API server often runs,
# so allow it with "toEntities: [kube-apiserver]" in a CiliumNetworkPolicy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: shop
  policyTypes: [Ingress]
  ingress:
    # Members in this namespace can reach every port, because "distlock run" inside a shop pod
    # listens on an ephemeral one.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shop
        - podSelector: # client pods, as in job.yaml
            matchLabels:
              shop-locks: client
    - from: # Prometheus; adjust both labels
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: 8090
          protocol: TCP
    - ports: # the shop: open to all
        - port: 8080
          protocol: TCP
