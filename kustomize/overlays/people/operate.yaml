# Operators have the permissions of a pass, and can suspend the CronJob. This lets them use `noderotation run`,
# `freeze`, `rotate` and `abort`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: noderotation-operate
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: noderotation
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-operate
  namespace: node-rotation-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-operate-events
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation-events
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: noderotation-operate
  namespace: node-rotation-system
rules:
  # No resourceNames: they wouldn't follow `namePrefix`.
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: noderotation-operate-cronjob
  namespace: node-rotation-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: noderotation-operate
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: noderotation:operators
