# Runs passes less often. `schedule` and `cadence` in the settings must describe the same interval (../README.md).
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
                      - {name: NODEROTATION_CADENCE, value: "set-by-settings"}
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.schedule}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.schedule"]
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.cadence}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].env.[name=NODEROTATION_CADENCE].value"]
