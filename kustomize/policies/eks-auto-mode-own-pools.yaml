# For your own NodePools in EKS Auto Mode. Label them with rotation=nights. A new AMI makes all nodes drift, up to once
# a week. With this policy they are replaced in the windows, if each NodePool has these disruption budgets:
#
#   spec:
#     disruption:
#       consolidateAfter: 0s  # or keep yours
#       budgets:
#         - {nodes: "0", reasons: [Drifted]}
#         - {nodes: 10%}
#
# A window opens every night, so that an AMI reaches all nodes before the next one is released.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: eks-auto-mode-own-pools
spec:
  nodePoolSelector:
    matchLabels:
      rotation: nights
  maintenanceWindows:
    - timezone: UTC
      days: [Mon, Tue, Wed, Thu, Fri, Sat, Sun]
      start: "02:00"
      end: "06:00"
  replaceDrifted: true
  surge:
    readyTimeout: 20m # Karpenter gives an instance 15 minutes to register
    matchNodeRequirements: # Karpenter chooses the capacity type, so nodes return to spot after a shortage
      required: [kubernetes.io/arch]
      preferred: [topology.kubernetes.io/zone]
