# Adds the Pod placement of the overlay `eks-auto-mode` to another overlay. placement.yaml is a copy, because kustomize
# can't read files outside this directory.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: placement.yaml
