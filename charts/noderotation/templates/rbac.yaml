{{- $account := include "noderotation.read" (list . "kustomize/without-cronjob/serviceaccount.yaml") | fromJsonArray | first }}
{{- include "noderotation.override" (list $account.metadata .Values.serviceAccount) }}
{{- include "noderotation.print" (list . $account) }}
{{- include "noderotation.printFile" (list . "kustomize/without-cronjob/rbac.yaml") }}
{{- if .Values.rollouts.enabled }}
  {{- include "noderotation.printFile" (list . "kustomize/components/rollouts/rights.yaml") }}
{{- end }}
