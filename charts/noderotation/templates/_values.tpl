{{/*
`null` means unset. Helm removes the default of such a value, so each template first restores the defaults that it requires.
*/}}
{{- define "noderotation.defaults" -}}
{{- include "noderotation.dropNulls" .Values }}
{{- range list "additionalLabels" "cronJob" "drains" "people" "placeholder" "podAnnotations" "podLabels" "prometheus" "rollouts" "webhook" }}
  {{- $_ := set $.Values . (get $.Values . | default dict) }}
{{- end }}
{{- $_ := merge .Values (dict
  "cadence" "1m"
  "image" (dict "repository" "noderotation")
  "monitoring" (dict "runbookUrl" "docs")
  "pushgateway" (dict "networkPolicy" dict)
  "serviceAccount" (dict "name" "noderotation")) }}
{{- end }}

{{- define "noderotation.dropNulls" -}}
{{- range $key, $value := . }}
  {{- if kindIs "invalid" $value }}
    {{- $_ := unset $ $key }}
  {{- else if kindIs "map" $value }}
    {{- include "noderotation.dropNulls" $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes the context and the name of a variable. Prints something if `extraEnv` has it. */}}
{{- define "noderotation.hasExtraEnv" -}}
{{- range (first .).Values.extraEnv }}
  {{- if eq (get . "name") (last $) }}true{{ end }}
{{- end }}
{{- end }}
