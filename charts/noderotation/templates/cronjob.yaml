{{- $cronjob := include "noderotation.readOne" (list . "cronjob/cronjob.yaml") | fromJson }}
{{- $template := $cronjob.spec.jobTemplate.spec.template }}
{{- $pod := $template.spec }}
{{- $container := first $pod.containers }}

{{- include "noderotation.override" (list $cronjob.metadata .Values.cronJob) }}
{{- if ne .Values.cadence "1m" }}
  {{- $_ := set $cronjob.spec "schedule" (printf "*/%s * * * *" (trimSuffix "m" .Values.cadence)) }}
{{- end }}
{{- $_ := merge $template.metadata (dict "labels" .Values.podLabels "annotations" .Values.podAnnotations) }}

{{- $_ := set $pod "serviceAccountName" .Values.serviceAccount.name }}
{{- if .Values.eksAutoMode }}
  {{- $placement := include "noderotation.readOne" (list . "kustomize/components/eks-auto-mode/placement.yaml") | fromJson }}
  {{- include "noderotation.override" (list $pod $placement.spec.jobTemplate.spec.template.spec) }}
{{- end }}
{{- include "noderotation.override" (list $pod (pick .Values "affinity" "imagePullSecrets" "nodeSelector" "priorityClassName")) }}
{{- include "noderotation.override" (list $pod (dict "tolerations" (concat ($pod.tolerations | default list) .Values.tolerations))) }}

{{- $_ := set $container "image" (include "noderotation.image" .) }}
{{- include "noderotation.override" (list $container (dict "imagePullPolicy" .Values.image.pullPolicy "resources" .Values.resources)) }}

{{- $env := concat $container.env (include "noderotation.env" . | fromJsonArray) }}
{{- $mounts := $container.volumeMounts }}
{{- $volumes := $pod.volumes }}
{{- if .Values.webhook.enabled }}
  {{- $component := include "noderotation.readOne" (list . "kustomize/components/webhook/kustomization.yaml") | fromJson }}
  {{- $patch := (fromYaml (first $component.patches).patch).spec.jobTemplate.spec.template.spec }}
  {{- $env = concat $env (first $patch.containers).env }}
  {{- $mounts = concat $mounts (first $patch.containers).volumeMounts }}
  {{- $volumes = concat $volumes $patch.volumes }}
{{- end }}
{{- $_ := set $container "env" (concat $env .Values.extraEnv) }}
{{- $_ := set $container "volumeMounts" (concat $mounts .Values.extraVolumeMounts) }}
{{- $_ := set $pod "volumes" (concat $volumes .Values.extraVolumes) }}

{{- include "noderotation.print" (list . $cronjob) }}
