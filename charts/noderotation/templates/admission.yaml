{{- include "noderotation.defaults" . }}
{{- $name := .Values.serviceAccount.name }}
{{- $isAPass := printf "request.userInfo.username == 'system:serviceaccount:%s:%s'" .Release.Namespace $name }}
{{- range include "noderotation.read" (list . "kustomize/without-cronjob/admission.yaml") | fromJsonArray }}
  {{- if ne $name "noderotation" }}
    {{- range .spec.matchConditions }}
      {{- $_ := set . "expression" $isAPass }}
    {{- end }}
  {{- end }}
  {{- if and $.Values.rollouts.enabled (eq .kind "ValidatingAdmissionPolicy") (eq .metadata.name "noderotation-events") }}
    {{- $component := include "noderotation.readOne" (list $ "kustomize/components/rollouts/kustomization.yaml") | fromJson }}
    {{- $operation := (last $component.patches).patch | fromYamlArray | first }}
    {{- $_ := set .spec "validations" $operation.value }}
  {{- end }}
  {{- include "noderotation.print" (list $ .) }}
{{- end }}
---
# Helm creates a namespace without a Pod Security level. A stolen token could start a privileged Pod there.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: noderotation-pod-security
  labels: {{ include "noderotation.labels" $ }}
spec:
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: pod-security.kubernetes.io/enforce, operator: NotIn, values: [restricted]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: is-a-pass
      expression: {{ $isAPass | quote }}
  variables:
    - name: containers
      expression: dyn(object.spec.containers) + object.spec.?initContainers.orValue([])
  validations:
    - message: spec.securityContext must be that of a placeholder Pod, unless the namespace enforces the Pod Security level restricted
      expression: >-
        object.spec.securityContext.?runAsNonRoot.orValue(false)
        && object.spec.securityContext.?seccompProfile.?type.orValue('') == 'RuntimeDefault'
        && dyn(object.spec.securityContext).all(key, key in ['fsGroup', 'runAsGroup', 'runAsNonRoot', 'runAsUser', 'seccompProfile'])
    - message: securityContext of a container must be that of a placeholder Pod, unless the namespace enforces the Pod Security level restricted
      expression: >-
        variables.containers.all(container, !container.?securityContext.?allowPrivilegeEscalation.orValue(true)
        && container.securityContext.?capabilities.?drop.orValue([]) == ['ALL'] && !has(container.securityContext.capabilities.add)
        && dyn(container.securityContext).all(key, key in ['allowPrivilegeEscalation', 'capabilities', 'readOnlyRootFilesystem']))
    - message: a container must have no ports, unless the namespace enforces the Pod Security level restricted
      expression: variables.containers.all(container, !has(container.ports))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: noderotation-pod-security
  labels: {{ include "noderotation.labels" $ }}
spec:
  policyName: noderotation-pod-security
  validationActions: [Deny]
