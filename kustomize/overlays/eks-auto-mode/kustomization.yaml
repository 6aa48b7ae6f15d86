# The base, adapted to EKS Auto Mode, where Karpenter usually manages all nodes. ../../policies/eks-auto-mode.yaml is a
# RotationPolicy for those nodes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: placement.yaml
