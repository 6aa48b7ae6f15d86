apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: noderotation-rollouts
  labels:
    app.kubernetes.io/name: noderotation
rules:
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, patch]
  # Find the namespaces that have opted in with a label.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list]
  # This resource does not exist. The admission policy below uses it to recognize holders of this role, whatever its
  # name.
  - apiGroups: [noderotation.io]
    resources: [rollouts]
    verbs: [start]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: noderotation-rollouts
  labels:
    app.kubernetes.io/name: noderotation
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: noderotation-rollouts
subjects:
  - kind: ServiceAccount
    name: noderotation
    namespace: node-rotation-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-rollouts
  labels:
    app.kubernetes.io/name: noderotation
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [deployments]
  matchConditions:
    # Administrators have this permission too. They are exempt because they can `update` the Deployment, and this role
    # can't.
    - name: has-only-this-role
      expression: >-
        authorizer.group('noderotation.io').resource('rollouts').namespace(request.namespace).check('start').allowed()
        && !authorizer.requestResource.check('update').allowed()
  variables:
    # `dyn` removes the type, so that the expressions can list all fields.
    - name: new
      expression: dyn(object)
    - name: old
      expression: dyn(oldObject)
    - name: annotations
      expression: variables.old.spec.template.metadata.?annotations.orValue({})
  validations:
    - message: "the Deployment must have opted in with noderotation.io/move: rollout in its Pod template or on its Namespace"
      expression: >-
        'noderotation.io/move' in variables.annotations
        ? variables.annotations['noderotation.io/move'] == 'rollout'
        : dyn(namespaceObject).metadata.?labels[?'noderotation.io/move'].orValue('') == 'rollout'
    - message: spec.strategy.type must be RollingUpdate if only the Namespace has opted in
      expression: >-
        'noderotation.io/move' in variables.annotations || variables.old.spec.strategy.type == 'RollingUpdate'
    - message: metadata must not be changed
      expression: >-
        ['annotations', 'labels', 'finalizers', 'ownerReferences'].all(field,
        variables.new.metadata[?field] == variables.old.metadata[?field])
    - message: spec must not be changed, except for the annotation noderotation.io/moved-at in the Pod template
      expression: >-
        variables.new.spec.template.spec == variables.old.spec.template.spec
        && [variables.new, variables.old].all(version,
        version.spec.all(key, key == 'template' || variables.new.spec[?key] == variables.old.spec[?key])
        && version.spec.template.metadata.all(key, key == 'annotations'
        || variables.new.spec.template.metadata[?key] == variables.old.spec.template.metadata[?key])
        && version.spec.template.metadata.?annotations.orValue({}).all(key, key == 'noderotation.io/moved-at'
        || variables.new.spec.template.metadata.?annotations[?key] == variables.old.spec.template.metadata.?annotations[?key]))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-rollouts
  labels:
    app.kubernetes.io/name: noderotation
spec:
  policyName: noderotation-rollouts
  validationActions: [Deny]
