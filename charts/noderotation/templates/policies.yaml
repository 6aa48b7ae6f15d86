{{- range $name, $spec := .Values.policies }}
  {{- $policy := dict "apiVersion" "noderotation.io/v1alpha1" "kind" "RotationPolicy" "metadata" (dict "name" $name) "spec" $spec }}
  {{- include "noderotation.print" (list $ $policy) }}
{{- end }}
