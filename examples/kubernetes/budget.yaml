# Optional. Without it, a drain may stop all pods at once, and the locks in their memory with them.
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
