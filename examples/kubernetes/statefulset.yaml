# Three shops with on-disk locks. Use deployment.yaml unless locks must survive losing every pod.
# README.md explains the unusual settings. Create the Secret first.
#
# These shops have no witness, which is unsafe with network policies on k3s and k0s. See
# "Other combinations" in docs/deploying.md.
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
      appProtocol: tcp # stops a mesh from sniffing this port for HTTP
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
  maxUnavailable: 1 # node drains also evict one pod at a time
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
spec:
  replicas: 3
  serviceName: shop-locks
  # The first pod can't become ready until it finds the others. Rollouts replace one pod at a time,
  # but don't wait for pods that were already down; see README.md.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
      annotations: # lock traffic has its own mTLS and must bypass the mesh proxy
        traffic.sidecar.istio.io/excludeInboundPorts: "7950,8090"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7950"
        config.linkerd.io/skip-inbound-ports: "7950,8090"
        config.linkerd.io/skip-outbound-ports: "7950"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: shop
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: shop
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # gives this user access to the volume
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: shop
          # docker build -t registry.example/shop-on-disk:1 -f examples/http/Dockerfile .
          image: registry.example/shop-on-disk:1
          args:
            - -name=$(POD_NAME) # stable across rescheduling
            - -zone=$(POD_ZONE)
            - -bind=:7950
            # Replace cluster.local if your cluster has another domain.
            - -peers=shop-locks.$(POD_NAMESPACE).svc.cluster.local.:7950
            - -expect=3 # the default
            - -data=/data/locks
            # The shop exits if it hasn't joined by then. Keep this long: a process in restart
            # backoff can neither serve requests nor find the other pods when they start.
            - -join=12h
            - -http=:8080
            - -status=:8090 # for the probes and Prometheus; no Service exposes it
            - -grace=10s # leaving takes up to 15 s more
          env:
            - name: DISTLOCK_SECRET # docs/kubernetes.md shows how to create the Secret
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: secret
            - name: SHOP_ADMIN_PASSWORD # required for the dashboard
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: admin-password
                  optional: true
            - name: SHOP_METRICS_PASSWORD # required for Prometheus; opens only /metrics
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: metrics-password
                  optional: true
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_ZONE # copied from the node since Kubernetes 1.35; otherwise empty
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: GOMEMLIMIT # 90% of the memory limit; change both together
              value: 230MiB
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
          # Passes once the pod can acquire locks and the leader has dialed it, so a misconfigured
          # pod stalls the rollout. If locking is down for every pod, it starts anyway.
          startupProbe:
            httpGet:
              path: /startupz
              port: status
            periodSeconds: 1 # a pod joins within a second
            timeoutSeconds: 2
            failureThreshold: 86400 # one day, since restarting would not help
          readinessProbe: # not /readyz: losing quorum must not empty the Service
            httpGet:
              path: /livez
              port: status
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          livenessProbe: # only fails if a restart helps; restarts don't restore quorum
            httpGet:
              path: /livez
              port: status
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            preStop: # lets load balancers drop the pod before SIGTERM
              sleep: # Kubernetes 1.30 or later; on older versions, exec a sleep binary
                seconds: 3 # plus 25 s for LeaveWhenDone fits the default 30 s grace period
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            # No CPU limit: a throttled leader slows down every grant.
            limits:
              memory: 256Mi # keep GOMEMLIMIT at 90% of this
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
