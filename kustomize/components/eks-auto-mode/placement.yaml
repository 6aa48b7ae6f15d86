apiVersion: batch/v1
kind: CronJob
metadata:
  name: noderotation
  namespace: node-rotation-system
spec:
  jobTemplate:
    spec:
      template:
        spec:
          tolerations:
            # The taint of the built-in NodePool `system`.
            - {key: CriticalAddonsOnly, operator: Exists}
            - {key: noderotation.io/due, operator: Exists}
          affinity:
            nodeAffinity:
              # A Pod every minute disturbs the consolidation of its node. So prefer a node that Karpenter
              # doesn't manage, and then the small built-in NodePool `system`.
              # ../../../cronjob/cronjob.yaml explains the first and the last term.
              preferredDuringSchedulingIgnoredDuringExecution:
                - weight: 100
                  preference:
                    matchExpressions:
                      - {key: kubernetes.io/os, operator: In, values: [linux]}
                - weight: 99
                  preference:
                    matchExpressions:
                      - {key: karpenter.sh/nodepool, operator: DoesNotExist}
                - weight: 50
                  preference:
                    matchExpressions:
                      - {key: karpenter.sh/nodepool, operator: In, values: [system]}
                - weight: 20
                  preference:
                    matchExpressions:
                      - {key: noderotation.io/due, operator: Exists}
