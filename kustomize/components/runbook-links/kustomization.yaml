# Links alerts to the runbook at `runbook` in the settings (../README.md). Requires the overlay `monitoring`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
replacements:
  - source: {kind: ConfigMap, name: noderotation-settings, fieldPath: data.runbook}
    targets:
      - select: {kind: PrometheusRule, name: noderotation}
        fieldPaths: ["spec.groups.*.rules.*.annotations.runbook_url"]
        options: {delimiter: "/runbook.md#", index: 0}
