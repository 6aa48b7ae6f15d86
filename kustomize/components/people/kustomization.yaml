# Adds the RBAC rules of the overlay `people` to the base or to another overlay.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rights
