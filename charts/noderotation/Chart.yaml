apiVersion: v2
name: noderotation
description: Replaces Karpenter nodes before they expire, inside maintenance windows, make-before-break
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.31.0-0"
keywords: [karpenter, nodes, maintenance]
