# Limits the number of concurrent rotations in the whole cluster to `max-in-flight` in the settings (../README.md).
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
                      - {name: NODEROTATION_MAX_IN_FLIGHT, value: "set-by-settings"}
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.max-in-flight}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].env.[name=NODEROTATION_MAX_IN_FLIGHT].value"]
