# For users who run noderotation from their own machine: everything except the CronJob, plus RBAC rules for two groups.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../without-cronjob
  - view.yaml
  - operate.yaml
  - admission.yaml
# view.yaml uses the name noderotation-view in two namespaces, and kustomize's `namespace` would make them collide. So
# the Role and RoleBinding in `default` are renamed here, not in the file, so that your patches find them by either
# name. Kustomize resolves a roleRef among all names that a Role has had, so the other Role needs a temporary name.
patches:
  - target: {kind: Role|RoleBinding, name: noderotation-view, namespace: default}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "noderotation-view-events"}]'
  - target: {kind: RoleBinding, name: noderotation-view, namespace: default}
    patch: '[{"op": "replace", "path": "/roleRef/name", "value": "noderotation-view-events"}]'
  - target: {kind: Role, name: noderotation-view, namespace: node-rotation-system}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "noderotation-view-passes"}]'
  - target: {kind: RoleBinding, name: noderotation-view, namespace: node-rotation-system}
    patch: '[{"op": "replace", "path": "/roleRef/name", "value": "noderotation-view-passes"}]'
  - target: {kind: Role, name: noderotation-view-passes}
    patch: '[{"op": "replace", "path": "/metadata/name", "value": "noderotation-view"}]'
