# Allows any client to scrape the Pushgateway and to push to it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: NetworkPolicy, name: noderotation-pushgateway}
    patch: |-
      - {op: remove, path: /spec/ingress/0/from}
