{{/* Returns the environment variables that the values imply, as a JSON array. */}}
{{- define "noderotation.env" -}}
{{- $pushgateway := .Values.pushgateway.url }}
{{- if and $pushgateway .Values.pushgateway.enabled }}
  {{- fail "pushgateway.url and pushgateway.enabled are both set: set url to use an existing Pushgateway, or enabled to install one" }}
{{- else if .Values.pushgateway.enabled }}
  {{- $pushgateway = printf "http://noderotation-pushgateway.%s.svc:9091" .Release.Namespace }}
{{- end }}
{{- $secrets := list }}
{{- range .Values.imagePullSecrets }}
  {{- $secrets = append $secrets .name }}
{{- end }}
{{- $settings := dict
  "CADENCE" (ternary "" .Values.cadence (eq .Values.cadence "1m"))
  "DRAINS" .Values.drains.enabled
  "GROUPING" (and .Values.cluster (print "cluster=" .Values.cluster))
  "IMAGE_PULL_SECRET" (join "," $secrets)
  "MAX_IN_FLIGHT" (int .Values.maxInFlight)
  "PLACEHOLDER_IMAGE" .Values.placeholder.image
  "PROMETHEUS" .Values.prometheus.url
  "PUSHGATEWAY" $pushgateway
  "ROLLOUTS" .Values.rollouts.enabled }}
{{- $env := list }}
{{- range $name, $value := $settings }}
  {{- if $value }}
    {{- $env = append $env (dict "name" (print "NODEROTATION_" $name) "value" (toString $value)) }}
  {{- end }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{- define "noderotation.image" -}}
{{- with .Values.image }}
  {{- .repository }}:{{ .tag | default $.Chart.AppVersion }}
  {{- if and .digest (not .tag) }}@{{ .digest }}{{ end }}
{{- end }}
{{- end }}
