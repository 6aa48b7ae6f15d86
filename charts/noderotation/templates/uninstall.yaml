{{- include "noderotation.defaults" . }}
# Only a pass can revert cordons and taints, so the CronJob must outlive the policies. `helm uninstall` first creates
# this ConfigMap, and the two admission policies reject it with instructions. No Pod runs, so it can't hang.
apiVersion: v1
kind: ConfigMap
metadata:
  name: noderotation-uninstall
  labels: {{ include "noderotation.labels" $ }}
  namespace: {{ .Release.Namespace | quote }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- $wayOut := "To keep the release, run `helm rollback` to its last revision. With Flux or Argo CD, see docs/uninstall.md" }}
{{- range $check := list "policies" "pools" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-uninstall-{{ $check }}
  labels: {{ include "noderotation.labels" $ }}
spec:
  # Karpenter may have been removed first.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [configmaps]
        resourceNames: [noderotation-uninstall]
  {{- if eq $check "policies" }}
  paramKind: {apiVersion: noderotation.io/v1alpha1, kind: RotationPolicy}
  validations:
    - expression: "false"
      message: >-
        nothing was removed. First run `kubectl delete rotationpolicies --all`, and remove your disruption budgets for
        replaceDrifted. Then uninstall again. {{ $wayOut }}
  {{- else }}
  paramKind: {apiVersion: karpenter.sh/v1, kind: NodePool}
  validations:
    - expression: >-
        ['active-rotation', 'marks', 'moved-workloads'].all(key, !params.metadata.?annotations[?('noderotation.io/' + key)].hasValue())
      messageExpression: >-
        'nothing was removed. NodePool ' + params.metadata.name + ' still has a rotation in progress.'
        + ' Run `kubectl delete rotationpolicies --all`, remove your disruption budgets for replaceDrifted, and wait for the next passes.'
        + ' {{ $wayOut }}'
    # No pass removes the disruption budgets of earlier versions, which block drift.
    - expression: >-
        !params.metadata.?annotations[?'noderotation.io/drift-budgets'].hasValue()
        && params.spec.?disruption.?budgets.orValue([]).all(budget, budget.?duration.orValue('') != '7997h37m0s')
      messageExpression: >-
        'nothing was removed. NodePool ' + params.metadata.name + ' has disruption budgets from an earlier version of noderotation.'
        + ' Run the commands that docs/held-drift.sh prints, and wait for the next pass. {{ $wayOut }}'
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-uninstall-{{ $check }}
  labels: {{ include "noderotation.labels" $ }}
spec:
  policyName: noderotation-uninstall-{{ $check }}
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
