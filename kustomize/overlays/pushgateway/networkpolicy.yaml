# Allows traffic only from passes, and from Prometheus in the namespace `monitoring`. The Prometheus operator and the
# Helm chart `prometheus` set this label on their Pods, but so can any tenant. docs/monitoring.md shows how to allow
# another scraper.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: noderotation-pushgateway
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation-pushgateway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: noderotation-pushgateway
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: http
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: noderotation
        - namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: [monitoring]}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
