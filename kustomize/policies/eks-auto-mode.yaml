# For the built-in pools of EKS Auto Mode. Their nodes live 14 days (expireAfter: 336h), and a drain may take 24 hours
# (terminationGracePeriod: 24h0m0s). With two windows a week, each node gets two windows before it expires. One window
# a week is not enough: nothing would start, and the finding would be `ANonPositive`.
#
# New machine images still replace their nodes at any hour, because the budgets of these pools belong to EKS. Use your
# own pools and eks-auto-mode-own-pools.yaml to change that.
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata:
  name: eks-auto-mode
spec:
  # Selects both built-in pools, and none of your own.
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
