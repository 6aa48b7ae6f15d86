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
  # The Lease keeps passes apart. With Forbid, a Pod that stays terminating on a hung node would stop all later ones.
  concurrencyPolicy: Allow
  # Skip a run that is nearly a minute late: the next one is about to start.
  startingDeadlineSeconds: 50
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      # No retry: the next pass starts within a minute.
      backoffLimit: 0
      # Ends a Pod that hangs or can't be scheduled, so that at most three wait at a time.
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
          # Passes don't tolerate cordons, so that their credentials stay off quarantined nodes.
          tolerations:
            # Otherwise this taint would send every pass to the new node, which nothing has tested yet.
            - {key: noderotation.io/due, operator: Exists}
          # A weaker form of the anti-affinity below, for overlays that replace `affinity`. With a lower maxSkew,
          # Karpenter would launch a node for each Pod that waits.
          topologySpreadConstraints:
            - maxSkew: 3
              topologyKey: kubernetes.io/hostname
              whenUnsatisfiable: ScheduleAnyway
              labelSelector:
                matchLabels: {app.kubernetes.io/name: noderotation}
          affinity:
            nodeAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
                # Karpenter treats the preference with the highest weight as a requirement. All its nodes meet this
                # one, so it can launch a node for the Pod.
                - weight: 100
                  preference:
                    matchExpressions:
                      - {key: kubernetes.io/os, operator: In, values: [linux]}
                # Prefer a node that Karpenter doesn't manage. A Pod every minute keeps a node from consolidation if
                # consolidateAfter is longer than that. If it is shorter, an empty node is deleted and launched again.
                - weight: 99
                  preference:
                    matchExpressions:
                      - {key: karpenter.sh/nodepool, operator: DoesNotExist}
                # During a rotation, prefer an old node, which is known to work.
                - weight: 60
                  preference:
                    matchExpressions:
                      - {key: noderotation.io/due, operator: Exists}
            podAntiAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
                # Avoid a node on which an earlier pass is stuck, even if it is preferred and empty.
                - weight: 100
                  podAffinityTerm:
                    topologyKey: kubernetes.io/hostname
                    labelSelector:
                      matchLabels: {app.kubernetes.io/name: noderotation}
                # No node meets this term while another pass exists. Karpenter therefore drops both terms, the higher
                # weight first, instead of launching a node for each Pod that waits (its scheduling/preferences.go).
                - weight: 1
                  podAffinityTerm:
                    topologyKey: kubernetes.io/os
                    labelSelector:
                      matchLabels: {app.kubernetes.io/name: noderotation}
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
                # A pass that can't reach the API server stays until the next two have been scheduled elsewhere,
                # so that two bad nodes can't take turns. This must be less than activeDeadlineSeconds.
                - name: NODEROTATION_LINGER
                  value: 150s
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
