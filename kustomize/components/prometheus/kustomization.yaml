# Lets passes run the `pauseWhile` queries of policies against the address `prometheus` in the settings (../README.md).
# The Secret `noderotation-prometheus` and each of its keys are optional (../../../docs/policies.md).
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
                      - {name: NODEROTATION_PROMETHEUS, value: "set-by-settings"}
                      - name: NODEROTATION_PROMETHEUS_PASSWORD
                        valueFrom: {secretKeyRef: {name: noderotation-prometheus, key: password, optional: true}}
                      - name: NODEROTATION_PROMETHEUS_HEADERS
                        valueFrom: {secretKeyRef: {name: noderotation-prometheus, key: headers, optional: true}}
                      # The component `webhook` has the same value.
                      - {name: SSL_CERT_DIR, value: "/etc/webhook:/etc/prometheus-ca.d"}
                    volumeMounts:
                      - {name: noderotation-prometheus-ca, mountPath: /etc/prometheus-ca.d, readOnly: true}
                volumes:
                  - name: noderotation-prometheus-ca
                    secret: {secretName: noderotation-prometheus, optional: true, items: [{key: ca.crt, path: ca.crt}]}
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.prometheus}
    targets:
      - select: {kind: CronJob, name: noderotation}
        fieldPaths: ["spec.jobTemplate.spec.template.spec.containers.[name=noderotation].env.[name=NODEROTATION_PROMETHEUS].value"]
