# A typical application. The library only needs the lines marked "locks"; copy those into your own
# Deployment. Create the Secret and apply locks.yaml first (see docs/kubernetes.md).
#
# If your pods are already running, keep their group: a different group forms a separate cluster. If
# they don't have a witness yet, see "Adding the witness" in docs/upgrading.md.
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
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels:
    app.kubernetes.io/name: shop
spec:
  replicas: 3 # remove if you use an autoscaler
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
        shop-locks: member # locks: the headless Service selects this label
    spec:
      serviceAccountName: shop # locks
      enableServiceLinks: false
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
          env: # locks
            - name: DISTLOCK_GROUP # locks: names the Lease and the headless Service
              value: shop # locks
            - name: DISTLOCK_SECRET # locks
              valueFrom: {secretKeyRef: {name: shop-locks, key: secret}} # locks
            - name: DISTLOCK_PEERS # locks: only for "distlock run" in this pod
              value: shop-locks:7950 # locks
            - name: SHOP_ADMIN # locks: where main serves cluster.Handler(); no Service exposes it
              value: ":8090" # locks
            - name: SHOP_HTTP
              value: ":8080"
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
            - name: GOMEMLIMIT # 90% of the memory limit; change both together
              value: 230MiB
          ports:
            - name: http
              containerPort: 8080
            - name: status
              containerPort: 8090
          startupProbe: # locks: a pod that cannot join or be dialed stalls the rollout
            httpGet: {path: /startupz, port: 8090} # locks
            periodSeconds: 1 # locks: a pod joins within a second
            failureThreshold: 86400 # locks: one day, since restarting would not help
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
