# Runs a command under a lock of the shops in deployment.yaml. The same template fits a CronJob.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-migrate
spec:
  template:
    metadata:
      labels:
        # networkpolicy.yaml admits this label. The shops' own labels would put the pod into their
        # Services.
        shop-locks: client
      annotations: # a mesh's proxy must not carry the locks, which have their own mutual TLS
        traffic.sidecar.istio.io/excludeInboundPorts: "7950"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7950"
        config.linkerd.io/skip-inbound-ports: "7950"
        config.linkerd.io/skip-outbound-ports: "7950"
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false # a client finds the shops without the Lease
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: migrate
          image: registry.example/shop:1
          command: [/distlock, run, --port=7950, migration, --]
          args: [/distlock, version] # replace this by your command
          env:
            - name: GOMEMLIMIT # 90% of the memory limit; change both together
              value: 230MiB
            - name: DISTLOCK_GROUP
              value: shop
            - name: DISTLOCK_BIND
              value: ":7950"
            - name: DISTLOCK_PEERS
              value: shop-locks:7950
            - name: DISTLOCK_SECRET
              valueFrom:
                secretKeyRef:
                  name: shop-locks
                  key: secret
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
