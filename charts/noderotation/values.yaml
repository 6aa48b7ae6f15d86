# A cluster has one installation, so the objects have the same names in every release. `null` means unset.

image:
  # The chart of a release names its own image. In a copy of the repository, name the one that you have pushed.
  repository: noderotation
  # The chart's appVersion if it is empty.
  tag: ""
  # It is left out if you set a tag.
  digest: ""
  pullPolicy: ""

# For passes, placeholders and the Pushgateway, such as [{name: mirror}].
imagePullSecrets: []

placeholder:
  # Any image that does nothing until it is ended. Kubernetes' `pause` if it is empty.
  image: ""

# The spec of each RotationPolicy, by its name (docs/policies.md). Without one, passes touch nothing.
# `noderotation init` prints those for your cluster. This example keeps a new image in the windows, if each NodePool has:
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

# The time between two passes.
cadence: 1m

# The most rotations at the same time in the whole cluster. No limit if it is 0.
maxInFlight: 0

# All metrics get the label `cluster` with this value, and messages begin with it.
cluster: ""

prometheus:
  # Passes ask this address for `pauseWhile` of policies. The Secret `noderotation-prometheus` may have credentials.
  url: ""

webhook:
  # Passes post one message for each window to the address in the Secret `noderotation-webhook` (docs/monitoring.md).
  enabled: false

rollouts:
  # Gives passes a limited right on Deployments, so that those whose Pods stand on one node may move without a gap.
  enabled: false

drains:
  # Gives passes a limited right on Pods, so that protected ones may opt in to be evicted in a window.
  enabled: false

people:
  # Gives rights to the groups `noderotation:viewers` and `noderotation:operators`.
  enabled: false

serviceAccount:
  # The admission policies judge the ServiceAccount of this name.
  name: noderotation
  annotations: {}

# For all objects, such as the label `release` that kube-prometheus-stack selects.
additionalLabels: {}

cronJob:
  annotations: {}

podLabels: {}
podAnnotations: {}

# For other settings of passes (docs/commands.md), and for their tokens and certificates. An entry replaces ours of that name.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 20m, memory: 32Mi}
  limits: {memory: 256Mi}

nodeSelector:
  kubernetes.io/os: linux
tolerations: []
# If it is empty, passes prefer nodes that aren't Karpenter's.
affinity: {}
priorityClassName: ""

# If all nodes belong to Karpenter, passes run on those of the built-in pool `system`.
eksAutoMode: false

pushgateway:
  # The address of a Pushgateway that you have already.
  url: ""
  # Installs one.
  enabled: false
  # Prometheus' own image, pinned by digest, if it is empty.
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
    # Admits the Pods of this namespace, in place of all with the label `app.kubernetes.io/name: prometheus`.
    monitoringNamespace: ""

monitoring:
  # A PrometheusRule, a dashboard for Grafana's sidecar, and a ServiceMonitor for the chart's Pushgateway.
  enabled: false
  # Alerts link to runbook.md in the folder at this address.
  runbookUrl: docs
