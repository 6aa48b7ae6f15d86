# `promtool test rules`, run by tests/cluster/delivery/alerting.rs: each alert fires when it should, and does not when it should not.
rule_files:
- ../../../kustomize/overlays/monitoring/rules.yaml
evaluation_interval: 1m
tests:
- name: the last success is 15 minutes ago and more
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x10 660x60
  alert_rule_test:
  - eval_time: 10m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts: []
  - eval_time: 26m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts: []
  - eval_time: 40m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts:
    - exp_labels:
        job: noderotation
        cluster: blue
        severity: critical
      exp_annotations:
        summary: No noderotation pass has succeeded for 15 minutes
        description: The last successful pass was 29m 0s ago. Until a pass succeeds, nodes may expire outside the windows.
        runbook_url: docs/runbook.md#noderotationnosuccessfulpass
- name: passes succeed once a minute
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x120
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationNoSuccessfulPass
    exp_alerts: []
- name: the Pushgateway has moved to another Pod
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",pod="old"}
    values: 60+60x10 stale
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",pod="new"}
    values: _x12 720+60x60
  alert_rule_test:
  - eval_time: 1h
    alertname: NoderotationNoSuccessfulPass
    exp_alerts: []
- name: a Pushgateway that restarts empty while passes fail ends nothing
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x10 660x20 _x200
  alert_rule_test:
  - eval_time: 40m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts:
    - exp_labels:
        job: noderotation
        cluster: blue
        severity: critical
      exp_annotations:
        summary: No noderotation pass has succeeded for 15 minutes
        description: The last successful pass was 29m 0s ago. Until a pass succeeds, nodes may expire outside the windows.
        runbook_url: docs/runbook.md#noderotationnosuccessfulpass
  - eval_time: 200m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts:
    - exp_labels:
        job: noderotation
        cluster: blue
        severity: critical
      exp_annotations:
        summary: No noderotation pass has succeeded for 15 minutes
        description: The last successful pass was 3h 9m 0s ago. Until a pass succeeds, nodes may expire outside the windows.
        runbook_url: docs/runbook.md#noderotationnosuccessfulpass
- name: passes stop, and somebody pushes a time in the future
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x10 999999999x100
  alert_rule_test:
  - eval_time: 40m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts:
    - exp_labels:
        job: noderotation
        cluster: blue
        severity: critical
      exp_annotations:
        summary: No noderotation pass has succeeded for 15 minutes
        description: The last successful pass was 29m 0s ago. Until a pass succeeds, nodes may expire outside the windows.
        runbook_url: docs/runbook.md#noderotationnosuccessfulpass
  - eval_time: 40m
    alertname: NoderotationPassAbsent
    exp_alerts:
    - exp_labels:
        severity: critical
      exp_annotations:
        summary: Prometheus has no metrics from a successful noderotation pass
        description: Either no pass has ever succeeded, or its metrics don't reach the Pushgateway, or Prometheus doesn't scrape the Pushgateway.
        runbook_url: docs/runbook.md#noderotationpassabsent
- name: the cluster's clock is four minutes ahead of Prometheus'
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 240+60x120
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationNoSuccessfulPass
    exp_alerts: []
  - eval_time: 2h
    alertname: NoderotationPassAbsent
    exp_alerts: []
- name: one of two clusters fails
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x60
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="green"}
    values: 60+60x10 660x60
  alert_rule_test:
  - eval_time: 40m
    alertname: NoderotationNoSuccessfulPass
    exp_alerts:
    - exp_labels:
        job: noderotation
        cluster: green
        severity: critical
      exp_annotations:
        summary: No noderotation pass has succeeded for 15 minutes
        description: The last successful pass was 29m 0s ago. Until a pass succeeds, nodes may expire outside the windows.
        runbook_url: docs/runbook.md#noderotationnosuccessfulpass
