#!/usr/bin/env bash
# Lists the NodePools whose disruption budgets always block drift, each with the command that unblocks it. Read-only.
# Without passes, their nodes get a new AMI only when they expire (uninstall.md). Needs kubectl and jq.
set -euo pipefail

kubectl get nodepools.karpenter.sh -o json | jq --raw-output '
  def is_drift_budget: (.nodes == "0" or .nodes == "0%") and .reasons == ["Drifted"] and .schedule == null;

  # Earlier versions of noderotation gave their entries an unusual duration, or listed them in an annotation.
  def is_leftover($listed): .reasons == ["Drifted"] and (.duration == "7997h37m0s" or IN($listed[]));

  # Removing the last entry would lift every limit. Without the list, the default of Karpenter applies.
  def set_budgets($all; $rest): "/spec/disruption/budgets" as $path
    | [{op: "test", path: $path, value: $all}, if $rest == [] then {op: "remove", path: $path} else {op: "replace", path: $path, value: $rest} end]
    | "--type=json --patch \(tojson | @sh)";

  # Those versions were also the field manager of the list, which makes a server-side apply conflict.
  def drop_field_manager($pool): "{metadata: {managedFields: [.metadata.managedFields[] | select(.manager != \"noderotation\")]}}"
    | "--type=merge --patch \"$(kubectl get \($pool) -o json --show-managed-fields | jq \(@sh))\"";

  .items[] | .metadata.name as $name | "nodepools.karpenter.sh \($name | @sh)" as $pool
  | (.metadata.annotations["noderotation.io/drift-budgets"] | try fromjson catch [] | arrays // []) as $listed
  | (.spec.disruption.budgets // []) as $all
  | ($all | map(select(is_drift_budget or is_leftover($listed) | not))) as $rest
  | if any($all[]; is_leftover($listed)) then
      "# No new image reaches the nodes of NodePool \($name): the budgets of an earlier version of noderotation forbid drift. Run:",
      "kubectl patch \($pool) --field-manager=noderotation \(set_budgets($all; $rest)) && kubectl patch \($pool) \(drop_field_manager($pool))"
    elif $rest != $all then
      "# No new image reaches the nodes of NodePool \($name): a budget forbids drift. Take it out of your manifest, or run:",
      "kubectl patch \($pool) \(set_budgets($all; $rest))"
    else empty end'
