#!/usr/bin/env bash
# Removes noderotation's changes from the cluster of the current context, and restores your own values. Needs kubectl and jq.
# Run it after an uninstall (uninstall.md).
set -euo pipefail

has() { kubectl get "$1" -o go-template="{{range \$key, \$value := .metadata.annotations}}{{if eq \$key \"$2\"}}={{\$value}}{{end}}{{end}}"; }

# Placeholders are in the namespace of the installation, which can have any name.
kubectl get pods --all-namespaces -l noderotation.io/surge-for -o json |
  jq --raw-output '.items[].metadata | select((.name | startswith("noderotation-surge-")) and .annotations["noderotation.io/surge-for"])
    | "\(.namespace) \(.name)"' |
  while read -r namespace pod; do
    kubectl delete pod --namespace "$namespace" "$pod" --ignore-not-found
  done
for node in $(kubectl get nodes -l noderotation.io/marked=true -o name); do
  if [ "$(has "$node" noderotation.io/cordoned)" = "=true" ]; then
    kubectl uncordon "$node"
  fi
  if [ "$(has "$node" noderotation.io/do-not-disrupt-owned)" = "=true" ]; then
    was=$(has "$node" noderotation.io/do-not-disrupt-was)
    if [ -n "$was" ]; then
      kubectl annotate --overwrite "$node" "karpenter.sh/do-not-disrupt$was"
    else
      kubectl annotate "$node" karpenter.sh/do-not-disrupt-
    fi
  fi
  kubectl label "$node" noderotation.io/marked-
done
for node in $(kubectl get nodes -o json | jq --raw-output '.items[] | select(.spec.taints[]?.key == "noderotation.io/due").metadata.name'); do
  kubectl taint node "$node" noderotation.io/due-
done
for node in $(kubectl get nodes -l noderotation.io/due -o name); do
  kubectl label "$node" noderotation.io/due- noderotation.io/marked-
done
change() { kubectl patch "$1" --field-manager=noderotation --type=merge -p "$(kubectl get "$1" -o json --show-managed-fields | jq "$2")"; }
for pool in $(kubectl get nodepools -o name); do
  # shellcheck disable=SC2016 # a program of jq
  change "$pool" '(.metadata.annotations["noderotation.io/drift-budgets"] // "[]" | fromjson) as $listed
    | {spec: {disruption: {budgets: (.spec.disruption.budgets - $listed | map(select(.duration != "7997h37m0s")))}}}'
  change "$pool" '{metadata: {managedFields: [.metadata.managedFields[] | if .manager == "noderotation" then del(.fieldsV1["f:spec"]) else . end]}}'
done
for object in $(kubectl get nodes,nodeclaims,nodepools -o name); do
  was=$(has "$object" noderotation.io/hash-was)
  if [ -n "$was" ]; then
    kubectl annotate --overwrite "$object" "karpenter.sh/nodepool-hash=${was#*/}"
  fi
  # shellcheck disable=SC2016 # a Go template
  keys=$(kubectl get "$object" -o go-template='{{range $key, $value := .metadata.annotations}}{{$key}}{{"\n"}}{{end}}' | sed -n '/^noderotation.io/s/$/-/p')
  if [ -n "$keys" ]; then
    # shellcheck disable=SC2086 # one argument for each key
    kubectl annotate "$object" $keys
  fi
done
kubectl delete events -n default --field-selector reportingComponent=noderotation.io/noderotation
"$(dirname "$0")/held-drift.sh"