- name: nothing was ever pushed
  interval: 1m
  input_series:
  - series: up{job="noderotation"}
    values: 1x60
  alert_rule_test:
  - eval_time: 14m
    alertname: NoderotationPassAbsent
    exp_alerts: []
  - eval_time: 16m
    alertname: NoderotationPassAbsent
    exp_alerts:
    - exp_labels:
        severity: critical
      exp_annotations:
        summary: Prometheus has no metrics from a successful noderotation pass
        description: Either no pass has ever succeeded, or its metrics don't reach the Pushgateway, or Prometheus doesn't scrape the Pushgateway.
        runbook_url: docs/runbook.md#noderotationpassabsent
- name: a Pushgateway restarts, and the next pass pushes again
  interval: 1m
  input_series:
  - series: noderotation_pass_success_timestamp_seconds{job="noderotation",cluster="blue"}
    values: 60+60x10 _ _ 780+60x60
  alert_rule_test:
  - eval_time: 11m
    alertname: NoderotationPassAbsent
    exp_alerts: []
  - eval_time: 60m
    alertname: NoderotationPassAbsent
    exp_alerts: []
- name: 'NoderotationRotationFailed: one more'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="failure"}
    values: 3x10 4x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationRotationFailed
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationRotationFailed
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        outcome: failure
        severity: warning
      exp_annotations:
        summary: A rotation in NodePool web failed and was rolled back
        description: No replacement node became Ready in time, or a user aborted the rotation. All changes were reverted, and noderotation retries after a backoff.
        runbook_url: docs/runbook.md#noderotationrotationfailed
  - eval_time: 90m
    alertname: NoderotationRotationFailed
    exp_alerts: []
- name: 'NoderotationRotationFailed: the same number all day, also with a gap'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="failure"}
    values: 3x10 _x2 3x200
  alert_rule_test:
  - eval_time: 15m
    alertname: NoderotationRotationFailed
    exp_alerts: []
  - eval_time: 60m
    alertname: NoderotationRotationFailed
    exp_alerts: []
- name: 'NoderotationRotationFailed: other outcomes'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="success"}
    values: 1+1x60
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="expired"}
    values: 1+1x60
  alert_rule_test:
  - eval_time: 30m
    alertname: NoderotationRotationFailed
    exp_alerts: []
- name: 'NoderotationRotationExpired: one more'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="expired"}
    values: 3x10 4x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationRotationExpired
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationRotationExpired
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        outcome: expired
        severity: warning
      exp_annotations:
        summary: A node in NodePool web was deleted before its replacement node was Ready
        description: Karpenter or a user deleted the NodeClaim during its rotation. If it expired, add maintenance windows.
        runbook_url: docs/runbook.md#noderotationrotationexpired
  - eval_time: 90m
    alertname: NoderotationRotationExpired
    exp_alerts: []
- name: 'NoderotationRotationExpired: the same number all day, also with a gap'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="expired"}
    values: 3x10 _x2 3x200
  alert_rule_test:
  - eval_time: 15m
    alertname: NoderotationRotationExpired
    exp_alerts: []
  - eval_time: 60m
    alertname: NoderotationRotationExpired
    exp_alerts: []
- name: 'NoderotationRotationExpired: other outcomes'
  interval: 1m
  input_series:
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="success"}
    values: 1+1x60
  - series: noderotation_completed_total{job="noderotation",nodepool="web",cluster="blue",outcome="failure"}
    values: 1+1x60
  alert_rule_test:
  - eval_time: 30m
    alertname: NoderotationRotationExpired
    exp_alerts: []
- name: 'NoderotationNodeExpired: the first one'
  interval: 1m
  input_series:
  - series: noderotation_nodes_expired_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x10 1x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationNodeExpired
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationNodeExpired
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A node in NodePool web expired
        description: It was not replaced in a maintenance window before it expired, so Karpenter deleted it. The Event NodeExpired identifies the node.
        runbook_url: docs/runbook.md#noderotationnodeexpired
  - eval_time: 90m
    alertname: NoderotationNodeExpired
    exp_alerts: []
