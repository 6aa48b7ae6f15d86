{{- include "noderotation.printFile" (list . "kustomize/without-cronjob/priorityclasses.yaml") }}
