# A conflict, a finding, and a NodeClaim that a forecast leaves out.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: one}
spec:
  nodePoolSelector: {matchLabels: {rotate: tied}}
  maintenanceWindows: [{timezone: UTC, days: [Sat], start: "02:00", end: "06:00"}]
---
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: other}
spec:
  nodePoolSelector: {matchLabels: {rotate: tied}}
  maintenanceWindows: [{timezone: UTC, days: [Sat], start: "02:00", end: "06:00"}]
---
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: web}
spec:
  nodePoolSelector: {matchLabels: {rotate: web}}
  maintenanceWindows: [{timezone: UTC, days: [Sat], start: "02:00", end: "06:00"}]
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: tied, labels: {rotate: tied}}
spec: {template: {spec: {expireAfter: 720h}}}
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: web, labels: {rotate: web}}
spec: {template: {spec: {expireAfter: 720h}}}
---
apiVersion: karpenter.sh/v1
kind: NodeClaim
metadata: {name: expired, creationTimestamp: "2026-01-01T00:00:00Z", labels: {karpenter.sh/nodepool: web}}
spec: {expireAfter: 720h}
