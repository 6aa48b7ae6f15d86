# A copy of the first class in priorityclasses.yaml, for kustomizations that reference this file.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: noderotation-surge
description: Placeholder Pods of noderotation, which make Karpenter launch a new node.
value: -10
preemptionPolicy: Never
globalDefault: false