- name: 'NoderotationDrainForced: the first one'
  interval: 1m
  input_series:
  - series: noderotation_drains_forced_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x10 1x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationDrainForced
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationDrainForced
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Pods were forcibly deleted during a drain in NodePool web
        description: The node's terminationGracePeriod ran out while a PodDisruptionBudget, a webhook or karpenter.sh/do-not-disrupt still blocked their eviction. The Event DrainForced lists the Pods.
        runbook_url: docs/runbook.md#noderotationdrainforced
  - eval_time: 90m
    alertname: NoderotationDrainForced
    exp_alerts: []
- name: 'NoderotationNodeTooOld: until the node goes'
  interval: 1m
  input_series:
  - series: noderotation_oldest_node_age_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 3000+60x20 600x60
  - series: noderotation_max_age_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '3600x80'
  alert_rule_test:
  - eval_time: 10m
    alertname: NoderotationNodeTooOld
    exp_alerts: []
  - eval_time: 20m
    alertname: NoderotationNodeTooOld
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A node in NodePool web is older than maxAge
        description: Its age is 1h 10m 0s. The Event NodeTooOld identifies the node.
        runbook_url: docs/runbook.md#noderotationnodetooold
  - eval_time: 30m
    alertname: NoderotationNodeTooOld
    exp_alerts: []
- name: 'NoderotationNodeTooOld: no maxAge'
  interval: 1m
  input_series:
  - series: noderotation_oldest_node_age_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 3000+60x20
  - series: noderotation_max_age_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x20'
  alert_rule_test:
  - eval_time: 20m
    alertname: NoderotationNodeTooOld
    exp_alerts: []
- name: 'NoderotationWindowMissed: one more'
  interval: 1m
  input_series:
  - series: noderotation_window_missed_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 3x10 4x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationWindowMissed
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationWindowMissed
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A maintenance window of NodePool web closed without any node being replaced
        description: At least one node was due for replacement. Each node has only a few windows before it expires.
        runbook_url: docs/runbook.md#noderotationwindowmissed
  - eval_time: 90m
    alertname: NoderotationWindowMissed
    exp_alerts: []
