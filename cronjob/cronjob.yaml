apiVersion: batch/v1
kind: CronJob
metadata:
  name: noderotation
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation
spec:
  # If you change this, set --cadence to the same interval.
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  # Skip a run that is nearly a minute late: the next one is about to start.
  startingDeadlineSeconds: 50
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      # No retry: the next pass starts within a minute.
      backoffLimit: 0
      # Ends a Pod that hangs or can't be scheduled, so that later passes can start.
      activeDeadlineSeconds: 180
      # The usual alert on failed Jobs fires for as long as the Job exists, so finished Jobs are deleted early.
      ttlSecondsAfterFinished: 3600
      # A pass that is stopped by a drain or SIGTERM does not fail the Job: the Job creates another Pod.
      podFailurePolicy:
        rules:
          - action: Ignore
            onPodConditions:
              - {type: DisruptionTarget, status: "True"}
          - action: Ignore
            onExitCodes: {operator: In, values: [143]}
      template:
        metadata:
          labels:
            app.kubernetes.io/name: noderotation
            # With the sidecar of a service mesh, the Job would never complete.
            sidecar.istio.io/inject: "false"
          annotations:
            sidecar.istio.io/inject: "false"
            linkerd.io/inject: disabled
        spec:
          restartPolicy: Never
          serviceAccountName: noderotation
          enableServiceLinks: false
          nodeSelector:
            kubernetes.io/os: linux
          affinity:
            nodeAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
                # Karpenter treats the preference with the highest weight as a requirement. All its nodes meet this
                # one, so it can launch a node for the Pod.
                - weight: 100
                  preference:
                    matchExpressions:
                      - {key: kubernetes.io/os, operator: In, values: [linux]}
                # Prefer a node that Karpenter doesn't manage: Karpenter can't consolidate a node on which a Pod
                # starts every minute.
                - weight: 99
                  preference:
                    matchExpressions:
                      - {key: karpenter.sh/nodepool, operator: DoesNotExist}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: noderotation
              image: noderotation:0.1.0
              args: [run]
              env:
                - name: NODEROTATION_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: NODEROTATION_LOG_FORMAT
                  value: json
                - name: NODEROTATION_PRIORITY_CLASS
                  value: noderotation-surge
              resources:
                requests: {cpu: 20m, memory: 32Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - {name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
          volumes:
            # Replaces the default token, which can stay valid for up to a year while the Pod of a failed pass exists.
            - name: api-access
              projected:
                sources:
                  - serviceAccountToken: {path: token, expirationSeconds: 600}
                  - configMap:
                      name: kube-root-ca.crt
                      items: [{key: ca.crt, path: ca.crt}]
                  - downwardAPI:
                      items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
