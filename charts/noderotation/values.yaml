# Install only one release per cluster: the objects have the same names in every release. `null` means unset.

image:
  # A released chart references its own image. If you install from the repository, set the image that you have pushed.
  repository: noderotation
  # Defaults to the chart's appVersion.
  tag: ""
  # Ignored if you set a tag.
  digest: ""
  pullPolicy: ""

# For the Pods of passes, placeholder Pods and the Pushgateway. Example: [{name: mirror}].
imagePullSecrets: []

placeholder:
  # Any container image that idles until it is terminated. Defaults to the Kubernetes `pause` image.
  image: ""

# The spec of each RotationPolicy, by name (docs/policies.md). Without a policy, noderotation changes nothing.
# `noderotation init` generates policies for your cluster. This example limits AMI updates to the windows, if each
# NodePool has:
#   spec.disruption.budgets: [{nodes: "0", reasons: [Drifted]}, {nodes: 10%}]
policies: {}
#  by-placeholder:
#    nodePoolSelector: {}
#    maintenanceWindows:
#      - {timezone: Europe/Berlin, days: [Mon-Sun], start: "01:00", end: "05:00"}
#    replaceDrifted: true
#    surge:
#      readyTimeout: 20m
#      matchNodeRequirements:
#        required: [kubernetes.io/arch]
#        preferred: [topology.kubernetes.io/zone]

# The interval between two passes (runs of the CronJob).
cadence: 1m

# The maximum number of concurrent rotations in the whole cluster. 0 means no limit.
maxInFlight: 0

# The value of the label `cluster` on all metrics. Webhook messages also start with it.
cluster: ""

prometheus:
  # The Prometheus URL for the `pauseWhile` queries of policies. Credentials go in the optional Secret
  # `noderotation-prometheus`.
  url: ""

webhook:
  # Posts one message per window to the URL in the Secret `noderotation-webhook` (docs/monitoring.md).
  enabled: false

rollouts:
  # Grants a restricted permission to patch Deployments, so that those with all Pods on one node can move without
  # downtime.
  enabled: false

drains:
  # Grants a restricted permission to patch Pods, so that those with karpenter.sh/do-not-disrupt can opt in to eviction
  # in a window.
  enabled: false

people:
  # Creates RBAC rules for the groups `noderotation:viewers` and `noderotation:operators`.
  enabled: false

serviceAccount:
  # The admission policies apply to the ServiceAccount with this name.
  name: noderotation
  annotations: {}

# Added to all objects. Example: the label `release` that kube-prometheus-stack selects.
additionalLabels: {}

cronJob:
  annotations: {}

podLabels: {}
podAnnotations: {}

# For other settings (docs/commands.md), and for tokens and certificates. An entry overrides the chart's entry of the
# same name.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 20m, memory: 32Mi}
  limits: {memory: 256Mi}

nodeSelector:
  kubernetes.io/os: linux
tolerations: []
# If empty, passes prefer nodes that Karpenter doesn't manage. They keep avoiding each other unless you set a preferred
# podAntiAffinity.
affinity: {}
priorityClassName: ""

# For EKS Auto Mode: if Karpenter manages all nodes, passes run in the built-in NodePool `system`.
eksAutoMode: false

pushgateway:
  # The URL of an existing Pushgateway.
  url: ""
  # Installs a Pushgateway.
  enabled: false
  # Defaults to the official Prometheus image, pinned by digest.
  image: ""
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 128Mi}
  nodeSelector:
    kubernetes.io/os: linux
  tolerations: []
  affinity: {}
  networkPolicy:
    enabled: true
    # Allows all Pods of this namespace to connect, instead of those in `monitoring` with the label
    # `app.kubernetes.io/name: prometheus`.
    monitoringNamespace: ""

monitoring:
  # Installs a PrometheusRule, a dashboard for Grafana's sidecar, and a ServiceMonitor for the chart's Pushgateway.
  enabled: false
  # The URL of the directory that contains runbook.md. Alerts link to it.
  runbookUrl: docs
