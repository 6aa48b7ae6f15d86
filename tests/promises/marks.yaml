# A policy and a NodePool as the last version with marks left them.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: by-karpenter-10}
spec:
  nodePoolSelector: {}
  maintenanceWindows: [{timezone: UTC, days: [Mon-Sun], start: "02:00", end: "06:00"}]
  driftInWindows: true
  surge: {by: Karpenter, atOnce: 10%}
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: web}
spec:
  template: {spec: {expireAfter: 720h, terminationGracePeriod: 1h}}
  disruption:
    consolidateAfter: Never
    budgets:
      - {nodes: 10%}
      - {nodes: "0", reasons: [Drifted], schedule: "* * * * *", duration: 7997h37m0s}
