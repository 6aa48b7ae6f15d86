# Restrictions that RBAC can't express, to limit the damage from a stolen token. They apply only to the ServiceAccount
# of noderotation. Kustomize doesn't rewrite CEL expressions, so any namespace matches. With a name prefix or suffix,
# the ServiceAccount is recognized by its permissions: it can patch the status of RotationPolicies, but not the
# policies.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodes]
      - apiGroups: [karpenter.sh]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodepools, nodeclaims]
  matchConditions:
    - name: is-a-pass
      expression: >-
        request.userInfo.username.matches('^system:serviceaccount:[^:]+:noderotation$')
        || request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*noderotation')
        && authorizer.group('noderotation.io').resource('rotationpolicies').subresource('status').check('patch').allowed()
        && !authorizer.group('noderotation.io').resource('rotationpolicies').check('patch').allowed()
  variables:
    # `dyn` removes the type, so that the expressions can list all fields.
    - name: new
      expression: dyn(object)
    - name: old
      expression: dyn(oldObject)
  validations:
    - message: spec must not be changed, except for the cordon and taints of a Node
      expression: >-
        [variables.new, variables.old].all(version, version.spec.all(key, key in ['unschedulable', 'taints']
        || variables.new.spec[?key] == variables.old.spec[?key]))
    - message: metadata.finalizers and metadata.ownerReferences must not be changed
      expression: >-
        ['finalizers', 'ownerReferences'].all(field, variables.new.metadata[?field] == variables.old.metadata[?field])
    - message: metadata.annotations and metadata.labels must not be changed, except for noderotation.io/* and karpenter.sh/do-not-disrupt
      expression: >-
        ['annotations', 'labels'].all(field, [variables.new, variables.old].all(version,
        version.metadata[?field].orValue({}).all(key, key.startsWith('noderotation.io/') || key == 'karpenter.sh/do-not-disrupt'
        || variables.new.metadata[?field][?key] == variables.old.metadata[?field][?key])))
    - message: spec must not be changed, except for the taint noderotation.io/due:PreferNoSchedule
      expression: >-
        [[variables.new, variables.old].map(version, version.spec.?taints.orValue([])
        .filter(taint, taint.key != 'noderotation.io/due' || taint.effect != 'PreferNoSchedule'))].all(both, both[0] == both[1])
    # Users are told to remove the disruption budgets that this annotation of earlier versions lists.
    - message: noderotation.io/drift-budgets may only be removed
      expression: >-
        variables.new.metadata.?annotations[?'noderotation.io/drift-budgets'].orValue('')
        in ['', variables.old.metadata.?annotations[?'noderotation.io/drift-budgets'].orValue('')]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation
spec:
  policyName: noderotation
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-placeholders
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: is-a-pass
      expression: >-
        request.userInfo.username.matches('^system:serviceaccount:[^:]+:noderotation$')
        || request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*noderotation')
        && authorizer.group('noderotation.io').resource('rotationpolicies').subresource('status').check('patch').allowed()
        && !authorizer.group('noderotation.io').resource('rotationpolicies').check('patch').allowed()
  validations:
    - message: spec.serviceAccountName must be default, which has no permissions
      expression: object.spec.serviceAccountName == 'default'
    # A token would be a projected volume. The allowed types are for admission webhooks that add volumes to every Pod.
    - message: spec.volumes may only have the types configMap, downwardAPI and emptyDir
      expression: >-
        object.spec.?volumes.orValue([]).all(volume, has(volume.configMap) || has(volume.downwardAPI) || has(volume.emptyDir))
    - message: env and envFrom of a container must not read Secrets
      expression: >-
        (dyn(object.spec.containers) + object.spec.?initContainers.orValue([])).all(container,
        container.?envFrom.orValue([]).all(source, !has(source.secretRef))
        && container.?env.orValue([]).all(variable, !variable.?valueFrom.?secretKeyRef.hasValue()))
    # Preemption may ignore PodDisruptionBudgets.
    - message: spec.priorityClassName must be noderotation-surge, which preempts no Pod
      expression: object.spec.?priorityClassName.orValue('').contains('noderotation-surge')
    - message: spec must not have hostIPC, hostNetwork, hostPID or nodeName
      expression: "['hostIPC', 'hostNetwork', 'hostPID', 'nodeName'].all(field, !(field in dyn(object.spec)))"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-placeholders
spec:
  policyName: noderotation-placeholders
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-events
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [events.k8s.io]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [events]
  matchConditions:
    - name: is-a-pass
      expression: >-
        request.userInfo.username.matches('^system:serviceaccount:[^:]+:noderotation$')
        || request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*noderotation')
        && authorizer.group('noderotation.io').resource('rotationpolicies').subresource('status').check('patch').allowed()
        && !authorizer.group('noderotation.io').resource('rotationpolicies').check('patch').allowed()
  variables:
    - name: isAboutAnEviction
      expression: >-
        object.?reason.orValue('') == 'EvictedByRotation' && object.?type.orValue('') == 'Normal'
        && object.?reportingController.orValue('') == 'noderotation.io/noderotation'
  # The component `rollouts` replaces these.
  validations:
    - message: metadata.namespace must be default, unless the Event is noderotation's EvictedByRotation
      expression: request.namespace == 'default' || variables.isAboutAnEviction
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-events
spec:
  policyName: noderotation-events
  validationActions: [Deny]
