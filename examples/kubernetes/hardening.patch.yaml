# Optional settings for service meshes, nodes and zones. Copy the parts that you need into your
# Deployment, or run: kubectl patch deployment shop --patch-file hardening.patch.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  template:
    metadata:
      annotations: # lock traffic has its own mTLS and must bypass the mesh proxy
        traffic.sidecar.istio.io/excludeInboundPorts: "7950,8090"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7950"
        config.linkerd.io/skip-inbound-ports: "7950,8090"
        config.linkerd.io/skip-outbound-ports: "7950"
    spec:
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: shop
          matchLabelKeys: [pod-template-hash] # spread each revision separately
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: shop
          matchLabelKeys: [pod-template-hash] # as above
      containers:
        - name: shop
          env:
            - name: DISTLOCK_ZONE # copied from the node since Kubernetes 1.35; otherwise empty
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
