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
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Replaces the nodes of the NodePools it selects before they expire, inside maintenance windows, make-before-break.
        properties:
          spec:
            description: Says which NodePools are rotated, when, and how. The most specific selector that matches a NodePool governs it.
            properties:
              ageThreshold:
                description: |-
                  The age past which a node is replaced: `auto` derives it from the node's own lifetime and the windows; a duration
                  (such as 10d or 240h) overrides that. Default: auto.
                maxLength: 32
                pattern: ^(auto|(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+)$
                type: string
                x-kubernetes-validations:
                - message: must be auto, or days, hours, minutes and seconds, such as 10d or 240h
                  rule: self.matches('^(auto|(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+)$')
              blackouts:
                description: 'Days on which nothing starts, whatever the windows say. Default: none.'
                items:
                  description: Days on which nothing starts.
                  properties:
                    from:
                      description: The first day, "YYYY-MM-DD".
                      maxLength: 10
                      pattern: ^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$
                      type: string
                      x-kubernetes-validations:
                      - message: must be a day as "YYYY-MM-DD", such as "2026-12-19"
                        rule: self.matches('^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$')
                      - message: February has no 29th in that year
                        rule: '!self.endsWith(''-02-29'') || int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || int(self.substring(0, 4)) % 400 == 0)'
                    reason:
                      description: 'Why, for people. Default: none.'
                      maxLength: 256
                      type: string
                    timezone:
                      description: 'The zone its days are in: a name of the IANA database, such as Europe/Berlin or UTC. PST and UTC+2 are none.'
                      maxLength: 64
                      minLength: 1
                      pattern: ^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$
                      type: string
                      x-kubernetes-validations:
                      - message: must be an IANA zone name, such as Europe/Berlin or UTC
                        rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                    to:
                      description: The last day, "YYYY-MM-DD"; it is part of the blackout.
                      maxLength: 10
                      pattern: ^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$
                      type: string
                      x-kubernetes-validations:
                      - message: must be a day as "YYYY-MM-DD", such as "2026-12-19"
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
                description: 'Whether Karpenter may replace drifted nodes only while a rotation may start. Default: false.'
                type: boolean
              maintenanceWindows:
                description: 'When rotations may start: inside any of these windows.'
                items:
                  description: A time of the week during which rotations may start.
                  properties:
                    days:
                      description: 'The days on which it starts: Mon, Tue, Wed, Thu, Fri, Sat, Sun, or ranges such as Mon-Fri.'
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
                      description: 'The first minute after it, "HH:MM" from "00:00" to "24:00". Not later than start: on the next day.'
                      maxLength: 5
                      pattern: ^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$
                      type: string
                      x-kubernetes-validations:
                      - message: must be "HH:MM" with two digits each, from "00:00" to "24:00"
                        rule: self.matches('^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$')
                    start:
                      description: Its first minute, "HH:MM" from "00:00" to "23:59".
                      maxLength: 5
                      pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                      type: string
                      x-kubernetes-validations:
                      - message: must be "HH:MM" with two digits each, from "00:00" to "23:59"
                        rule: self.matches('^([01][0-9]|2[0-3]):[0-5][0-9]$')
                    timezone:
                      description: 'The zone its times are in: a name of the IANA database, such as Europe/Berlin or UTC. PST and UTC+2 are none.'
                      maxLength: 64
                      minLength: 1
                      pattern: ^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$
                      type: string
                      x-kubernetes-validations:
                      - message: must be an IANA zone name, such as Europe/Berlin or UTC
                        rule: self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$')
                  required:
                  - days
                  - end
                  - start
                  - timezone
                  type: object
                  x-kubernetes-validations:
                  - message: end must be another time than start; a whole day is "00:00" to "24:00"
                    rule: self.start != self.end
                maxItems: 64
                minItems: 1
                type: array
              maxAge:
                description: 'The age that no node should pass, such as 21d. Nodes are due early enough for it, but nothing is forced. Default: none.'
                maxLength: 32
                pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                type: string
                x-kubernetes-validations:
                - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                  rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                - message: must be longer than 0, such as 21d
                  rule: self.matches('[1-9]')
              minRotationChances:
                description: 'How many windows a node gets to be replaced in before its deadline. Default: 2.'
                format: int64
                minimum: 1.0
                type: integer
              nodePoolSelector:
                description: |-
                  The NodePools it selects, by their labels. {} selects every NodePool. Of several policies that match, the one with the most
                  constraints governs; equally many are a conflict, and nothing starts.
                properties:
                  matchExpressions:
                    description: Further constraints; all must hold.
                    items:
                      description: One constraint of a label selector.
                      properties:
                        key:
                          description: The label.
                          maxLength: 317
                          minLength: 1
                          pattern: ^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a label key, such as workload or example.com/team
                            rule: self.matches('^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$')
                        operator:
                          description: How it is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: The values it is compared with.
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
                    description: Labels that must have exactly these values.
                    type: object
                type: object
              pauseWhile:
                description: |-
                  A query in PromQL: nothing starts while it has a result, or can't be evaluated, unless nodes would expire.
                  Passes need --prometheus. Default: none.
                maxLength: 1024
                minLength: 1
                type: string
              prePull:
                description: 'Reserved: pulling images ahead is not supported.'
                properties:
                  enabled:
                    description: 'Only false. Default: false.'
                    type: boolean
                    x-kubernetes-validations:
                    - message: 'must be false: pulling images ahead is not supported'
                      rule: self == false
                type: object
              replaceDrifted:
                description: 'Whether a drifted node is due, and goes by placeholder. The NodePool needs a budget that forbids drift. Default: false.'
                type: boolean
              surge:
                description: How a node is replaced.
                properties:
                  atOnce:
                    description: 'Nodes that Karpenter replaces at a time, also for driftInWindows: a number, or a share of the pool. Default: 10%.'
                    maxLength: 5
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a number of nodes from 1 to 99999, or a share from 1% to 100%
                      rule: 'type(self) == int ? self > 0 && self < 100000 : self.matches(''^([1-9][0-9]*|[1-9][0-9]?%|100%)$'')'
                  by:
                    description: |-
                      Placeholder replaces maxSurge nodes of a pool at a time. Karpenter replaces atOnce nodes, as if they had drifted.
                      Default: Placeholder.
                    enum:
                    - Placeholder
                    - Karpenter
                    type: string
                  cooldownAfter:
                    description: 'How long nothing starts after a success, in its slot of maxSurge; may be 0s. Default: 10m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  drainEstimate:
                    description: |-
                      How long a drain is expected to take, for forecasts only. Default: the shorter of 10m and the pool's
                      terminationGracePeriod.
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  drainTimeout:
                    description: 'Stands for the terminationGracePeriod of a pool that sets none. Default: 1h.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  failurePause:
                    description: 'How long nothing starts on a pool after a failure. Default: the longer of 10m and cooldownAfter.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  forcefulFallback:
                    description: For a node whose deadline is too near for a surge.
                    properties:
                      enabled:
                        description: 'Whether such a node is drained inside the window without a replacement at hand. Default: false.'
                        type: boolean
                    type: object
                  matchNodeRequirements:
                    description: Which labels of the old node its replacement must, or should, have too.
                    properties:
                      preferred:
                        description: 'Labels the replacement should have with the same values. Default: none.'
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
                        - message: 'kubernetes.io/hostname names the very node that is to be replaced: leave it out'
                          rule: self.all(key, key != 'kubernetes.io/hostname')
                      required:
                        description: |-
                          Labels the replacement must have with the same values; [] is none, on purpose. If unset, zone and
                          capacity type become preferences after a lack of capacity.
                          Default: topology.kubernetes.io/zone, kubernetes.io/arch, karpenter.sh/capacity-type.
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
                        - message: 'kubernetes.io/hostname names the very node that is to be replaced: leave it out'
                          rule: self.all(key, key != 'kubernetes.io/hostname')
                    type: object
                  maxSurge:
                    description: |-
                      Nodes of a pool that placeholders replace at a time: a number, or a share of the pool. More than 100 count as 100.
                      The first node of a window goes alone. Default: 1.
                    maxLength: 5
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a number of nodes from 1 to 99999, or a share from 1% to 100%
                      rule: 'type(self) == int ? self > 0 && self < 100000 : self.matches(''^([1-9][0-9]*|[1-9][0-9]?%|100%)$'')'
                  maxUnavailable:
                    description: 'Only 1. For more nodes at a time, set maxSurge. Default: 1.'
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: 'must be 1: for more nodes at a time, use surge.maxSurge'
                      rule: self == 1
                  provisioningEstimate:
                    description: 'How long a replacement is expected to take, for forecasts only. Default: the shorter of 5m and readyTimeout.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  readyTimeout:
                    description: 'How long a replacement may take to become Ready before the attempt is rolled back; longer than 0. Default: 15m.'
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                    - message: must be longer than 0, such as 15m
                      rule: self.matches('[1-9]')
                  retryBackoff:
                    description: |-
                      How long a node is left alone after its first failed attempt; doubled with each further one, up to eight times; longer
                      than 0. Default: 30m.
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                    - message: must be longer than 0, such as 30m
                      rule: self.matches('[1-9]')
                  settleTimeout:
                    description: |-
                      How long the next node waits for the Pods of a drain to be Ready again. 0s: no wait, no protection of workloads
                      that aren't back, and no stop for bad nodes. Default: 10m.
                    maxLength: 32
                    pattern: ^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h
                      rule: self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$')
                  wholeNodeReservation:
                    description: 'Whether the replacement is a whole empty node, so that a part-filled one can''t stand in for it. Default: false.'
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: 'cooldownAfter doesn''t apply with by: Karpenter: remove it'
                  rule: '!(has(self.cooldownAfter) && has(self.by) && self.by == ''Karpenter'')'
                - message: 'matchNodeRequirements doesn''t apply with by: Karpenter: remove it'
                  rule: '!(has(self.matchNodeRequirements) && has(self.by) && self.by == ''Karpenter'')'
                - message: 'maxSurge doesn''t apply with by: Karpenter: remove it'
                  rule: '!(has(self.maxSurge) && has(self.by) && self.by == ''Karpenter'')'
                - message: 'wholeNodeReservation doesn''t apply with by: Karpenter: remove it'
                  rule: '!(has(self.wholeNodeReservation) && has(self.by) && self.by == ''Karpenter'')'
              suspend:
                description: 'Whether every start is stopped; a rotation in flight goes on. Default: false.'
                type: boolean
            required:
            - maintenanceWindows
            - nodePoolSelector
            type: object
            x-kubernetes-validations:
            - message: 'replaceDrifted and driftInWindows exclude each other: remove one'
              rule: '!(has(self.replaceDrifted) && self.replaceDrifted && has(self.driftInWindows) && self.driftInWindows)'
            - message: 'replaceDrifted doesn''t apply with surge.by: Karpenter: use driftInWindows, or by: Placeholder'
              rule: '!(has(self.replaceDrifted) && self.replaceDrifted && has(self.surge) && has(self.surge.by) && self.surge.by == ''Karpenter'')'
          status:
            description: 'What a policy governs, and whether it can be used. Observational: no rotation depends on it.'
            properties:
              conditions:
                description: '`Ready`, with the reason Accepted, Invalid or Conflict.'
                items:
                  description: A condition of a policy.
                  properties:
                    lastTransitionTime:
                      description: Since when it has this status, RFC 3339.
                      type: string
                    message:
                      description: Why, with the fields' paths.
                      type: string
                    observedGeneration:
                      description: The generation of the spec that it is about.
                      format: int64
                      type: integer
                    reason:
                      description: 'Why, in a word: `Accepted`, `Invalid` or `Conflict`.'
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: Which condition.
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
                description: How many nodes of its NodePools are drifted.
                format: int64
                type: integer
              dueNodes:
                description: How many nodes of its NodePools are due, for any reason.
                format: int64
                type: integer
              heldNodes:
                description: How many due nodes are protected, or could not be drained when a pass last tried.
                format: int64
                type: integer
              matchedNodePools:
                description: How many NodePools it governs.
                format: int64
                type: integer
              observedGeneration:
                description: The generation of the spec that this status is about.
                format: int64
                type: integer
              rotatingNodePools:
                description: How many of those have a rotation in flight.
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
