# The base, and a Pushgateway for its metrics. If you have a Pushgateway already, use the base, and set
# NODEROTATION_PUSHGATEWAY in a patch.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - pushgateway.yaml
  - networkpolicy.yaml
patches:
  - path: push.yaml
  # Makes the address follow `namespace` and `namePrefix`. noderotation expands both variables itself, because
  # Kubernetes only expands variables that are defined earlier in the list. Their indices are fixed for users' patches.
  - target: {kind: CronJob, name: noderotation}
    patch: |-
      - op: replace
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/0/value
        value: http://$(PUSHGATEWAY_SERVICE).$(PUSHGATEWAY_NAMESPACE).svc:9091
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/4
        value: {name: PUSHGATEWAY_SERVICE, value: noderotation-pushgateway}
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/5
        value: {name: PUSHGATEWAY_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
