# Only the CronJob. kustomize/base adds the RBAC rules and the CRD that it needs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - cronjob.yaml
