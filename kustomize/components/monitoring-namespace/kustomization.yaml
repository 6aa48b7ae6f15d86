# Allows all Pods of `monitoring-namespace` in the settings (../README.md) to reach the Pushgateway, instead of the
# Prometheus Pods in `monitoring`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: NetworkPolicy, name: noderotation-pushgateway}
    patch: |-
      - op: replace
        path: /spec/ingress/0/from/1
        value:
          namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: [set-by-settings]}
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.monitoring-namespace}
    targets:
      - select: {kind: NetworkPolicy, name: noderotation-pushgateway}
        fieldPaths: ["spec.ingress.0.from.1.namespaceSelector.matchExpressions.0.values.0"]
