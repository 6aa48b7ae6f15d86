#!/usr/bin/env bash
# Replaces the two nodes of a copy of a NodePool, by passes from this machine, and removes all that it made.
# guides/first-trial.md explains it. It keeps to bash 3.2 and POSIX tools, which macOS has.
# shellcheck disable=SC2016 # programs of jq
set -euo pipefail

# The name of its NodePool, namespace, PriorityClass and policy. Each object that it creates has the label.
trial=noderotation-trial
label=app.kubernetes.io/part-of
policies=rotationpolicies.noderotation.io
image=${NODEROTATION_PLACEHOLDER_IMAGE:-registry.k8s.io/pause:3.10}
crd=$(dirname "$0")/../crds/noderotation.io_rotationpolicies.yaml
cadence=5
# Each wait ends after so many seconds. Karpenter gives an instance 15 minutes to register.
patience=1500
# An error that lasts this many seconds won't go away by itself.
persistent=60

usage() {
  echo "usage: $0 [--context NAME] [--yes] POOL"
  echo "       $0 [--context NAME] --clean-up"
}

refuse() {
  echo "error: $*" >&2
  exit 2
}

fail() {
  note "  $*"
  exit 1
}

k() { kubectl --context "$context" "$@"; }

ours() { noderotation "$@" --context "$context" --namespace "$trial" --cadence "${cadence}s"; }

# Prints a line, and keeps it for the report.
note() {
  local line
  line=$(printf '%5ss  %s' $((SECONDS - begun)) "$1")
  echo "$line"
  steps+=$line$'\n'
}

# Reads one object as JSON, and gives it our name and label.
create() {
  jq --arg name "$trial" --arg key "$label" '.metadata.name //= $name | .metadata.labels[$key] = $name' | k create -f - >/dev/null
}

# Runs a command until it succeeds.
await() {
  local end=$((SECONDS + patience))
  until "$@"; do
    ((SECONDS < end)) || return 1
    sleep "$cadence"
  done
}

# The policies that a label selector finds. A cluster without the CRD has none.
find_policies() {
  local installed
  installed=$(k get crd "$policies" --ignore-not-found -o name) || return 1
  if [[ -n $installed ]]; then k get "$policies" --selector "$1" -o name; fi
}

trial_nodes() { k get nodeclaims.karpenter.sh,nodes --selector "karpenter.sh/nodepool=$trial" -o name; }

leftovers() {
  k get namespaces,nodepools.karpenter.sh,priorityclasses,crds --selector "$label=$trial" -o name &&
    trial_nodes &&
    find_policies "$label=$trial"
}

# A pass acts on every policy, and tidies up after every earlier installation.
check_cluster() {
  local found
  found=$(leftovers)
  [[ -z $found ]] || refuse "another trial runs, or has left ${found//$'\n'/, }. To remove that: $0 --context '$context' --clean-up"
  found=$(find_policies "$label!=$trial" && k get cronjobs,clusterroles --all-namespaces --selector app.kubernetes.io/name=noderotation -o name)
  [[ -z $found ]] || refuse "the cluster has ${found%%$'\n'*}, and a pass of the trial would act on all pools. Try one node with: noderotation rotate NODE"
  found=$(k get nodepools.karpenter.sh,nodeclaims.karpenter.sh,nodes -o json |
    jq -r 'first(.items[] | select(.metadata | .annotations + .labels // {} | keys | any(startswith("noderotation.io/"))) | "\(.kind) \(.metadata.name)")')
  [[ -z $found ]] || refuse "$found has annotations or labels of an earlier installation. Remove them with $(dirname "$0")/clean-up.sh"
  found=$(k get namespaces,nodepools.karpenter.sh,priorityclasses --field-selector "metadata.name=$trial" -o name)
  [[ -z $found ]] || refuse "the trial needs the name of ${found%%$'\n'*}, which is somebody else's"
}

ask() {
  local answer
  cat <<TEXT
Context:  $context
Creates:  the tainted NodePool $trial, as a copy of $pool; a namespace with two Pods; a PriorityClass; a RotationPolicy and its CRD
Costs:    2 nodes, and at most 4 at a time, of the cheapest types that $pool allows, for about half an hour
Removes:  all of that at the end, also after a failure or Ctrl-C
TEXT
  [[ -z $agreed ]] || return 0
  [[ -t 0 ]] || refuse "nothing was changed: there is no terminal to ask on; give --yes to do it without asking"
  read -r -p "Go on? [y/N] " answer || true
  [[ $answer == [yY] || $answer == yes ]] || { echo "Nothing was changed."; exit 1; }
}

