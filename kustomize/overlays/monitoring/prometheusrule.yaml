# The alerts for the Prometheus operator. `UPDATE_RULES=1 cargo test --test monitoring` copies them from rules.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: noderotation
  namespace: node-rotation-system
  labels:
    app.kubernetes.io/name: noderotation
spec:
  groups:
    - name: noderotation
      rules:
        # Looks back one day, so the alert keeps firing if the Pushgateway loses its data or a cluster's series disappear.
        # A pushed timestamp in the future would suppress the alert, so this rule and others ignore timestamps more than 5
        # minutes ahead, which is the tolerated clock skew. Series of a previous Pushgateway Pod don't raise the alert.
        - alert: NoderotationNoSuccessfulPass
          expr: time() - max without (pod) (max_over_time((noderotation_pass_success_timestamp_seconds < time() + 300)[1d:1m])) > 900
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: "No noderotation pass has succeeded for 15 minutes"
            description: "The last successful pass was {{ $value | humanizeDuration }} ago. Until a pass succeeds, nodes may expire outside the windows."
            runbook_url: docs/runbook.md#noderotationnosuccessfulpass
        - alert: NoderotationPassAbsent
          expr: absent(noderotation_pass_success_timestamp_seconds < time() + 300)
          for: 15m
          labels:
            severity: critical
          annotations:
            summary: "Prometheus has no metrics from a successful noderotation pass"
            description: "Either no pass has ever succeeded, or its metrics don't reach the Pushgateway, or Prometheus doesn't scrape the Pushgateway."
            runbook_url: docs/runbook.md#noderotationpassabsent
        - alert: NoderotationRotationFailed
          expr: increase(noderotation_completed_total{outcome="failure"}[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A rotation in NodePool {{ $labels.nodepool }} failed and was rolled back"
            description: "No replacement node became Ready in time, or a user aborted the rotation. All changes were reverted, and noderotation retries after a backoff."
            runbook_url: docs/runbook.md#noderotationrotationfailed
        - alert: NoderotationRotationExpired
          expr: increase(noderotation_completed_total{outcome="expired"}[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A node in NodePool {{ $labels.nodepool }} was deleted before its replacement node was Ready"
            description: "Karpenter or a user deleted the NodeClaim during its rotation. If it expired, add maintenance windows."
            runbook_url: docs/runbook.md#noderotationrotationexpired
        - alert: NoderotationNodeExpired
          expr: increase(noderotation_nodes_expired_total[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A node in NodePool {{ $labels.nodepool }} expired"
            description: "It was not replaced in a maintenance window before it expired, so Karpenter deleted it. The Event NodeExpired identifies the node."
            runbook_url: docs/runbook.md#noderotationnodeexpired
        - alert: NoderotationDrainForced
          expr: increase(noderotation_drains_forced_total[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "Pods were forcibly deleted during a drain in NodePool {{ $labels.nodepool }}"
            description: "The node's terminationGracePeriod ran out while a PodDisruptionBudget, a webhook or karpenter.sh/do-not-disrupt still blocked their eviction. The Event DrainForced lists the Pods."
            runbook_url: docs/runbook.md#noderotationdrainforced
        # This rule and those below look back 5 minutes: after a restart, the Pushgateway has no series until the next
        # pass.
        - alert: NoderotationDrainBlocked
          expr: max_over_time(noderotation_drain_blocked[5m]) > 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "A drain in NodePool {{ $labels.nodepool }} is taking longer than estimated"
            description: "A Pod or a PodDisruptionBudget blocks the drain. The Event DrainBlocked identifies it. Other nodes in the NodePool may have to wait until the drain finishes."
            runbook_url: docs/runbook.md#noderotationdrainblocked
        - alert: NoderotationDrainStuck
          expr: max_over_time(noderotation_drain_stuck[5m]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A drain in NodePool {{ $labels.nodepool }} is stuck"
            description: "It has taken longer than terminationGracePeriod or drainTimeout. Check the instance, its volumes and finalizers. Other nodes in the NodePool may have to wait until the drain finishes."
            runbook_url: docs/runbook.md#noderotationdrainstuck
        - alert: NoderotationWindowMissed
          expr: increase(noderotation_window_missed_total[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A maintenance window of NodePool {{ $labels.nodepool }} closed without any node being replaced"
            description: "At least one node was due for replacement. Each node has only a few windows before it expires."
            runbook_url: docs/runbook.md#noderotationwindowmissed
        # Looks back one day, because held nodes are only detected while a window is open.
        - alert: NoderotationNodesHeld
          expr: max_over_time(noderotation_held[1d]) > 0
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} nodes in NodePool {{ $labels.nodepool }} are due for replacement but can't be drained"
            description: "The Event NodeHeld, PodFitsNoNewNode or NodeUnjudged reports the cause. Other nodes are replaced first."
            runbook_url: docs/runbook.md#noderotationnodesheld
        - alert: NoderotationNodeTooOld
          expr: max_over_time(noderotation_oldest_node_age_seconds[5m]) > (last_over_time(noderotation_max_age_seconds[5m]) > 0)
          labels:
            severity: warning
          annotations:
            summary: "A node in NodePool {{ $labels.nodepool }} is older than maxAge"
            description: "Its age is {{ $value | humanizeDuration }}. The Event NodeTooOld identifies the node."
            runbook_url: docs/runbook.md#noderotationnodetooold
        - alert: NoderotationShortLead
          expr: max_over_time(noderotation_short_lead_nodes[5m]) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} nodes in NodePool {{ $labels.nodepool }} expire too soon for their policy"
            description: "They can't get the number of windows that the policy requires. Add windows, or lower minRotationChances. If you raise expireAfter instead, all nodes in the NodePool drift, and Karpenter replaces them at any hour unless it has the drift budget."
            runbook_url: docs/runbook.md#noderotationshortlead
        - alert: NoderotationWorkloadNotBack
          expr: max_over_time(noderotation_workloads_down[5m]) > 0 or max_over_time(noderotation_new_nodes_bad[5m]) > 0
          labels:
            severity: critical
          annotations:
            summary: "Pods fail after a drain in NodePool {{ $labels.nodepool }}"
            description: "To stop further rotations, run: noderotation freeze {{ $labels.nodepool }}. A moved workload lacks at least half of its Pods, or the NodePool is halted. noderotation status shows an affected Pod and why it is not Ready."
            runbook_url: docs/runbook.md#noderotationworkloadnotback
        - alert: NoderotationRetries
          expr: max_over_time(noderotation_retry_count[5m]) >= 3
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} attempts to replace a node in NodePool {{ $labels.nodepool }} have failed"
            description: "Its replacement node never becomes Ready. noderotation waits longer after each attempt."
            runbook_url: docs/runbook.md#noderotationretries
        - alert: NoderotationForcefulFallback
          expr: increase(noderotation_forceful_fallback_total[1h]) > 0
          labels:
            severity: warning
          annotations:
            summary: "A node in NodePool {{ $labels.nodepool }} was drained without a replacement node"
            description: "The node was about to expire, and the policy allows this fallback (forcefulFallback)."
            runbook_url: docs/runbook.md#noderotationforcefulfallback
        - alert: NoderotationPolicyConflict
          expr: max_over_time(noderotation_policy_conflict[5m]) > 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "Several RotationPolicies match NodePool {{ $labels.nodepool }} with equal specificity"
            description: "No rotation starts in this NodePool until you delete one of the policies or make its selector more specific."
            runbook_url: docs/runbook.md#noderotationpolicyconflict
        - alert: NoderotationBlocked
          expr: max_over_time(noderotation_blocked[5m]) > 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "A fatal finding blocks all new rotations in NodePool {{ $labels.nodepool }}"
            description: "The maintenance windows don't fit the lifetime of its nodes. The Event on the NodePool says what to change."
            runbook_url: docs/runbook.md#noderotationblocked
        # Windows don't count as missed in this state, so no other alert would report it.
        - alert: NoderotationNeedsRepair
          # The other two conditions have their own alerts.
          expr: |-
            max_over_time(noderotation_needs_repair[5m]) > 0
            unless max_over_time(noderotation_blocked[5m]) > 0
            unless max_over_time(noderotation_policy_conflict[5m]) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "Rotations in NodePool {{ $labels.nodepool }} are blocked by a problem that must be fixed manually"
            description: "Typical causes are an invalid policy, a NodePool that is not Ready, or a NodePool at its limits. The log of a pass reports the cause."
            runbook_url: docs/runbook.md#noderotationneedsrepair
        # Compares with the maximum duration of a rotation. If the NodePool's nodes never become due, that is 0, and one
        # day is used instead.
        # A stuck drain has its own alert, and can wait until morning.
        - alert: NoderotationStalled
          expr: |-
            time() - (max_over_time((noderotation_in_progress_since_timestamp < time() + 300)[5m:1m]) > 0)
              > (max_over_time(noderotation_t_rot_bound_seconds[5m]) > 0 or max_over_time(noderotation_t_rot_bound_seconds[5m]) + 86400)
            unless max_over_time(noderotation_drain_stuck[5m]) > 0
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: "A rotation in NodePool {{ $labels.nodepool }} has been running for {{ $value | humanizeDuration }}, longer than its expected maximum"
            description: "It has neither succeeded nor failed. Other nodes in the NodePool may have to wait until it finishes."
            runbook_url: docs/runbook.md#noderotationstalled
        - alert: NoderotationDeadlineNear
          expr: |-
            (noderotation_next_deadline_timestamp > 0) - time() < noderotation_t_rot_bound_seconds
            unless noderotation_data_loss_near > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "A node in NodePool {{ $labels.nodepool }} expires in {{ $value | humanizeDuration }}"
            description: "A rotation can take longer than that, so Karpenter may delete the node outside the windows, before a replacement node is Ready."
            runbook_url: docs/runbook.md#noderotationdeadlinenear
        - alert: NoderotationEndlessDrift
          expr: max_over_time(noderotation_drift_endless[5m]) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "New nodes in NodePool {{ $labels.nodepool }} are also drifted"
            description: "Drifted nodes are not replaced until a new node remains free of drift."
            runbook_url: docs/runbook.md#noderotationendlessdrift
        # The gauge already includes the wait of two windows.
        - alert: NoderotationDriftStalled
          expr: max_over_time(noderotation_drift_stalled[5m]) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} drifted nodes in NodePool {{ $labels.nodepool }} were not replaced in two windows"
            description: "They still have their old AMI or template, and no other drifted node is being replaced. The Event DriftStalled reports the cause."
            runbook_url: docs/runbook.md#noderotationdriftstalled
        # New rules go last, because overlays patch rules by their index.
        - alert: NoderotationWorkloadNotBack
          expr: |-
            max_over_time(noderotation_workloads_not_back[5m]) > 0
            unless (max_over_time(noderotation_workloads_down[5m]) > 0 or max_over_time(noderotation_new_nodes_bad[5m]) > 0)
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} workloads have not recovered after a drain in NodePool {{ $labels.nodepool }}"
            description: "Most of their Pods are Ready. The Event WorkloadNotBack shows an affected Pod and why it is not Ready."
            runbook_url: docs/runbook.md#noderotationworkloadnotback
        # The gauge already includes the wait.
        - alert: NoderotationPostponed
          expr: max_over_time(noderotation_postponed_seconds[5m]) >= 900
          labels:
            severity: warning
          annotations:
            summary: "Rotations in NodePool {{ $labels.nodepool }} have been postponed for {{ $value | humanizeDuration }}"
            description: "Each pass reaches one of its limits before it has checked this NodePool. The log of a pass names the limit."
            runbook_url: docs/runbook.md#noderotationpostponed
        # The other reasons have their own alerts. A freeze must first have lasted for 23 hours, which are 138 steps of 10
        # minutes.
        - alert: NoderotationActionNeeded
          expr: |-
            max_over_time(noderotation_problem{reason=~"CapacityShortage|DrainHangs|DriftBudgetMissing|NoLaunches|Ungoverned|UpgradeIncomplete"}[5m])
            or max_over_time(noderotation_problem{reason="Frozen"}[5m])
              and count_over_time(max_over_time(noderotation_problem{reason="Frozen"}[10m])[23h:10m]) >= 138
          for: 1h
          labels:
            severity: warning
          annotations:
            summary: "NodePool {{ $labels.nodepool }} needs action: {{ $labels.reason }}"
            description: "To see the problem and its remedy, run: noderotation status {{ $labels.nodepool }}"
            runbook_url: docs/runbook.md#noderotationactionneeded
        - alert: NoderotationPauseTooLong
          expr: max_over_time(noderotation_pause_too_long[5m]) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: "A blackout or freeze will let nodes in NodePool {{ $labels.nodepool }} expire"
            description: "No rotation starts during it, but Karpenter still expires nodes. To see the first date and the remedy, run: noderotation status {{ $labels.nodepool }}"
            runbook_url: docs/runbook.md#noderotationpausetoolong
        - alert: NoderotationDeadlineNear
          expr: |-
            (noderotation_next_deadline_timestamp > 0) - time() < noderotation_t_rot_bound_seconds
            and noderotation_data_loss_near > 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "An expiration in NodePool {{ $labels.nodepool }} is about to destroy a local volume"
            description: "The next node expires in {{ $value | humanizeDuration }}. To see which data to save, run: noderotation status {{ $labels.nodepool }}"
            runbook_url: docs/runbook.md#noderotationdeadlinenear
