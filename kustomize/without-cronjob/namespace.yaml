apiVersion: v1
kind: Namespace
metadata:
  name: node-rotation-system
  labels:
    # The strictest Pod Security level. The Pods of passes and the placeholder Pods comply with it.
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
    pod-security.kubernetes.io/audit: restricted