install() {
  note "Creating the namespace, the PriorityClass and the CRD"
  create <<<'{"apiVersion": "v1", "kind": "Namespace", "metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}'
  create <<<'{"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "value": -10, "preemptionPolicy": "Never"}'
  # Helm leaves the CRD behind. Such a one has no label of ours, and stays.
  k get crd "$policies" >/dev/null 2>&1 || k create -f "$crd" --dry-run=client -o json | create
  await is_crd_established || fail "The CRD $policies did not become Established."
}

# `kubectl wait` fails on a new CRD whose conditions are still null.
is_crd_established() { [[ -n $(condition_message Established crd "$policies") ]]; }

# No label of the original is copied, so no policy of the user's will ever select the copy by accident.
start_pods() {
  note "Starting two Pods in the NodePool $trial"
  local copy
  copy=$(jq --arg name "$trial" '{apiVersion, kind, spec: {
    template: (.spec.template | .spec.taints += [{key: $name, effect: "NoSchedule"}]),
    limits: {nodes: "4"},
    disruption: {consolidationPolicy: "WhenEmpty", consolidateAfter: "Never"}}}' <<<"$original")
  create <<<"$copy"
  jq -n --arg name "$trial" '{apiVersion: "policy/v1", kind: "PodDisruptionBudget", metadata: {namespace: $name},
    spec: {maxUnavailable: 1, selector: {matchLabels: {app: $name}}}}' | create
  jq --arg name "$trial" --arg image "$image" '{matchLabels: {app: $name}} as $own
    | {apiVersion: "apps/v1", kind: "Deployment", metadata: {namespace: $name}, spec: {replicas: 2, selector: $own, template: {
      metadata: {labels: $own.matchLabels},
      spec: {
        nodeSelector: {"karpenter.sh/nodepool": $name},
        tolerations: [.spec.template.spec.taints[] | {key, effect, operator: "Exists"}],
        affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: "kubernetes.io/hostname", labelSelector: $own}]}},
        automountServiceAccountToken: false,
        securityContext: {runAsNonRoot: true, runAsUser: 65535, seccompProfile: {type: "RuntimeDefault"}},
        containers: [{name: "pause", image: $image, resources: {requests: {cpu: "100m", memory: "64Mi"}},
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: ["ALL"]}}}]}}}}' <<<"$copy" | create
  await have_pods_started || fail "The two Pods did not become Ready. $(last_warning)"
}

# Prints the message of an object's condition, if the condition is True. Arguments: its type, then those of `kubectl get`.
condition_message() {
  k get "${@:2}" -o json | jq -r --arg type "$1" '.status.conditions[]? | select(.type == $type and .status == "True").message'
}

# Fails the trial if the API server keeps rejecting the Pods. A new namespace does that briefly, until it has a ServiceAccount.
have_pods_started() {
  local rejection
  rejection=$(condition_message ReplicaFailure deployment "$trial" --namespace "$trial") || return 1
  if [[ -z $rejection ]]; then
    rejected_since=''
    are_pods_ready && return 0
  elif [[ -z $rejected_since ]]; then
    rejected_since=$SECONDS
    note "  The API server rejects the Pods: $rejection"
  elif ((SECONDS - rejected_since >= persistent)); then
    fail "The Pods are still rejected after ${persistent}s. Allow them in the namespace $trial, and run the trial again."
  fi
  return 1
}

are_pods_ready() {
  [[ $(k get deployment "$trial" --namespace "$trial" -o 'jsonpath={.status.readyReplicas}') == 2 ]] &&
    k get nodeclaims.karpenter.sh --selector "karpenter.sh/nodepool=$trial" -o json |
    jq -e 'all(.items[]; any(.status.conditions[]?; .type == "Initialized" and .status == "True"))' >/dev/null
}

last_warning() { k get events --namespace "$trial" --field-selector type=Warning -o json | jq -r '.items | max_by(.lastTimestamp // .eventTime).message // empty'; }

