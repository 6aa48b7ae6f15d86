# Adds the label `cluster` from the settings (../README.md) to all pushed metrics. Needs an overlay with a
# Pushgateway.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: CronJob, name: noderotation}
    patch: |-
      apiVersion: batch/v1
      kind: CronJob
      metadata: {name: noderotation, namespace: node-rotation-system}
      spec:
        jobTemplate:
          spec:
            template:
              spec:
                containers:
                  - name: noderotation
                    env:
                      - {name: NODEROTATION_GROUPING, value: "cluster="}
  # If one Prometheus monitors several clusters, the metric of another cluster would keep this alert from firing.
  - target: {kind: PrometheusRule, name: noderotation}
    patch: |-
      - {op: test, path: /spec/groups/0/rules/1/alert, value: NoderotationPassAbsent}
      - op: replace
        path: /spec/groups/0/rules/1/expr
        value: absent(noderotation_pass_success_timestamp_seconds{cluster=""} < time() + 300)
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.cluster}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].env.[name=NODEROTATION_GROUPING].value"]
        options: {delimiter: "=", index: 1}
      - select: {kind: PrometheusRule, name: noderotation}
        fieldPaths: ["spec.groups.0.rules.[alert=NoderotationPassAbsent].expr"]
        options: {delimiter: '"', index: 1}
