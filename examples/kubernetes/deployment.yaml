# Any number of shops that keep their locks in memory. A Lease is their witness, so they recover by
# themselves from any loss of pods. README.md explains the unusual settings. Create the Secret first.
#
# If your pods already run without a witness, follow "Adding the witness" in docs/upgrading.md.
# With this file as it is, the new pods would start a second cluster beside the old ones.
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
    resourceNames: [shop] # -group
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
  replicas: 3 # any number; remove the line if an autoscaler sets it
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1 # the new pod has a copy of the state before an old pod stops
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
    spec:
      terminationGracePeriodSeconds: 45 # preStop 5 + -grace 20 + Leave 15 + margin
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
          args:
            - -name=$(POD_NAME) # each pod is a new member with a new name
            - -group=shop # also the name of the Lease
            - -zone=$(POD_ZONE)
            - -bind=:7950
            - -http=:8080
            - -status=:8090 # for the probes; no Service or NetworkPolicy exposes it
            - -grace=20s
          env:
            - name: DISTLOCK_SECRET # README.md shows how to create the Secret
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: secret
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_ZONE # Kubernetes 1.35 copies the node's label to the pod; else it is empty
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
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
          # A new pod waits here until it can take locks and has no pending role change. That holds
          # back a rolling update.
          startupProbe:
            httpGet:
              path: /readyz
              port: status
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200 # a day, because a restart does not shorten the wait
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
                seconds: 5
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
