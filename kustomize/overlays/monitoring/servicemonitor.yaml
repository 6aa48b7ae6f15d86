apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: noderotation
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: noderotation-pushgateway
  endpoints:
    - port: http
      interval: 30s
      # Keeps the labels of the pushed metrics, instead of those of the Pushgateway.
      honorLabels: true
      metricRelabelings:
        # With honorLabels, a push could otherwise forge any metric of the cluster.
        - action: keep
          sourceLabels: [__name__]
          regex: (noderotation|push)_.*
        # Otherwise each new Pushgateway Pod would start new time series. The operator's other labels never change.
        - action: labeldrop
          regex: pod
