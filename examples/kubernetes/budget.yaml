# Optional. Without it, a drain may evict every pod simultaneously and lose all in-memory locks.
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
