# The Pushgateway needs no storage, because every pass pushes all metrics again.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: noderotation-pushgateway
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation-pushgateway
spec:
  replicas: 1
  strategy:
    # Never run two replicas at once: each would receive half of the pushes.
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: noderotation-pushgateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: noderotation-pushgateway
        # Passes run outside the service mesh, and must be able to reach this Pod.
        sidecar.istio.io/inject: "false"
      annotations:
        sidecar.istio.io/inject: "false"
        linkerd.io/inject: disabled
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            # Required for the same reason as in the CronJob: without it, Karpenter launches no node for this Pod.
            - weight: 100
              preference:
                matchExpressions:
                  - {key: kubernetes.io/os, operator: In, values: [linux]}
            # Prefer a node that Karpenter doesn't manage, so that rotations don't move this Pod.
            - weight: 99
              preference:
                matchExpressions:
                  - {key: karpenter.sh/nodepool, operator: DoesNotExist}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: pushgateway
          image: docker.io/prom/pushgateway:v1.11.3@sha256:74fa117cef2d7e383112d25139ff1c2d2e309c35389a9e0554a47136a1482e48
          args:
            - --web.listen-address=:9091
          ports:
            - name: http
              containerPort: 9091
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
          livenessProbe:
            httpGet: {path: /-/healthy, port: http}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
apiVersion: v1
kind: Service
metadata:
  name: noderotation-pushgateway
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation-pushgateway
spec:
  selector:
    app.kubernetes.io/name: noderotation-pushgateway
  ports:
    - name: http
      port: 9091
      targetPort: http
