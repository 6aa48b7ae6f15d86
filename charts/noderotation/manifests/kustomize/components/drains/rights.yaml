apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: noderotation-drains
  labels:
    app.kubernetes.io/name: noderotation
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch]
  # This resource does not exist. The admission policy below uses it to recognize holders of this role, whatever its
  # name.
  - apiGroups: [noderotation.io]
    resources: [drains]
    verbs: [start]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: noderotation-drains
  labels:
    app.kubernetes.io/name: noderotation
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: noderotation-drains
subjects:
  - kind: ServiceAccount
    name: noderotation
    namespace: node-rotation-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-drains
  labels:
    app.kubernetes.io/name: noderotation
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [pods]
  matchConditions:
    # Administrators have this permission too. They are exempt because they can `update` the Pod, and this role can't.
    - name: has-only-this-role
      expression: >-
        authorizer.group('noderotation.io').resource('drains').namespace(request.namespace).check('start').allowed()
        && !authorizer.requestResource.check('update').allowed()
  variables:
    # `dyn` removes the type, so that the expressions can list all fields.
    - name: new
      expression: dyn(object)
    - name: old
      expression: dyn(oldObject)
  validations:
    - message: "the Pod must have opted in with the annotation noderotation.io/move: drain"
      expression: variables.old.metadata.?annotations[?'noderotation.io/move'].orValue('') == 'drain'
    - message: spec must not be changed
      expression: variables.new.spec == variables.old.spec
    - message: metadata must not be changed, except to remove the annotation karpenter.sh/do-not-disrupt
      expression: >-
        !variables.new.metadata.?annotations[?'karpenter.sh/do-not-disrupt'].hasValue()
        && [variables.new, variables.old].all(version,
        version.metadata.all(key, key in ['annotations', 'managedFields'] || variables.new.metadata[?key] == variables.old.metadata[?key])
        && version.metadata.?annotations.orValue({}).all(key, key == 'karpenter.sh/do-not-disrupt'
        || variables.new.metadata.?annotations[?key] == variables.old.metadata.?annotations[?key]))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-drains
  labels:
    app.kubernetes.io/name: noderotation
spec:
  policyName: noderotation-drains
  validationActions: [Deny]