replace_nodes() {
  note "Replacing both nodes, with a pass every $cadence seconds"
  jq -n --arg name "$trial" --arg key "$label" '{apiVersion: "noderotation.io/v1alpha1", kind: "RotationPolicy", spec: {
    nodePoolSelector: {matchLabels: {($key): $name}},
    maintenanceWindows: [{timezone: "UTC", days: ["Mon-Sun"], start: "00:00", end: "24:00"}],
    surge: {readyTimeout: "20m", cooldownAfter: "0s", matchNodeRequirements: {required: ["kubernetes.io/arch"], preferred: ["topology.kubernetes.io/zone"]}}}}' | create
  local said count
  said=$(ours rotate --pool "$trial" --yes 2>&1) || fail "$said"
  for count in 1 2; do
    await has_replaced "$count" || fail "Node $count of 2 was not replaced in time."
  done
  await are_pods_ready || fail "The two Pods did not come back. $(last_warning)"
}

# Runs one pass, and notes its step if that is a new one.
has_replaced() {
  local others log step totals
  others=$(find_policies "$label!=$trial") || return 1
  [[ -z $others ]] || fail "Somebody has created ${others%%$'\n'*}, and a pass of the trial would act on it."
  # A pass that fails changes nothing for the next one.
  log=$(ours run --priority-class "$trial" --log-format json 2>&1) || true
  step=$(jq -rR --arg name "$trial" '(fromjson? | objects) // {level: "ERROR", message: .}
    | if .nodepool == $name and .action then "\(.action): \(.message)" elif .level | ascii_upcase == "ERROR" then "error: \(.message)" else empty end' <<<"$log")
  if [[ -n $step && $step != "$last_step" ]]; then note "  $step"; fi
  last_step=$step
  totals=$(k get nodepools.karpenter.sh "$trial" -o json | jq '.metadata.annotations["noderotation.io/totals"] // "{}" | fromjson') || return 1
  jq -e '.failure + .expired | . == null or . == 0' <<<"$totals" >/dev/null || fail "A rotation failed, and was undone."
  jq -e --argjson count "$1" '.success >= $count' <<<"$totals" >/dev/null
}

# The facts that go with the trial's objects.
measure() {
  local uid
  uid=$(k get nodepools.karpenter.sh "$trial" --ignore-not-found -o 'jsonpath={.metadata.uid}')
  [[ -n $uid ]] || return 1
  k get nodeclaims.karpenter.sh --selector "karpenter.sh/nodepool=$trial" -o json | jq -r '.items[] | .metadata as $meta
    | (first(.status.conditions[]? | select(.type == "Initialized" and .status == "True").lastTransitionTime) // null) as $ready
    | "Boot: NodeClaim \($meta.name) (\($meta.labels["node.kubernetes.io/instance-type"] // "not launched")) "
      + if $ready then "was Ready after \(($ready | fromdate) - ($meta.creationTimestamp | fromdate))s" else "is not Ready" end'
  k get events --namespace default --field-selector reportingComponent=noderotation.io/noderotation -o json | jq -r --arg uid "$uid" --arg name "$trial" '
    .items | sort_by(.eventTime)[] | select(.involvedObject | .uid == $uid or (.kind == "NodeClaim" and (.name | startswith($name))))
    | select(.reason == "RotationCompleted" or .type == "Warning")
    | select(.reason | startswith("Throughput") | not) # of the windows of the trial, which nobody keeps
    | "\(.reason): \(.message)"'
}

versions() {
  local karpenter
  karpenter=$(k get deployments --all-namespaces --selector app.kubernetes.io/name=karpenter -o json |
    jq -r '.items[0].metadata.labels["app.kubernetes.io/version"] // "of unknown version"') || karpenter="of unknown version"
  echo "$(noderotation --version), Kubernetes $(k version -o json | jq -r .serverVersion.gitVersion)," \
    "Karpenter $karpenter with $(jq -r .spec.template.spec.nodeClassRef.group <<<"$original")"
}

# Deletes without waiting. Karpenter then ends the instances, even if this script is killed.
delete_all() {
  local ours others
  k delete namespaces,nodepools.karpenter.sh,priorityclasses --selector "$label=$trial" --wait=false
  k delete nodeclaims.karpenter.sh --selector "karpenter.sh/nodepool=$trial" --wait=false
  ours=$(find_policies "$label=$trial") && [[ -n $ours ]] && k delete "$policies" --selector "$label=$trial"
  others=$(find_policies "$label!=$trial") || return 1
  # The policies of others would go with their CRD.
  if [[ -z $others ]]; then k delete crds --selector "$label=$trial" --wait=false; else k label crds --selector "$label=$trial" "$label-"; fi
} >/dev/null

# A request that Ctrl-C has cut off may still arrive, so each look deletes again.
is_clean_or_stuck() {
  local left
  left=$(leftovers) || return 1
  [[ -n $left ]] || return 0
  delete_all
  if [[ $left == "namespace/$trial" ]] && is_namespace_stuck; then return 0; fi
  return 1
}

# Kubernetes doesn't finish deleting a namespace while an APIService is unavailable.
is_namespace_stuck() {
  local cause
  cause=$(condition_message NamespaceDeletionDiscoveryFailure namespace "$trial") || return 1
  [[ -n $cause ]] || { stuck_since=''; return 1; }
  ((SECONDS - ${stuck_since:=$SECONDS} >= persistent)) || return 1
  note "  The namespace $trial stays Terminating: $cause"
  note "  Its nodes are gone. Kubernetes removes it once you fix or delete that APIService: kubectl --context '$context' get apiservices"
  remains="its Events and its empty namespace"
}

clean_up() {
  trap '' INT TERM HUP PIPE
  note "Removing the trial"
  delete_all
  trap 'patience=0 end=0' INT TERM
  await is_clean_or_stuck && return 0
  local nodes cost="Its nodes may still be running, and cost money."
  if nodes=$(trial_nodes) && [[ -z $nodes ]]; then cost="Its nodes are gone."; fi
  note "  The trial is not completely removed yet. $cost Run: $0 --context '$context' --clean-up"
  return 1
}

# In a trap, a `return` without a number returns the status from before the trap. So none of these functions has one.
finish() {
  local status=$? result measured warning
  trap '' INT TERM HUP PIPE
  set +e
  case $status in
    0) result=passed ;;
    129 | 130 | 143) result="was interrupted" ;;
    *) result=failed ;;
  esac
  # The Events of the Pods are deleted with their namespace.
  warning=$(last_warning)
  if ((status != 0)) && [[ -n $warning && $steps != *"$warning"* ]]; then note "  Last warning in the namespace $trial: $warning"; fi
  measured=$(measure)
  if clean_up; then result+=", and only $remains remain"; else result+=", and is not removed yet" status=1; fi
  printf '\nFor a bug report:\n\n%s\n%s%s\nThe trial %s.\n' "$about" "$steps" "${measured:+$measured$'\n'}" "$result"
  exit "$status"
}

