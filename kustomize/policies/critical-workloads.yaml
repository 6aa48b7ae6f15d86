# For NodePools with databases or queues. Label them with rotation=careful. Their nodes are replaced only on Saturday
# and Sunday mornings, with time for slow drains and a long pause after each. Each node gets three windows, so it must
# live about five weeks (expireAfter: 840h). If it doesn't, the finding `ANonPositive` says how much is missing. This
# policy wins over one that selects all NodePools, because it is more specific.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: careful
spec:
  nodePoolSelector:
    matchLabels:
      rotation: careful
  minRotationChances: 3
  maintenanceWindows:
    - timezone: Europe/Berlin
      days: [Sat, Sun]
      start: "04:00"
      end: "10:00"
  # New images wait for the windows, too, if the NodePool has the budget {nodes: "0", reasons: [Drifted]}.
  replaceDrifted: true
  surge:
    readyTimeout: 20m # Karpenter gives an instance 15 minutes to register
    cooldownAfter: 1h
    drainEstimate: 1h
    drainTimeout: 6h
    matchNodeRequirements: # Karpenter chooses the capacity type, so nodes return to spot after a shortage
      required: [kubernetes.io/arch]
      preferred: [topology.kubernetes.io/zone]
