# Operators can patch the CronJob and create placeholder Pods. These policies prevent them from running another image
# with the ServiceAccount of noderotation. Group members who can create CronJobs there are administrators, and are
# exempt.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-operate
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [batch]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [cronjobs]
  matchConditions:
    - name: is-only-an-operator
      expression: >-
        'noderotation:operators' in request.userInfo.groups
        && !authorizer.group('batch').resource('cronjobs').namespace(request.namespace).check('create').allowed()
    - name: may-run-as-a-pass
      expression: >-
        [object, oldObject].exists(version,
        version.spec.jobTemplate.spec.template.spec.?serviceAccountName.orValue('').contains('noderotation'))
  validations:
    - message: operators may only change spec.suspend
      expression: >-
        [dyn(object), dyn(oldObject)].all(version, version.spec.all(key, key == 'suspend'
        || dyn(object).spec[?key] == dyn(oldObject).spec[?key]))
        && ['annotations', 'finalizers', 'labels', 'ownerReferences'].all(field,
        dyn(object).metadata[?field] == dyn(oldObject).metadata[?field])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-operate
spec:
  policyName: noderotation-operate
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-operate-pods
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: is-only-an-operator
      expression: >-
        'noderotation:operators' in request.userInfo.groups
        && !authorizer.group('batch').resource('cronjobs').namespace(request.namespace).check('create').allowed()
  validations:
    - message: operators may not start Pods with the ServiceAccount of noderotation
      expression: "!object.spec.?serviceAccountName.orValue('').contains('noderotation')"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-operate-pods
spec:
  policyName: noderotation-operate-pods
  validationActions: [Deny]
