# All objects that incluster.Configure needs. Replace "shop" by your DISTLOCK_GROUP. The first pod
# creates the Lease.
#
# If your pods already run the library, give them the label that the Service selects before you apply
# this file. Otherwise the Service hides them from new pods, which could start a second cluster.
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
  selector: # not the application's label: a first start could wait for its pods without the library
    shop-locks: member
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
