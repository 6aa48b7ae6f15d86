# For the built-in NodePools of EKS Auto Mode. Their nodes expire after 14 days (expireAfter: 336h), and a drain can
# take 24 hours (terminationGracePeriod: 24h0m0s). With two windows a week, each node gets two windows before it
# expires. One window a week is not enough: no rotation would start, and the finding `ANonPositive` would be reported.
#
# AMI updates still replace these nodes at any hour, because EKS manages the disruption budgets of these NodePools. To
# change that, use your own NodePools and eks-auto-mode-own-pools.yaml.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: eks-auto-mode
spec:
  # Selects both built-in NodePools, and none of your own.
  nodePoolSelector:
    matchExpressions:
      - {key: app.kubernetes.io/managed-by, operator: In, values: [eks]}
  maintenanceWindows:
    - timezone: UTC
      days: [Wed, Sat]
      start: "02:00"
      end: "06:00"
  surge:
    readyTimeout: 20m # Karpenter gives an instance 15 minutes to register
    matchNodeRequirements: # Karpenter chooses the capacity type, so nodes return to spot after a shortage
      required: [kubernetes.io/arch]
      preferred: [topology.kubernetes.io/zone]
