# Everything except the CronJob: the CRD, the namespace, the RBAC rules, and the PriorityClasses.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
  - pairs:
      app.kubernetes.io/name: noderotation
resources:
  - ../../crds
  - namespace.yaml
  - serviceaccount.yaml
  - rbac.yaml
  - admission.yaml
  - priorityclasses.yaml
configurations:
  - names.yaml
