{{- include "noderotation.defaults" . }}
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
  {{- $_ := mergeOverwrite $pod $placement.spec.jobTemplate.spec.template.spec }}
{{- end }}
{{- $antiAffinity := $pod.affinity.podAntiAffinity }}
{{- include "noderotation.override" (list $pod (pick .Values "affinity" "imagePullSecrets" "nodeSelector" "priorityClassName")) }}
{{- $_ := set $pod "affinity" (merge dict $pod.affinity (dict "podAntiAffinity" $antiAffinity)) }}
{{- /* The toleration of our own taint stays last, so that it shifts no index in a post-renderer's patch. */}}
{{- $_ := set $pod "tolerations" (concat (initial $pod.tolerations) (.Values.tolerations | default list) (list (last $pod.tolerations))) }}

{{- $_ := set $container "image" (include "noderotation.image" .) }}
{{- include "noderotation.override" (list $container (dict "imagePullPolicy" .Values.image.pullPolicy "resources" .Values.resources)) }}

{{- $env := initial $container.env }}
{{- $mounts := $container.volumeMounts }}
{{- $volumes := $pod.volumes }}
{{- $components := dict
  "kustomize/components/prometheus/kustomization.yaml" .Values.prometheus.url
  "kustomize/components/webhook/kustomization.yaml" .Values.webhook.enabled }}
{{- range $path, $isUsed := $components }}
  {{- if $isUsed }}
    {{- $component := include "noderotation.readOne" (list $ $path) | fromJson }}
    {{- $patch := (fromYaml (first $component.patches).patch).spec.jobTemplate.spec.template.spec }}
    {{- $env = concat $env (first $patch.containers).env }}
    {{- $mounts = concat $mounts (first $patch.containers).volumeMounts }}
    {{- $volumes = concat $volumes $patch.volumes }}
  {{- end }}
{{- end }}
{{- $settings := include "noderotation.env" . | fromJsonArray }}
{{- $env = include "noderotation.join" (list "name" $env $settings .Values.extraEnv) | fromJsonArray }}
{{- /* NODEROTATION_LINGER stays last as well, unless extraEnv sets it. */}}
{{- $linger := last $container.env }}
{{- if not (contains (quote $linger.name) (toJson $env)) }}
  {{- $env = append $env $linger }}
{{- end }}
{{- $_ := set $container "env" $env }}
{{- $_ := set $container "volumeMounts" (include "noderotation.join" (list "mountPath" $mounts .Values.extraVolumeMounts) | fromJsonArray) }}
{{- $_ := set $pod "volumes" (include "noderotation.join" (list "name" $volumes .Values.extraVolumes) | fromJsonArray) }}

{{- include "noderotation.print" (list . $cronjob) }}
