#!/usr/bin/env bash
# Lists the NodePools whose disruption budgets always block drift, each with the command that unblocks it. Read-only.
# Without passes, their nodes get a new AMI only when they expire (uninstall.md). Needs kubectl and jq.
set -euo pipefail

# Removing the last entry would lift every limit. Without the list, Karpenter's default applies.
kubectl get nodepools.karpenter.sh -o json | jq --raw-output '
  "/spec/disruption/budgets" as $path | .items[] | .metadata.name as $pool | (.spec.disruption.budgets // []) as $all
  | ($all | map(select((.nodes == "0" or .nodes == "0%") and .reasons == ["Drifted"] and .schedule == null | not))) as $rest
  | select($rest != $all)
  | [{op: "test", path: $path, value: $all}, if $rest == [] then {op: "remove", path: $path} else {op: "replace", path: $path, value: $rest} end]
  | "# No new image reaches the nodes of NodePool \($pool): a budget forbids drift. Take it out of your manifest, or run:",
    "kubectl patch nodepools.karpenter.sh \($pool | @sh) --type=json --patch \(tojson | @sh)"'