- name: a node is held while a window is open
  interval: 1m
  input_series:
  - series: noderotation_held{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x60 2x60 0x1600
  alert_rule_test:
  - eval_time: 50m
    alertname: NoderotationNodesHeld
    exp_alerts: []
  - eval_time: 20h
    alertname: NoderotationNodesHeld
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web are due for replacement but can't be drained
        description: The Event NodeHeld, PodFitsNoNewNode or NodeUnjudged reports the cause. Other nodes are replaced first.
        runbook_url: docs/runbook.md#noderotationnodesheld
  - eval_time: 27h
    alertname: NoderotationNodesHeld
    exp_alerts: []
- name: 'NoderotationWindowMissed: the same number all day, also with a gap'
  interval: 1m
  input_series:
  - series: noderotation_window_missed_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 3x10 _x2 3x200
  alert_rule_test:
  - eval_time: 15m
    alertname: NoderotationWindowMissed
    exp_alerts: []
  - eval_time: 60m
    alertname: NoderotationWindowMissed
    exp_alerts: []
- name: 'NoderotationForcefulFallback: one more'
  interval: 1m
  input_series:
  - series: noderotation_forceful_fallback_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 3x10 4x200
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationForcefulFallback
    exp_alerts: []
  - eval_time: 15m
    alertname: NoderotationForcefulFallback
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A node in NodePool web was drained without a replacement node
        description: The node was about to expire, and the policy allows this fallback (forcefulFallback).
        runbook_url: docs/runbook.md#noderotationforcefulfallback
  - eval_time: 90m
    alertname: NoderotationForcefulFallback
    exp_alerts: []
- name: 'NoderotationForcefulFallback: the same number all day, also with a gap'
  interval: 1m
  input_series:
  - series: noderotation_forceful_fallback_total{job="noderotation",nodepool="web",cluster="blue"}
    values: 3x10 _x2 3x200
  alert_rule_test:
  - eval_time: 15m
    alertname: NoderotationForcefulFallback
    exp_alerts: []
  - eval_time: 60m
    alertname: NoderotationForcefulFallback
    exp_alerts: []
- name: 'NoderotationDrainBlocked: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_drain_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x9 1x49 0x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationDrainBlocked
    exp_alerts: []
  - eval_time: 19m
    alertname: NoderotationDrainBlocked
    exp_alerts: []
  - eval_time: 21m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 62m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 70m
    alertname: NoderotationDrainBlocked
    exp_alerts: []
- name: 'NoderotationDrainBlocked: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_drain_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: 1x40 _x2 1x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 41m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 42m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 43m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
  - eval_time: 44m
    alertname: NoderotationDrainBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is taking longer than estimated
        description: A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainblocked
- name: 'NoderotationDrainBlocked: all is well'
  interval: 1m
  input_series:
  - series: noderotation_drain_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x120'
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationDrainBlocked
    exp_alerts: []
- name: 'NoderotationDrainStuck: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_drain_stuck{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x9 1x49 0x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationDrainStuck
    exp_alerts: []
  - eval_time: 11m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 62m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 70m
    alertname: NoderotationDrainStuck
    exp_alerts: []
- name: 'NoderotationDrainStuck: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_drain_stuck{job="noderotation",nodepool="web",cluster="blue"}
    values: 1x40 _x2 1x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 41m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 42m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 43m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
  - eval_time: 44m
    alertname: NoderotationDrainStuck
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A drain in NodePool web is stuck
        description: It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes.
        runbook_url: docs/runbook.md#noderotationdrainstuck
- name: 'NoderotationDrainStuck: all is well'
  interval: 1m
  input_series:
  - series: noderotation_drain_stuck{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x120'
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationDrainStuck
    exp_alerts: []
- name: 'NoderotationShortLead: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_short_lead_nodes{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x9 2x49 0x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationShortLead
    exp_alerts: []
  - eval_time: 24m
    alertname: NoderotationShortLead
    exp_alerts: []
  - eval_time: 26m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 62m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 70m
    alertname: NoderotationShortLead
    exp_alerts: []
- name: 'NoderotationShortLead: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_short_lead_nodes{job="noderotation",nodepool="web",cluster="blue"}
    values: 2x40 _x2 2x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 41m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 42m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 43m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
  - eval_time: 44m
    alertname: NoderotationShortLead
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 2 nodes in NodePool web expire too soon for their policy
        description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
        runbook_url: docs/runbook.md#noderotationshortlead
- name: 'NoderotationShortLead: all is well'
  interval: 1m
  input_series:
  - series: noderotation_short_lead_nodes{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x120'
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationShortLead
    exp_alerts: []
- name: 'NoderotationRetries: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_retry_count{job="noderotation",nodepool="web",cluster="blue"}
    values: 2x9 3x49 2x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationRetries
    exp_alerts: []
  - eval_time: 11m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 62m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 70m
    alertname: NoderotationRetries
    exp_alerts: []
- name: 'NoderotationRetries: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_retry_count{job="noderotation",nodepool="web",cluster="blue"}
    values: 3x40 _x2 3x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 41m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 42m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 43m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
  - eval_time: 44m
    alertname: NoderotationRetries
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: 3 attempts to replace a node in NodePool web have failed
        description: Its replacement node never becomes Ready. noderotation waits longer after each attempt.
        runbook_url: docs/runbook.md#noderotationretries
- name: 'NoderotationRetries: all is well'
  interval: 1m
  input_series:
  - series: noderotation_retry_count{job="noderotation",nodepool="web",cluster="blue"}
    values: 2x120
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationRetries
    exp_alerts: []
- name: 'NoderotationPolicyConflict: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_policy_conflict{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x9 1x49 0x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationPolicyConflict
    exp_alerts: []
  - eval_time: 19m
    alertname: NoderotationPolicyConflict
    exp_alerts: []
  - eval_time: 21m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 62m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 70m
    alertname: NoderotationPolicyConflict
    exp_alerts: []
- name: 'NoderotationPolicyConflict: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_policy_conflict{job="noderotation",nodepool="web",cluster="blue"}
    values: 1x40 _x2 1x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 41m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 42m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 43m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
  - eval_time: 44m
    alertname: NoderotationPolicyConflict
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: Several RotationPolicies match NodePool web with equal specificity
        description: No rotation starts in this NodePool until you delete one of the policies or make its selector more specific.
        runbook_url: docs/runbook.md#noderotationpolicyconflict
- name: 'NoderotationPolicyConflict: all is well'
  interval: 1m
  input_series:
  - series: noderotation_policy_conflict{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x120'
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationPolicyConflict
    exp_alerts: []
- name: 'NoderotationBlocked: from minute 10 to minute 59'
  interval: 1m
  input_series:
  - series: noderotation_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x9 1x49 0x60
  alert_rule_test:
  - eval_time: 9m
    alertname: NoderotationBlocked
    exp_alerts: []
  - eval_time: 19m
    alertname: NoderotationBlocked
    exp_alerts: []
  - eval_time: 21m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 62m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 70m
    alertname: NoderotationBlocked
    exp_alerts: []
- name: 'NoderotationBlocked: a gap, while a Pushgateway restarts, is no end'
  interval: 1m
  input_series:
  - series: noderotation_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: 1x40 _x2 1x40
  alert_rule_test:
  - eval_time: 39m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 41m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 42m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 43m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
  - eval_time: 44m
    alertname: NoderotationBlocked
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A fatal finding blocks all new rotations in NodePool web
        description: The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change.
        runbook_url: docs/runbook.md#noderotationblocked
- name: 'NoderotationBlocked: all is well'
  interval: 1m
  input_series:
  - series: noderotation_blocked{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x120'
  alert_rule_test:
  - eval_time: 2h
    alertname: NoderotationBlocked
    exp_alerts: []
- name: in flight since the fifth minute, with a bound of 79
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x5 300x300'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '4740x305'
  alert_rule_test:
  - eval_time: 60m
    alertname: NoderotationStalled
    exp_alerts: []
  - eval_time: 92m
    alertname: NoderotationStalled
    exp_alerts: []
  - eval_time: 95m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1h 30m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
  - eval_time: 130m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 2h 5m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
- name: it has ended
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '300x100 0x100'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '4740x200'
  alert_rule_test:
  - eval_time: 99m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1h 34m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
  - eval_time: 110m
    alertname: NoderotationStalled
    exp_alerts: []
- name: one after the other, always in flight
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '300x60 3900x60 7500x60 11100x60'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '4740x240'
  alert_rule_test:
  - eval_time: 100m
    alertname: NoderotationStalled
    exp_alerts: []
  - eval_time: 180m
    alertname: NoderotationStalled
    exp_alerts: []
  - eval_time: 239m
    alertname: NoderotationStalled
    exp_alerts: []
- name: a Pushgateway without the series for a while
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '300x95 _x3 300x30'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '4740x95 _x3 4740x30'
  alert_rule_test:
  - eval_time: 97m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1h 32m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
  - eval_time: 120m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1h 55m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
- name: somebody pushes a time in the future while a rotation is stalled
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: 300x100 999999999 300x30
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 4740x140
  alert_rule_test:
  - eval_time: 102m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1h 37m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
- name: a pool that never expires has no bound, and a day is taken
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '300x2400'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x2400'
  alert_rule_test:
  - eval_time: 1400m
    alertname: NoderotationStalled
    exp_alerts: []
  - eval_time: 1460m
    alertname: NoderotationStalled
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: A rotation in NodePool web has been running for 1d 0h 15m 0s, longer than its expected maximum
        description: It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes.
        runbook_url: docs/runbook.md#noderotationstalled
- name: a stuck drain is no stalled rotation
  interval: 1m
  input_series:
  - series: noderotation_in_progress_since_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: 60x300
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 4740x300
  - series: noderotation_drain_stuck{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x70 1x229
  alert_rule_test:
  - eval_time: 150m
    alertname: NoderotationStalled
    exp_alerts: []
- name: the deadline comes nearer than a rotation
  interval: 1m
  input_series:
  - series: noderotation_next_deadline_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: 12000x300
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 4740x300
  alert_rule_test:
  - eval_time: 100m
    alertname: NoderotationDeadlineNear
    exp_alerts: []
  - eval_time: 122m
    alertname: NoderotationDeadlineNear
    exp_alerts: []
  - eval_time: 130m
    alertname: NoderotationDeadlineNear
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A node in NodePool web expires in 1h 10m 0s
        description: A rotation can take longer than that, so Karpenter may delete the node outside the windows, before a replacement node is Ready.
        runbook_url: docs/runbook.md#noderotationdeadlinenear
  - eval_time: 150m
    alertname: NoderotationDeadlineNear
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: warning
      exp_annotations:
        summary: A node in NodePool web expires in 50m 0s
        description: A rotation can take longer than that, so Karpenter may delete the node outside the windows, before a replacement node is Ready.
        runbook_url: docs/runbook.md#noderotationdeadlinenear
- name: only the expiration of a local volume is critical
  interval: 1m
  input_series:
  - series: noderotation_next_deadline_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: 12000x300
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 4740x300
  - series: noderotation_data_loss_near{job="noderotation",nodepool="web",cluster="blue"}
    values: 0x122 1x177
  alert_rule_test:
  - eval_time: 127m
    alertname: NoderotationDeadlineNear
    exp_alerts: []
  - eval_time: 130m
    alertname: NoderotationDeadlineNear
    exp_alerts:
    - exp_labels:
        job: noderotation
        nodepool: web
        cluster: blue
        severity: critical
      exp_annotations:
        summary: An expiration in NodePool web is about to destroy a local volume
        description: 'The next node expires in 1h 10m 0s. To see which data to save, run: noderotation status web'
        runbook_url: docs/runbook.md#noderotationdeadlinenear
- name: no deadline, or one that is far
  interval: 1m
  input_series:
  - series: noderotation_next_deadline_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: '0x300'
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 4740x300
  alert_rule_test:
  - eval_time: 150m
    alertname: NoderotationDeadlineNear
    exp_alerts: []
- name: each pool by its own bound
  interval: 1m
  input_series:
  - series: noderotation_next_deadline_timestamp{job="noderotation",nodepool="web",cluster="blue"}
    values: 12000x300
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="web",cluster="blue"}
    values: 600x300
  - series: noderotation_t_rot_bound_seconds{job="noderotation",nodepool="db",cluster="blue"}
    values: 90000x300
  alert_rule_test:
  - eval_time: 150m
    alertname: NoderotationDeadlineNear
    exp_alerts: []
- name: 'NoderotationNeedsRepair: from minute 10 on'
  interval: 1m
  input_series:
  - series: noderotation_needs_repair{nodepool="web"}
    values: 0x9 1x49
  alert_rule_test:
  - eval_time: 24m
    alertname: NoderotationNeedsRepair
    exp_alerts: []
  - eval_time: 26m
    alertname: NoderotationNeedsRepair
    exp_alerts:
    - exp_labels:
        nodepool: web
        severity: warning
      exp_annotations:
        summary: Rotations in NodePool web are blocked by a problem that must be fixed manually
        description: Typical causes are an invalid policy, a NodePool that is not Ready, or a NodePool at its limits. The log of a pass reports the cause.
        runbook_url: docs/runbook.md#noderotationneedsrepair
- name: 'NoderotationNeedsRepair: not beside the alert for its cause'
  interval: 1m
  input_series:
  - {series: 'noderotation_needs_repair{nodepool="web"}', values: 1x59}
  - {series: 'noderotation_blocked{nodepool="web"}', values: 1x59}
  - {series: 'noderotation_needs_repair{nodepool="api"}', values: 1x59}
  - {series: 'noderotation_policy_conflict{nodepool="api"}', values: 1x59}
  alert_rule_test:
  - {eval_time: 30m, alertname: NoderotationNeedsRepair, exp_alerts: []}
- name: 'NoderotationEndlessDrift: from minute 10 on'
  interval: 1m
  input_series: [{series: 'noderotation_drift_endless{nodepool="web"}', values: 0x9 1x49}]
  alert_rule_test:
  - {eval_time: 24m, alertname: NoderotationEndlessDrift, exp_alerts: []}
  - eval_time: 26m
    alertname: NoderotationEndlessDrift
    exp_alerts:
    - exp_labels: {nodepool: web, severity: warning}
      exp_annotations:
        summary: New nodes in NodePool web are also drifted
        description: Drifted nodes are not replaced until a new node remains free of drift.
        runbook_url: docs/runbook.md#noderotationendlessdrift
- name: 'NoderotationWorkloadNotBack: a warning from minute 10, critical while Pods are down or the NodePool is halted'
  interval: 1m
  input_series:
  - {series: 'noderotation_workloads_not_back{nodepool="web"}', values: 0x9 2x29 0x39}
  - {series: 'noderotation_workloads_down{nodepool="web"}', values: 0x19 1x4 0x54}
  - {series: 'noderotation_new_nodes_bad{nodepool="web"}', values: 0x49 1x9 0x19}
  alert_rule_test:
  - {eval_time: 9m, alertname: NoderotationWorkloadNotBack, exp_alerts: []}
  - eval_time: 10m
    alertname: NoderotationWorkloadNotBack
    exp_alerts: &not-back-warning
    - exp_labels: {nodepool: web, severity: warning}
      exp_annotations:
        summary: 2 workloads have not recovered after a drain in NodePool web
        description: Most of their Pods are Ready. The Event WorkloadNotBack shows an affected Pod and why it is not Ready.
        runbook_url: docs/runbook.md#noderotationworkloadnotback
  - eval_time: 20m
    alertname: NoderotationWorkloadNotBack
    exp_alerts: &not-back-critical
    - exp_labels: {nodepool: web, severity: critical}
      exp_annotations:
        summary: Pods fail after a drain in NodePool web
        description: "To stop further rotations, run: noderotation freeze web. A moved workload lacks at least half of its Pods, or the NodePool is halted. noderotation status shows an affected Pod and why it is not Ready."
        runbook_url: docs/runbook.md#noderotationworkloadnotback
  - {eval_time: 35m, alertname: NoderotationWorkloadNotBack, exp_alerts: *not-back-warning}
  - {eval_time: 46m, alertname: NoderotationWorkloadNotBack, exp_alerts: []}
  - {eval_time: 50m, alertname: NoderotationWorkloadNotBack, exp_alerts: *not-back-critical}
  - {eval_time: 66m, alertname: NoderotationWorkloadNotBack, exp_alerts: []}
- name: 'NoderotationDriftStalled: from minute 10 to minute 39'
  interval: 1m
  input_series: [{series: 'noderotation_drift_stalled{nodepool="web"}', values: 0x9 2x29 0x19}]
  alert_rule_test:
  - {eval_time: 24m, alertname: NoderotationDriftStalled, exp_alerts: []}
  - eval_time: 26m
    alertname: NoderotationDriftStalled
    exp_alerts:
    - exp_labels: {nodepool: web, severity: warning}
      exp_annotations:
        summary: 2 drifted nodes in NodePool web were not replaced in two windows
        description: They still have their old AMI or template, and no other drifted node is being replaced. The Event DriftStalled reports the cause.
        runbook_url: docs/runbook.md#noderotationdriftstalled
  - {eval_time: 46m, alertname: NoderotationDriftStalled, exp_alerts: []}
- name: 'NoderotationPostponed: for 14 minutes, and later for 20'
  interval: 1m
  input_series: [{series: 'noderotation_postponed_seconds{nodepool="web"}', values: 0+60x14 0+60x20 0x19}]
  alert_rule_test:
  - {eval_time: 14m, alertname: NoderotationPostponed, exp_alerts: []}
  - {eval_time: 29m, alertname: NoderotationPostponed, exp_alerts: []}
  - eval_time: 30m
    alertname: NoderotationPostponed
    exp_alerts:
    - exp_labels: {nodepool: web, severity: warning}
      exp_annotations:
        summary: Rotations in NodePool web have been postponed for 15m 0s
        description: Each pass reaches one of its limits before it has checked this NodePool. The log of a pass names the limit.
        runbook_url: docs/runbook.md#noderotationpostponed
  - {eval_time: 42m, alertname: NoderotationPostponed, exp_alerts: []}
- name: 'NoderotationActionNeeded: an incomplete upgrade'
  interval: 1m
  input_series: [{series: 'noderotation_problem{nodepool="web",reason="UpgradeIncomplete"}', values: 1x70}]
  alert_rule_test:
  - eval_time: 61m
    alertname: NoderotationActionNeeded
    exp_alerts:
    - exp_labels: {nodepool: web, reason: UpgradeIncomplete, severity: warning}
      exp_annotations:
        summary: "NodePool web needs action: UpgradeIncomplete"
        description: "To see the problem and its remedy, run: noderotation status web"
        runbook_url: docs/runbook.md#noderotationactionneeded
- name: 'NoderotationActionNeeded: a missing budget for 2 hours, a freeze for 25, and a freeze with a break'
  interval: 1m
  input_series:
  - {series: 'noderotation_problem{nodepool="web",reason="DriftBudgetMissing"}', values: 1x120 stale}
  - {series: 'noderotation_problem{nodepool="web",reason="NodeHeld"}', values: 1x120 stale}
  - {series: 'noderotation_problem{nodepool="web",reason="Frozen"}', values: 1x1500 stale}
  - {series: 'noderotation_problem{nodepool="db",reason="Frozen"}', values: 1x600 stale _x99 1x800}
  alert_rule_test:
  - {eval_time: 59m, alertname: NoderotationActionNeeded, exp_alerts: []}
  - eval_time: 61m
    alertname: NoderotationActionNeeded
    exp_alerts:
    - exp_labels: {nodepool: web, reason: DriftBudgetMissing, severity: warning}
      exp_annotations:
        summary: "NodePool web needs action: DriftBudgetMissing"
        description: "To see the problem and its remedy, run: noderotation status web"
        runbook_url: docs/runbook.md#noderotationactionneeded
  - {eval_time: 127m, alertname: NoderotationActionNeeded, exp_alerts: []}
  - {eval_time: 23h40m, alertname: NoderotationActionNeeded, exp_alerts: []}
  - eval_time: 24h1m
    alertname: NoderotationActionNeeded
    exp_alerts:
    - exp_labels: {nodepool: web, reason: Frozen, severity: warning}
      exp_annotations:
        summary: "NodePool web needs action: Frozen"
        description: "To see the problem and its remedy, run: noderotation status web"
        runbook_url: docs/runbook.md#noderotationactionneeded
  - {eval_time: 25h7m, alertname: NoderotationActionNeeded, exp_alerts: []}
- name: a blackout or freeze will let nodes expire
  interval: 1m
  input_series:
  - series: noderotation_pause_too_long{nodepool="web"}
    values: 0x9 1x30 0x30
  - series: noderotation_pause_too_long{nodepool="api"}
    values: 0x70
  alert_rule_test:
  - {eval_time: 24m, alertname: NoderotationPauseTooLong, exp_alerts: []}
  - eval_time: 26m
    alertname: NoderotationPauseTooLong
    exp_alerts:
    - exp_labels: {nodepool: web, severity: warning}
      exp_annotations:
        summary: A blackout or freeze will let nodes in NodePool web expire
        description: "No rotation starts during it, but Karpenter still expires nodes. To see the first date and the remedy, run: noderotation status web"
        runbook_url: docs/runbook.md#noderotationpausetoolong
  - {eval_time: 47m, alertname: NoderotationPauseTooLong, exp_alerts: []}
