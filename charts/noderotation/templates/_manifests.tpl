{{/*
The chart reads copies of kustomize's manifests, so each object is written once. Takes the context and a path, and returns
the objects of that file as a JSON array.
*/}}
{{- define "noderotation.read" -}}
{{- $path := print "manifests/" (last .) }}
{{- $text := (first .).Files.Get $path | required (print $path " is missing in the chart") }}
{{- $objects := list }}
{{- range splitList "\n---\n" $text }}
  {{- $objects = append $objects (fromYaml .) }}
{{- end }}
{{- toJson $objects }}
{{- end }}

{{/* Like noderotation.read, but returns the only object of a file. */}}
{{- define "noderotation.readOne" -}}
{{- include "noderotation.read" . | fromJsonArray | first | toJson }}
{{- end }}

{{/* The labels of every object, as JSON. */}}
{{- define "noderotation.labels" -}}
{{- $ofRelease := dict
  "app.kubernetes.io/name" "noderotation"
  "app.kubernetes.io/instance" .Release.Name
  "app.kubernetes.io/managed-by" .Release.Service
  "helm.sh/chart" (print .Chart.Name "-" .Chart.Version | replace "+" "_") }}
{{- merge dict .Values.additionalLabels $ofRelease | toJson }}
{{- end }}

{{/* Takes the context and an object, and prints it with the namespace, the ServiceAccount and the labels of the release. */}}
{{- define "noderotation.print" -}}
{{- $root := first . }}
{{- $object := last . }}
{{- if eq (get $object.metadata "namespace") "node-rotation-system" }}
  {{- $_ := set $object.metadata "namespace" $root.Release.Namespace }}
{{- end }}
{{- range $object.subjects }}
  {{- if eq .kind "ServiceAccount" }}
    {{- $_ := set . "name" $root.Values.serviceAccount.name }}
    {{- $_ := set . "namespace" $root.Release.Namespace }}
  {{- end }}
{{- end }}
{{- $labels := include "noderotation.labels" $root | fromJson }}
{{- $_ := set $object.metadata "labels" (merge dict ($object.metadata.labels | default dict) $labels) }}
---
{{ toYaml $object }}
{{- end }}

{{/* Takes the context and a path, and prints all objects of that file. */}}
{{- define "noderotation.printFile" -}}
{{- range include "noderotation.read" . | fromJsonArray }}
  {{- include "noderotation.print" (list (first $) .) }}
{{- end }}
{{- end }}

{{/* Takes a map and another one, and copies those fields of the second that aren't empty. */}}
{{- define "noderotation.override" -}}
{{- range $key, $value := last . }}
  {{- if $value }}
    {{- $_ := set (first $) $key $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes the name of a field and lists, and returns their entries as a JSON array. If two entries have the same value in that field, the later one wins. */}}
{{- define "noderotation.join" -}}
{{- $field := first . }}
{{- $joined := list }}
{{- range $entries := rest . }}
  {{- range $entry := $entries }}
    {{- $others := list }}
    {{- range $joined }}
      {{- if ne (get . $field) (get $entry $field) }}
        {{- $others = append $others . }}
      {{- end }}
    {{- end }}
    {{- $joined = append $others $entry }}
  {{- end }}
{{- end }}
{{- toJson $joined }}
{{- end }}
