{{- include "noderotation.defaults" . }}
{{- range $name, $spec := .Values.policies }}
  {{- if and $spec.pauseWhile (not $.Values.prometheus.url) (not (include "noderotation.hasExtraEnv" (list $ "NODEROTATION_PROMETHEUS"))) }}
    {{- fail (printf "policies.%s.pauseWhile needs prometheus.url: without it, the query fails, which blocks rotations" $name) }}
  {{- end }}
  {{- $policy := dict "apiVersion" "noderotation.io/v1alpha1" "kind" "RotationPolicy" "metadata" (dict "name" $name) "spec" $spec }}
  {{- include "noderotation.print" (list $ $policy) }}
{{- end }}
