# All objects that incluster.Configure needs. Replace "shop" by your DISTLOCK_GROUP, and give the
# Service the selector of your pods. The first pod creates the Lease.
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
  - apiGroups: [""]
    resources: [pods]
    verbs: [get] # to see that a pod has ended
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
  name: shop-locks # DISTLOCK_GROUP and "-locks"; only for peer discovery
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
      targetPort: 7950
      protocol: TCP
      appProtocol: tcp # a mesh that carries the port must not look for HTTP in it
    - name: locks-udp
      port: 7950
      targetPort: 7950
      protocol: UDP
