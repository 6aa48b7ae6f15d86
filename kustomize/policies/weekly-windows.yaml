# For every NodePool that no other policy selects. Nodes are replaced on some nights of the week. Each node gets at
# least two windows before Karpenter expires it. If your nodes live longer than 14 days, you can raise
# minRotationChances.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: nights
spec:
  nodePoolSelector: {}
  maintenanceWindows:
    - timezone: Europe/Berlin
      days: [Tue, Wed, Thu]
      start: "01:00"
      end: "05:00"
  # AMI updates also wait for the windows, if the NodePool has the disruption budget {nodes: "0", reasons: [Drifted]}.
  replaceDrifted: true
  surge:
    readyTimeout: 20m # Karpenter gives an instance 15 minutes to register
    matchNodeRequirements: # Karpenter chooses the capacity type, so nodes return to spot after a shortage
      required: [kubernetes.io/arch]
      preferred: [topology.kubernetes.io/zone]
