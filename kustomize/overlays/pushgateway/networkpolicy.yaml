# Allows traffic only from passes and Prometheus. The Prometheus operator and the Helm chart `prometheus` set this label
# on their Pods. docs/monitoring.md shows how to allow another scraper.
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
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
