# The manifest for kubewitness.InCluster, which users still run. It sets all that Configure would,
# and its Role cannot read pods. Do not update it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-witness
  labels:
    app.kubernetes.io/name: shop
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create] # resourceNames cannot restrict this request
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [shop] # DISTLOCK_GROUP
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-witness
  labels:
    app.kubernetes.io/name: shop
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-witness
subjects:
  - kind: ServiceAccount # of the same namespace
    name: shop
---
apiVersion: v1
kind: Service
metadata:
  name: shop-locks # only for peer discovery
  labels:
    app.kubernetes.io/name: shop
spec:
  clusterIP: None # headless: the name resolves to the addresses of all pods
  publishNotReadyAddresses: true # pods become ready only after they have found each other
  selector:
    app.kubernetes.io/name: shop
  ports:
    - name: locks
      port: 7950
      targetPort: locks
      protocol: TCP
      appProtocol: tcp # a mesh that carries the port must not look for HTTP in it
    - name: locks-udp
      port: 7950
      targetPort: locks-udp
      protocol: UDP
---
apiVersion: v1
kind: Service
metadata:
  name: shop # for customers: ready pods only
  labels:
    app.kubernetes.io/name: shop
spec:
  selector:
    app.kubernetes.io/name: shop
  ports:
    - name: http
      port: 80
      targetPort: http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
spec:
  maxUnavailable: 1 # drains evict one pod at a time; minAvailable would block the only replica
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
spec:
  replicas: 3 # for fewer, see README.md; remove the line if an autoscaler sets it
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
      annotations: # a mesh's proxy must not carry the locks, which have their own mutual TLS
        traffic.sidecar.istio.io/excludeInboundPorts: "7950,8090"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7950"
        config.linkerd.io/skip-inbound-ports: "7950,8090"
        config.linkerd.io/skip-outbound-ports: "7950"
    spec:
      serviceAccountName: shop
      automountServiceAccountToken: true
      enableServiceLinks: false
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
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: shop
          # docker build -t registry.example/shop:1 -f contrib/kubewitness/example/Dockerfile .
          image: registry.example/shop:1
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DISTLOCK_NAME # each pod is a new member with a new name
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: DISTLOCK_ZONE # Kubernetes 1.35 copies the node's label to the pod; else it is empty
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: DISTLOCK_GROUP # also the name of the Lease
              value: shop
            - name: DISTLOCK_BIND
              value: ":7950"
            - name: DISTLOCK_PEERS
              value: shop-locks.$(POD_NAMESPACE).svc:7950
            - name: DISTLOCK_WITNESS_TIMEOUT # the API server may be down for two minutes
              value: 3m
            - name: DISTLOCK_SECRET # README.md shows how to create the Secret
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: secret
            - name: SHOP_HTTP
              value: ":8080"
            - name: SHOP_ADMIN # for the probes and Prometheus; no Service exposes it
              value: ":8090"
            - name: SHOP_ADMIN_PASSWORD # without it, nobody can force a lock
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: admin-password
                  optional: true
          ports:
            - name: locks
              containerPort: 7950
              protocol: TCP
            - name: locks-udp
              containerPort: 7950
              protocol: UDP
            - name: http
              containerPort: 8080
            - name: status
              containerPort: 8090
          # A new pod waits here until it can take locks, so a pod that cannot join holds back a
          # rolling update. If the locks are down for all pods, it starts without them.
          startupProbe:
            httpGet:
              path: /startupz
              port: status
            periodSeconds: 1 # a pod joins within a second
            timeoutSeconds: 2
            failureThreshold: 86400 # a day, because a restart does not shorten the wait
          readinessProbe: # not /readyz: a lost majority must not empty the Service
            httpGet:
              path: /livez
              port: status
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          livenessProbe: # fails only on a permanent stop; a restart does not restore a quorum
            httpGet:
              path: /livez
              port: status
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            preStop: # lets load balancers drop the pod before SIGTERM
              sleep: # Kubernetes 1.30 or later; on older versions, exec a sleep binary
                seconds: 3 # with the 25 s of LeaveWhenDone, within the default grace period of 30 s
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              memory: 256Mi # no CPU limit: a throttled leader slows all grants
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
