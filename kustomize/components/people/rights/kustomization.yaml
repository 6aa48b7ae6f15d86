# The overlay `people` without the objects that the base also has: kustomize rejects duplicate objects.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../overlays/people
patches:
  - target: {labelSelector: app.kubernetes.io/name=noderotation}
    patch: |-
      $patch: delete
      kind: Any
      metadata: {name: any}
