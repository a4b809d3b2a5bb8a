# The secret already rejects unknown peers. This policy also keeps them from reaching the port and
# using up processor time. It needs a network plugin that enforces policies; otherwise it is
# silently ignored.
#
# The status port 8090 has no rule, so no other pod can reach it. Probes come from the pod's own
# node, which is always allowed.
#
# Egress stays open. If another policy restricts it, allow port 7950 (TCP and UDP) to the shops, and
# the API server for the witness: "kubectl get endpointslice kubernetes -n default" shows its
# addresses and port.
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
    - from: # the locks: shops of this namespace only
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shop
      ports:
        - port: 7950
          protocol: TCP
        - port: 7950
          protocol: UDP
    - ports: # the shop: open to all
        - port: 8080
          protocol: TCP
