# Has the Prometheus Operator scrape every pod of examples/kubernetes. Replace "shop" with your
# DISTLOCK_GROUP. A PodMonitor also adds the namespace label, with which the alerts tell clusters
# apart. The user name must come from a Secret too, so first run:
#
#   kubectl patch secret shop-locks -p '{"stringData": {"metrics-user": "prometheus"}}'
#
# kube-prometheus-stack ignores a PodMonitor or PrometheusRule without its release label. No alert
# can fire then, not even DistlockScrapeFails, so check the target after you apply this file:
#
#   1. Run "kubectl get prometheus -A -o yaml", and make sure that podMonitorSelector and
#      podMonitorNamespaceSelector match this PodMonitor.
#   2. Query up{job=~".*distlock.*"} in Prometheus. It must show the value 1 for each pod.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: shop-distlock # DistlockScrapeFails looks for "distlock" in the job's name
  labels:
    release: kube-prometheus-stack # replace this with the name of your Helm release
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  podMetricsEndpoints:
    - port: status # the name of container port 8090
      basicAuth:
        username: {name: shop-locks, key: metrics-user}
        password: {name: shop-locks, key: metrics-password}
