# Any regular Pod can preempt a placeholder Pod. A placeholder Pod never preempts another Pod.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: noderotation-surge
description: Placeholder Pods of noderotation, which make Karpenter launch a new node.
value: -10
preemptionPolicy: Never
globalDefault: false
---
# For passes that should preempt other Pods when all nodes are full. The shipped CronJob doesn't use it.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: noderotation-pass
description: The passes of noderotation, each of which runs for a few seconds.
value: 1000000
globalDefault: false