context='' pool='' agreed='' only_clean_up='' steps='' last_step='' begun=$SECONDS
rejected_since='' stuck_since='' remains='its Events'
while (($#)); do
  case $1 in
    --context) [[ -n ${2:-} ]] || refuse "--context needs the name of a context"; context=$2; shift ;;
    --context=?*) context=${1#*=} ;;
    -y | --yes) agreed=yes ;;
    --clean-up) only_clean_up=yes ;;
    -h | --help) usage; exit ;;
    -*) refuse "there is no flag $1"$'\n'"$(usage)" ;;
    *) [[ -z $pool ]] || refuse "name one NodePool, and not both $pool and $1"; pool=$1 ;;
  esac
  shift
done
[[ -n $pool$only_clean_up ]] || refuse "name the NodePool to copy"$'\n'"$(usage)"
for program in kubectl jq noderotation; do
  command -v "$program" >/dev/null || refuse "$program is not on the PATH"
done
# Settings for an installation, such as its webhook, are not meant for these passes.
for variable in ${!NODEROTATION_@}; do
  [[ $variable == NODEROTATION_PLACEHOLDER_IMAGE ]] || unset "$variable"
done
# Another terminal may switch the current context meanwhile.
[[ -n $context ]] || context=$(kubectl config current-context) || refuse "name a context with --context"
pools=$(k get nodepools.karpenter.sh -o json) || refuse "the NodePools of the context $context can't be read"

if [[ -n $only_clean_up ]]; then
  set +e
  clean_up
  exit
fi
[[ -f $crd ]] || refuse "$crd is missing: run this script in a copy of the repository"
original=$(jq -e --arg name "$pool" '.items[] | select(.metadata.name == $name)' <<<"$pools") ||
  refuse "no NodePool $pool in the context $context; it has $(jq -r '[.items[].metadata.name] | if . == [] then "none" else join(", ") end' <<<"$pools")"
check_cluster
about=$(versions)
ask

begun=$SECONDS
trap finish EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
install
start_pods
replace_nodes
