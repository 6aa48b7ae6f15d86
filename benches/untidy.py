"""Gives a healthy fleet of fleet.py the lasting troubles of a real cluster, each in another Deployment of its largest NodePool."""
import collections
import json
from collections.abc import Callable
from typing import Any

Object = dict[str, Any]
APP = "app.kubernetes.io/name"


def stop(pod: Object) -> None:
    for condition in pod["status"]["conditions"]:
        if condition["type"] in ("Ready", "ContainersReady"):
            condition["status"] = "False"
    for container in pod["status"]["containerStatuses"]:
        container.update(ready=False, restartCount=500, state={"waiting": {"reason": "CrashLoopBackOff"}})


def unschedule(pod: Object) -> None:
    del pod["spec"]["nodeName"]
    pod["spec"]["nodeSelector"] = {"disk": "none"}
    pod["status"] = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}


def pin(pod: Object) -> None:
    pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": pod["spec"]["nodeName"]}


def protect(pod: Object) -> None:
    pod["metadata"]["annotations"] = {"karpenter.sh/do-not-disrupt": "true"}


def orphan(pod: Object) -> None:
    del pod["metadata"]["ownerReferences"]


def is_ready(pod: Object) -> bool:
    return any(one["type"] == "Ready" and one["status"] == "True" for one in pod["status"]["conditions"])


def litter(items: list[Object], long_ago: str) -> list[Object]:
    """Returns a changed copy. The generator shares parts between its objects."""
    items = json.loads(json.dumps(items))
    pods: dict[str, list[Object]] = collections.defaultdict(list)
    for pod in (one for one in items if one["kind"] == "Pod"):
        pods[pod["metadata"]["labels"].get(APP) or pod["metadata"]["labels"]["k8s-app"]].append(pod)
    budgets = {one["metadata"]["name"]: one for one in items if one["kind"] == "PodDisruptionBudget"}

    def linger(pod: Object) -> None:
        pod["metadata"].update(deletionTimestamp=long_ago, finalizers=["example.com/unanswered"])

    def forbid(pod: Object) -> None:
        budget = budgets[pod["metadata"]["labels"][APP]]
        budget["spec"] = {"maxUnavailable": 0, "selector": budget["spec"]["selector"]}
        budget["status"]["desiredHealthy"] = budget["status"]["expectedPods"]

    # The change, how many Pods get it, of how many replicas, and whether those have a PodDisruptionBudget.
    troubles: list[tuple[Callable[[Object], None], int, int, bool]] = [
        (stop, 1, 1, False), (stop, 1, 2, False), (stop, 2, 2, True), (stop, 1, 3, True), (unschedule, 1, 1, False),
        (unschedule, 1, 2, False), (pin, 1, 1, False), (protect, 1, 1, False), (orphan, 1, 1, False), (linger, 1, 2, False),
        (forbid, 1, 2, True),
    ]
    healthy = [app for app in pods if app.startswith("general-service-")]
    for change, count, replicas, has_budget in troubles:
        fitting = [app for app in healthy if len(pods[app]) == replicas and (app in budgets) == has_budget]
        for app in fitting[:1]:
            healthy.remove(app)
            for pod in pods[app][:count]:
                change(pod)
    for pod in pods["fluent-bit"]:
        stop(pod)
    for app, budget in budgets.items():
        ready = sum(map(is_ready, pods[app]))
        budget["status"].update(currentHealthy=ready, disruptionsAllowed=max(0, ready - budget["status"]["desiredHealthy"]))
    return items
