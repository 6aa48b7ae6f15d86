# Pulls all images from `registry` in the settings (../README.md). `pause` and `prom/pushgateway` are pulled by digest:
# copy them with all architectures (`skopeo copy --all`), because a single-architecture copy has a different digest.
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
                      - {name: NODEROTATION_PLACEHOLDER_IMAGE, value: "registry.k8s.io/pause:3.10@sha256:ee6521f290b2168b6e0935a181d4cff9be1ac3f505666ef0e3c98fae8199917a"}
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.registry}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].image"]
        options: {delimiter: "/", index: -1}
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].env.[name=NODEROTATION_PLACEHOLDER_IMAGE].value"]
        options: {delimiter: "/", index: 0}
      - select: {kind: Deployment, name: noderotation-pushgateway}
        fieldPaths: ["spec.template.spec.containers.[name=pushgateway].image"]
        options: {delimiter: "/", index: 0}
