# For NodePools with databases or queues. Label them with rotation=careful. Their nodes are replaced only on Saturday
# and Sunday mornings, with time for slow drains and a long cooldown after each. Each node gets three windows, so it
# needs a lifetime of about five weeks (expireAfter: 840h). Otherwise the finding `ANonPositive` reports the shortfall.
# This policy takes precedence over one that selects all NodePools, because it is more specific.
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
  # AMI updates also wait for the windows, if the NodePool has the disruption budget {nodes: "0", reasons: [Drifted]}.
  replaceDrifted: true
  surge:
    readyTimeout: 20m # Karpenter gives an instance 15 minutes to register
    cooldownAfter: 1h
    drainEstimate: 1h
    drainTimeout: 6h
    matchNodeRequirements: # Karpenter chooses the capacity type, so nodes return to spot after a shortage
      required: [kubernetes.io/arch]
      preferred: [topology.kubernetes.io/zone]
