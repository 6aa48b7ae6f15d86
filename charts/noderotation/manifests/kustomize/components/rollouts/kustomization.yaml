# Lets Deployments, or their namespaces, opt in to being moved by a rollout (../../../docs/workloads.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rights.yaml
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
                      - {name: NODEROTATION_ROLLOUTS, value: "true"}
  # The owner of a Deployment looks for Events in its namespace.
  - target: {kind: ValidatingAdmissionPolicy, name: noderotation-events}
    patch: |-
      - op: replace
        path: /spec/validations
        value:
          - message: metadata.namespace must be default, unless the Event is noderotation's EvictedByRotation, or about a Deployment
            expression: request.namespace == 'default' || variables.isAboutAnEviction || object.?regarding.?kind.orValue('') == 'Deployment'
