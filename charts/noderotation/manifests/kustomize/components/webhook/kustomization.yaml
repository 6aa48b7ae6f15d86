# Lets passes post one message per window to the URL in the Secret `noderotation-webhook` (../../../docs/monitoring.md).
# The Secret is optional, so passes still run if it is missing.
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
                      - name: NODEROTATION_WEBHOOK
                        valueFrom: {secretKeyRef: {name: noderotation-webhook, key: address, optional: true}}
                      - name: NODEROTATION_CLUSTER_NAME
                        valueFrom: {secretKeyRef: {name: noderotation-webhook, key: cluster, optional: true}}
                      - name: NODEROTATION_WEBHOOK_FORMAT
                        valueFrom: {secretKeyRef: {name: noderotation-webhook, key: format, optional: true}}
                      # The component `prometheus` has the same value.
                      - {name: SSL_CERT_DIR, value: "/etc/webhook:/etc/prometheus-ca.d"}
                    volumeMounts:
                      - {name: webhook-ca, mountPath: /etc/webhook, readOnly: true}
                volumes:
                  - name: webhook-ca
                    secret: {secretName: noderotation-webhook, optional: true, items: [{key: ca.crt, path: ca.crt}]}
