# Viewers have read-only access to all objects involved in a rotation, for `noderotation plan` and for kubectl.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: noderotation-view
rules:
  - apiGroups: [noderotation.io]
    resources: [rotationpolicies]
    verbs: [get, list, watch]
  - apiGroups: [karpenter.sh]
    resources: [nodepools, nodeclaims]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes, pods]
    verbs: [get, list, watch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [deployments, replicasets, statefulsets]
    verbs: [list]
  # With the component `rollouts`, these objects show which Pods are not evicted.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list]
  # Check that a node of a NodePool's successor can attach the volumes.
  - apiGroups: [storage.k8s.io]
    resources: [csinodes]
    verbs: [get]
  # Events about NodePools are in `default`, and kustomize's `namespace` moves every Role out of it.
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: noderotation-view
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: noderotation-view
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:viewers
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
---
# Events, and the Pods of passes with their logs.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: noderotation-view
  namespace: node-rotation-system
rules:
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [events, pods/log]
    verbs: [get, list, watch]
  - apiGroups: [batch]
    resources: [cronjobs, jobs]
    verbs: [get, list, watch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-view
  namespace: node-rotation-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation-view
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:viewers
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: noderotation-view
  namespace: default
rules:
  - apiGroups: ["", events.k8s.io]
    resources: [events]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-view
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation-view
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:viewers
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
