# Runs a command under a lock from the cluster in deployment.yaml. Also works as a CronJob template.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-migrate
spec:
  template:
    metadata:
      labels:
        # networkpolicy.yaml allows this label. Using the shops' labels would add this pod to their
        # Services.
        shop-locks: client
      annotations: # lock traffic has its own mTLS and must bypass the mesh proxy
        traffic.sidecar.istio.io/excludeInboundPorts: "7950"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7950"
        config.linkerd.io/skip-inbound-ports: "7950"
        config.linkerd.io/skip-outbound-ports: "7950"
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false # clients don't need the Lease to find the shops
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
          args: [/distlock, version] # replace with your command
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
            # Keep GOMEMLIMIT at 90% of the memory limit.
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
