{{- include "noderotation.defaults" . }}
{{- if .Values.monitoring.enabled }}
{{- if not (or .Values.pushgateway.enabled .Values.pushgateway.url) }}
  {{- fail "monitoring.enabled needs metrics: set pushgateway.enabled or pushgateway.url" }}
{{- end }}

{{- $rule := include "noderotation.readOne" (list . "kustomize/overlays/monitoring/prometheusrule.yaml") | fromJson }}
{{- range (first $rule.spec.groups).rules }}
  {{- $page := trimPrefix "docs" .annotations.runbook_url }}
  {{- $_ := set .annotations "runbook_url" (print (trimSuffix "/" $.Values.monitoring.runbookUrl) $page) }}
  {{- /* If one Prometheus monitors several clusters, the metric of another cluster would keep this alert from firing. */}}
  {{- if and (eq .alert "NoderotationPassAbsent") $.Values.cluster (not (include "noderotation.hasExtraEnv" (list $ "NODEROTATION_GROUPING"))) }}
    {{- $_ := set . "expr" (replace "_seconds " (printf "_seconds{cluster=%q} " $.Values.cluster) .expr) }}
  {{- end }}
{{- end }}
{{- include "noderotation.print" (list . $rule) }}

{{- if .Values.pushgateway.enabled }}
  {{- include "noderotation.printFile" (list . "kustomize/overlays/monitoring/servicemonitor.yaml") }}
{{- end }}

{{- $metadata := dict "name" "noderotation-dashboard" "namespace" .Release.Namespace "labels" (dict "grafana_dashboard" "1") }}
{{- $data := dict "noderotation.json" (.Files.Get "manifests/kustomize/overlays/monitoring/dashboard.json") }}
{{- include "noderotation.print" (list . (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data)) }}
{{- end }}
