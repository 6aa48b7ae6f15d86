# The permissions of a pass. docs/security.md explains each of them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: noderotation
rules:
  # Read RotationPolicies, and report in their status which NodePools they govern.
  - apiGroups: [noderotation.io]
    resources: [rotationpolicies]
    verbs: [list]
  - apiGroups: [noderotation.io]
    resources: [rotationpolicies/status]
    verbs: [patch]
  # Write the state of a rotation into annotations.
  - apiGroups: [karpenter.sh]
    resources: [nodepools]
    verbs: [get, list, patch]
  # Write annotations, and delete the old NodeClaim when its replacement is Ready.
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [get, list, patch, delete]
  # Cordon or taint old nodes, and protect both nodes of a rotation from consolidation.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, patch]
  # Read the resource requests of a node's Pods, and find the Pods that block a drain.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list]
  # Read the desired number of replicas of a workload.
  - apiGroups: [apps]
    resources: [deployments, replicasets, statefulsets]
    verbs: [list]
  # Find volumes that exist on one node only.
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
  # Tell the owner of a workload why its Pod is evicted. An admission policy allows no other Event outside `default`.
  # This also covers the Role noderotation-events, which kustomize's `namespace` would move out of `default`.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: noderotation
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: noderotation
subjects:
  - kind: ServiceAccount
    name: noderotation
    namespace: node-rotation-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: noderotation
  namespace: node-rotation-system
rules:
  # Manage placeholder Pods. The ClusterRole grants the permission to list them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, create, delete]
  # Read the Events of the scheduler and Karpenter about a placeholder Pod.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list]
  # The Lease, so that one pass runs at a time. RBAC can't restrict `create` to one name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [noderotation]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation
  namespace: node-rotation-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation
subjects:
  - kind: ServiceAccount
    name: noderotation
    namespace: node-rotation-system
---
# Events about NodePools and NodeClaims. These objects are cluster-scoped, so the API server requires their Events to be
# in `default`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: noderotation-events
  namespace: default
rules:
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-events
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation-events
subjects:
  - kind: ServiceAccount
    name: noderotation
    namespace: node-rotation-system
