apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: rotationpolicies.noderotation.io
spec:
  group: noderotation.io
  names:
    kind: RotationPolicy
    plural: rotationpolicies
    shortNames:
    - rotpol
    singular: rotationpolicy
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.matchedNodePools
      name: Pools
      type: integer
    - jsonPath: .status.rotatingNodePools
      name: Rotating
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.dueNodes
      name: Due
      type: integer
    - jsonPath: .status.driftedNodes
      name: Drifted
      type: integer
    - jsonPath: .status.heldNodes
      name: Held
      type: integer
    - jsonPath: .status.frozenNodePools
      name: Frozen
      type: integer
    - jsonPath: .status.haltedNodePools
      name: Halted
      type: integer
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A RotationPolicy replaces the nodes of the selected Karpenter NodePools before they expire. Rotations start in maintenance windows, and launch the replacement node before the drain.
        properties:
          spec:
            description: Defines which NodePools are rotated, when and how. If several policies match a NodePool, the one with the most specific selector applies.
            properties:
              ageThreshold:
                description: 'The age at which a node is due for replacement. `auto` derives it from the node''s expireAfter and the maintenance windows. A duration, such as 10d or 240h, overrides that. Default: auto.'
                maxLength: 32
                pattern: ^(auto|(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+)$
                type: string
                x-kubernetes-validations:
                - message: must be auto, or a duration in days, hours, minutes and seconds, such as 10d or 240h
                  rule: self.matches('^(auto|(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+)$')
              blackouts:
                description: 'Days on which no rotation starts, even inside a window. Default: none.'
                items:
                  description: A range of days on which no rotation starts.
                  properties:
                    from:
                      description: The first day of the blackout, as "YYYY-MM-DD".
                      maxLength: 10
                      pattern: ^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$
                      type: string
                      x-kubernetes-validations:
                      - message: must be a date as "YYYY-MM-DD", such as "2026-12-19"
                        rule: self.matches('^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$')
                      - message: February has no 29th in that year
                        rule: '!self.endsWith(''-02-29'') || int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || int(self.substring(0, 4)) % 400 == 0)'
                    reason:
                      description: 'A free-text reason for the blackout. Default: none.'
                      maxLength: 256
                      type: string
                    timezone:
                      description: The IANA time zone of from and to, such as Europe/Berlin or UTC. PST and UTC+2 are not valid.
                      maxLength: 64
                      minLength: 1
                      pattern: ^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$
                      type: string
                      x-kubernetes-validations:
                      - message: must be an IANA time zone, such as Europe/Berlin or UTC
                        rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                    to:
                      description: The last day of the blackout, inclusive, as "YYYY-MM-DD".
                      maxLength: 10
                      pattern: ^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$
                      type: string
                      x-kubernetes-validations:
                      - message: must be a date as "YYYY-MM-DD", such as "2026-12-19"
                        rule: self.matches('^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$')
                      - message: February has no 29th in that year
                        rule: '!self.endsWith(''-02-29'') || int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || int(self.substring(0, 4)) % 400 == 0)'
                  required:
                  - from
                  - timezone
                  - to
                  type: object
                  x-kubernetes-validations:
                  - message: 'to must not be before from: both days are part of the blackout'
                    rule: self.from <= self.to
                maxItems: 64
                type: array
              driftInWindows:
                description: 'Deprecated: has no effect. Use replaceDrifted.'
                type: boolean
              maintenanceWindows:
                description: Rotations start only while one of these windows is open.
                items:
                  description: A weekly recurring period in which rotations can start.
                  properties:
                    days:
                      description: 'The days on which the window opens: Mon, Tue, Wed, Thu, Fri, Sat, Sun, or ranges such as Mon-Fri.'
                      items:
                        maxLength: 16
                        type: string
                      maxItems: 14
                      minItems: 1
                      type: array
                      x-kubernetes-validations:
                      - message: list the days, each one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri
                        rule: size(self) > 0 && self.all(day, day.lowerAscii().matches('^(mon|tue|wed|thu|fri|sat|sun)(-(mon|tue|wed|thu|fri|sat|sun))?$'))
                    end:
                      description: The time at which the window closes, as "HH:MM" from "00:00" to "24:00". A time before start is on the next day.
                      maxLength: 5
                      pattern: ^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$
                      type: string
                      x-kubernetes-validations:
                      - message: must be "HH:MM" with two digits each, from "00:00" to "24:00"
                        rule: self.matches('^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$')
                    start:
                      description: The time at which the window opens, as "HH:MM" from "00:00" to "23:59".
                      maxLength: 5
                      pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                      type: string
                      x-kubernetes-validations:
                      - message: must be "HH:MM" with two digits each, from "00:00" to "23:59"
                        rule: self.matches('^([01][0-9]|2[0-3]):[0-5][0-9]$')
                    timezone:
                      description: The IANA time zone of start and end, such as Europe/Berlin or UTC. PST and UTC+2 are not valid.
                      maxLength: 64
                      minLength: 1
                      pattern: ^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$
                      type: string
                      x-kubernetes-validations:
                      - message: must be an IANA time zone, such as Europe/Berlin or UTC
                        rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                  required:
                  - days
                  - end
                  - start
                  - timezone
                  type: object
                  x-kubernetes-validations:
                  - message: end must differ from start; a whole day is "00:00" to "24:00"
                    rule: self.start != self.end
                maxItems: 64
                minItems: 1
                type: array
              maxAge:
                description: 'The maximum node age, such as 21d. Nodes become due early enough to stay below it, but nothing is forced. Default: none.'
                maxLength: 32
                pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                type: string
                x-kubernetes-validations:
                - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                  rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                - message: must be longer than 0, such as 21d
                  rule: self.matches('[1-9]')
              minRotationChances:
                description: 'The number of maintenance windows in which a node can be replaced before it expires. Default: 2.'
                format: int64
                minimum: 1.0
                type: integer
              nodePoolSelector:
                description: Selects NodePools by their labels. {} selects every NodePool. If several policies match a NodePool, the one with the most matchLabels and matchExpressions applies. A tie is a conflict, and no rotation starts.
                properties:
                  matchExpressions:
                    description: Label selector requirements. All of them must match.
                    items:
                      description: A label selector requirement.
                      properties:
                        key:
                          description: The label key.
                          maxLength: 317
                          minLength: 1
                          pattern: ^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a label key, such as workload or example.com/team
                            rule: self.matches('^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$')
                        operator:
                          description: 'The operator: In, NotIn, Exists or DoesNotExist.'
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: The label values, for the operators In and NotIn.
                          items:
                            maxLength: 63
                            type: string
                          maxItems: 64
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn need at least one value, Exists and DoesNotExist take none
                        rule: 'self.operator in [''In'', ''NotIn''] ? has(self.values) && size(self.values) > 0 : !has(self.values) || size(self.values) == 0'
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that the NodePool must have, with exactly these values.
                    type: object
                type: object
              pauseWhile:
                description: 'A PromQL query. While it returns any series or can''t be evaluated, no rotation starts, except for nodes that would otherwise expire. The CronJob needs --prometheus. Default: none.'
                maxLength: 1024
                minLength: 1
                type: string
              prePull:
                description: Reserved. Pre-pulling container images is not supported.
                properties:
                  enabled:
                    description: 'Must be false. Default: false.'
                    type: boolean
                    x-kubernetes-validations:
                    - message: 'must be false: pre-pull with a DaemonSet instead (docs/workloads.md#pods-that-start-slowly)'
                      rule: self == false
                type: object
              replaceDrifted:
                description: 'If true, noderotation replaces drifted nodes, for example after an AMI update, in the maintenance windows. The NodePool needs a disruption budget that blocks drift. Default: false.'
                type: boolean
              surge:
                description: Configures how nodes are replaced.
                properties:
                  atOnce:
                    description: 'Deprecated: use maxSurge. With by: Karpenter, it is the default of maxSurge. Default: 10%.'
                    maxLength: 5
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a number of nodes from 1 to 99999, or a percentage from 1% to 100%
                      rule: 'type(self) == int ? self > 0 && self < 100000 : self.matches(''^([1-9][0-9]*|[1-9][0-9]?%|100%)$'')'
                  by:
                    description: 'Deprecated: a placeholder Pod launches every replacement node. Karpenter changes three defaults: forcefulFallback is enabled, maxSurge is atOnce, and matchNodeRequirements lets Karpenter choose the zone and capacity type.'
                    enum:
                    - Placeholder
                    - Karpenter
                    type: string
                  cooldownAfter:
                    description: 'The pause after a successful rotation. With maxSurge, it applies to each parallel rotation separately. May be 0s. Default: 10m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  drainEstimate:
                    description: 'The expected duration of a drain. It is used in forecasts and in real decisions: how early nodes become due, and when the remaining windows are too short to wait. A longer drain is reported as DrainBlocked. After about twice this time, it no longer holds up nodes that would otherwise expire. Default: the shorter of 10m and the NodePool''s terminationGracePeriod.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  drainTimeout:
                    description: 'The longest expected drain if the NodePool has no terminationGracePeriod. A longer drain is reported as DrainStuck, but is not forced. Default: 1h.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  failurePause:
                    description: 'How long no rotation starts in a NodePool after a failed attempt. Default: the longer of 10m and cooldownAfter.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  forcefulFallback:
                    description: Handles nodes that would expire because a rotation lacks the time, or room in spec.limits.
                    properties:
                      enabled:
                        description: 'If true, such a node is drained inside the window without launching a replacement first. Default: false.'
                        type: boolean
                    type: object
                  matchNodeRequirements:
                    description: The labels of the old node that its replacement must or should also have.
                    properties:
                      preferred:
                        description: 'Labels for which the old node''s values are preferred. Default: none.'
                        items:
                          maxLength: 317
                          minLength: 1
                          pattern: ^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a label key, such as workload or example.com/team
                            rule: self.matches('^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$')
                        maxItems: 16
                        type: array
                        x-kubernetes-validations:
                        - message: 'no replacement node can have the same kubernetes.io/hostname: remove this label'
                          rule: self.all(key, key != 'kubernetes.io/hostname')
                      required:
                        description: 'Labels for which the replacement node must have the old node''s values. [] requires none. If this field is unset, zone and capacity type become preferences after a capacity shortage. Default: topology.kubernetes.io/zone, kubernetes.io/arch, karpenter.sh/capacity-type.'
                        items:
                          maxLength: 317
                          minLength: 1
                          pattern: ^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a label key, such as workload or example.com/team
                            rule: self.matches('^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$')
                        maxItems: 16
                        type: array
                        x-kubernetes-validations:
                        - message: 'no replacement node can have the same kubernetes.io/hostname: remove this label'
                          rule: self.all(key, key != 'kubernetes.io/hostname')
                    type: object
                  maxSurge:
                    description: 'How many nodes of a NodePool are replaced at a time, as a number or a percentage, capped at 100 nodes. The first node of each window is replaced alone, as a canary. Default: 1.'
                    maxLength: 5
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a number of nodes from 1 to 99999, or a percentage from 1% to 100%
                      rule: 'type(self) == int ? self > 0 && self < 100000 : self.matches(''^([1-9][0-9]*|[1-9][0-9]?%|100%)$'')'
                  maxUnavailable:
                    description: 'Must be 1. To replace more nodes at a time, set maxSurge. Default: 1.'
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: 'must be 1: for more nodes at a time, use surge.maxSurge'
                      rule: self == 1
                  provisioningEstimate:
                    description: 'The expected time until a replacement node is Ready. It is used in forecasts and in real decisions: how early nodes become due, when the remaining windows are too short to wait, and how long an urgent node waits for DaemonSets. Default: the shorter of 5m and readyTimeout.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  readyTimeout:
                    description: 'How long the replacement node may take to become Ready before the attempt is rolled back. Must be longer than 0. Default: 15m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                    - message: must be longer than 0, such as 15m
                      rule: self.matches('[1-9]')
                  retryBackoff:
                    description: 'The delay before a node is retried after a failed attempt. It doubles with each further failure, up to 8 times this value, and ends when the next window opens. It isn''t doubled in a node''s last window. Must be longer than 0. Default: 30m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                    - message: must be longer than 0, such as 30m
                      rule: self.matches('[1-9]')
                  settleTimeout:
                    description: 'How long the moved Pods of a node may take to become Ready, and must then stay Ready. 0s disables this wait, the protection of workloads that have not recovered, and the halt after a bad node image (AMI). Default: 10m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  wholeNodeReservation:
                    description: 'If true, the placeholder Pod requests a whole node, so that free room on an existing node can''t serve as the replacement. Default: false.'
                    type: boolean
                type: object
              suspend:
                description: 'If true, no rotation starts, and a rotation in flight waits before its drain. Default: false.'
                type: boolean
            required:
            - maintenanceWindows
            - nodePoolSelector
            type: object
          status:
            description: Reports whether the policy is valid, and the state of its NodePools. It is informational, and no rotation depends on it.
            properties:
              conditions:
                description: Contains the condition Ready, with the reason Accepted, Invalid or Conflict.
                items:
                  description: A condition of a policy.
                  properties:
                    lastTransitionTime:
                      description: The time at which the status last changed, in RFC 3339 format.
                      type: string
                    message:
                      description: A human-readable explanation, with the paths of invalid fields.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      format: int64
                      type: integer
                    reason:
                      description: The reason for the status. One of Accepted, Invalid or Conflict.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The type of the condition.
                      type: string
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              driftedNodes:
                description: The number of drifted nodes in the policy's NodePools.
                format: int64
                type: integer
              dueNodes:
                description: The number of nodes in the policy's NodePools that are due for replacement, for any reason.
                format: int64
                type: integer
              frozenNodePools:
                description: The number of the policy's NodePools that are frozen. It is absent if none is.
                format: int64
                type: integer
              haltedNodePools:
                description: The number of the policy's NodePools that are halted because Pods fail on new nodes. It is absent if none is.
                format: int64
                type: integer
              heldNodes:
                description: The number of due nodes that have karpenter.sh/do-not-disrupt, or could not be drained at the last check.
                format: int64
                type: integer
              matchedNodePools:
                description: The number of NodePools that this policy applies to.
                format: int64
                type: integer
              observedGeneration:
                description: The metadata.generation that this status is based on.
                format: int64
                type: integer
              rotatingNodePools:
                description: The number of the policy's NodePools with a rotation in flight.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: RotationPolicy
        type: object
    served: true
    storage: true
    subresources:
      status: {}
