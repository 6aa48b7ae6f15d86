"""A seeded dump of a healthy, ordinary cluster, as `kubectl get ... -A -o json` prints it. It needs only Python 3.15.

    python3 benches/fleet.py nodes=100 life=720 grace=0 >all.json
    noderotation init -f all.json --from 2026-12-01T12:00:00Z --window "daily 01:00-05:00"

Unless it is untidy, every Pod is Ready, and every PodDisruptionBudget allows an eviction. There is no Job and no protected Pod.
The options about budgets, lifetimes and ages leave each Pod where it is, so they make controls.

Only REPLICAS is measured: the 9,338 long-running applications (68,224 replicas) of Alibaba's Tianchi data set, counted in
data/TClab/TClab_dataset_2D.csv of the GitHub repository DSSGroup-Leeds/LRA-binpacking-expe. All other shares are guesses.
"""
import collections, datetime, hashlib, json, math, random, sys, types, uuid

sys.dont_write_bytecode = True
import untidy  # noqa: E402

USUAL = dict(
    nodes=100, seed=1,
    pools=0,      # 0: by the size of the cluster
    untidy=0,     # 1: with the broken and immovable Pods of untidy.py
    life=336,     # expireAfter, in hours
    grace=24,     # terminationGracePeriod, in hours. 0: none
    oldest=100,   # ages are spread at random up to this percentage of the life
    pdbs=50,      # the percentage of workloads with several replicas that have a budget
    tight=10**6,  # above so many replicas, maxUnavailable is 25% in place of 1
    everywhere=0,  # 1: each pool also has a Deployment with a Pod on every node, and a budget with maxUnavailable 1
)
NOW = datetime.datetime(2026, 12, 1, 12)
ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
ZONES = ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
# Each table gives weights.
REPLICAS = {(1, 1): 2729, (2, 2): 3018, (3, 3): 783, (4, 5): 968, (6, 10): 779, (11, 20): 461, (21, 50): 368,
            (51, 100): 128, (101, 250): 86, (251, 610): 18}
POOLS = {"general": 50, "data": 12, "system": 8, "spot": 20, "arm": 10, "edge": 5}  # all but the first have a taint
CORES = {8: 3, 16: 1}
MILLICORES = {50: 2, 100: 4, 250: 5, 500: 5, 1000: 3, 2000: 1}
BUDGETS = {("maxUnavailable", 1): 45, ("minAvailable", 1): 25, ("maxUnavailable", "25%"): 12, ("maxUnavailable", "10%"): 8,
           ("minAvailable", "50%"): 10}
APART = {"": 40, "zones, preferred": 20, "zones, required": 10, "hosts, preferred": 20, "hosts, required": 10}
DAEMONS = {"aws-node": 50, "kube-proxy": 100, "ebs-csi-node": 30, "fluent-bit": 100, "node-exporter": 50}
PODS_ON_NODE, FULL = 30, 0.8  # at most, with the DaemonSets; the requested share of a pool's cpu

Thing = types.SimpleNamespace


def draw(dice, table):
    return dice.choices(list(table), table.values())[0]


def digest(text, length):
    return hashlib.sha256(text.encode()).hexdigest()[:length]


def ago(seconds):
    return (NOW - datetime.timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%SZ")


def true(age, *kinds):
    return [{"type": kind, "status": "True", "lastTransitionTime": ago(age)} for kind in kinds]


def item(version, kind, name, meta=None, age=200 * 86400, **rest):
    own = {"name": name, "uid": str(uuid.UUID(digest(kind + name, 32))), "creationTimestamp": ago(age), "generation": 1, "resourceVersion": "1"}
    return {"apiVersion": version, "kind": kind, "metadata": {**own, **(meta or {})}, **rest}


def owned_by(owner):
    meta = owner["metadata"]
    return {"ownerReferences": [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": meta["name"], "uid": meta["uid"], "controller": True}]}


def one_of(key, *values):
    return {"key": key, "operator": "In", "values": list(values)}


def draw_nodes(o, dice, pool, count):
    for i in range(count):
        cores, claim = draw(dice, CORES), f"{pool}-{digest(f'{pool}{i}', 7)}"
        age = 1800 + int(dice.random() * (o.life * 36 * o.oldest - 3600))
        room = cores * 1000 - 100 - sum(DAEMONS.values())
        yield Thing(claim=claim, name="i-" + digest(claim, 17), zone=ZONES[i % 3], cores=cores, age=age, boot=dice.randint(45, 90),
                    room=room, used=0, pods=len(DAEMONS))


def draw_workloads(o, dice, pool, nodes):
    """Until the pool is full. No workload has more than two replicas for each node."""
    for number in range(40 * len(nodes)):
        if sum(node.used for node in nodes) > FULL * sum(node.room for node in nodes):
            return
        least, most = draw(dice, REPLICAS)
        replicas = min(int(least * ((most + 1) / least) ** dice.random()), 2 * len(nodes))
        stateful = dice.random() < (0.6 if pool == "data" else 0.04) and replicas <= 12
        apart = draw(dice, APART) if replicas > 1 else ""
        if apart == "hosts, required" and replicas > min(10, len(nodes)):
            apart = "hosts, preferred"
        team = int((5 + o.nodes // 5) * dice.random() ** 2)
        w = Thing(name=f"{pool}-{'store' if stateful else 'service'}-{number}", namespace=f"team-{team}", pool=pool, stateful=stateful,
                  cpu=draw(dice, MILLICORES), apart=apart, sidecar=dice.random() < 0.3, recreate=dice.random() < 0.1 and replicas == 1,
                  has_budget=dice.random() * 100 < o.pdbs, budget=draw(dice, BUDGETS))
        w.nodes = list(place(dice, w, replicas, nodes))
        if w.nodes:
            yield w


def on_every_node(pool, nodes):
    return Thing(name=f"{pool}-everywhere", namespace="platform", pool=pool, stateful=False, cpu=50, apart="", sidecar=False, recreate=False,
                 has_budget=True, budget=("maxUnavailable", 1), nodes=nodes)


def place(dice, w, replicas, nodes):
    """Like the default scheduler: apart if it can, and then on a rather empty node. Replicas without room are left out."""
    taken = collections.Counter()
    for _ in range(replicas):
        free = [node for node in nodes if node.used + w.cpu <= node.room and node.pods < PODS_ON_NODE]
        if w.apart == "hosts, required":
            free = [node for node in free if not taken[node.name]]
        if w.apart == "zones, required":
            free = [node for node in free if taken[node.zone] == min(taken[zone] for zone in ZONES)]
        if not free:
            return
        node = min(free, key=lambda node: (taken[node.name], taken[node.zone], node.used / node.room + node.pods / 15 + dice.random() / 3))
        node.used += w.cpu
        node.pods += 1
        taken.update([node.name, node.zone])
        yield node


def pool_objects(o, pool, nodes):
    fixed = {"kubernetes.io/arch": "arm64" if pool == "arm" else "amd64", "kubernetes.io/os": "linux",
             "karpenter.sh/capacity-type": "spot" if pool == "spot" else "on-demand"}
    spec = {"expireAfter": f"{o.life}h", "nodeClassRef": {"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "default"},
            "requirements": [one_of(key, value) for key, value in fixed.items()] + [one_of(ZONE, *ZONES)]}
    taints = {} if pool == "general" else {"taints": [{"key": "dedicated", "value": pool, "effect": "NoSchedule"}]}
    spec.update(taints, **({"terminationGracePeriod": f"{o.grace}h"} if o.grace else {}))
    hashed = {"annotations": {"karpenter.sh/nodepool-hash": str(int(digest(pool, 15), 16)), "karpenter.sh/nodepool-hash-version": "v3"}}
    cores = sum(node.cores for node in nodes)
    disruption = {"budgets": [{"nodes": "10%"}], "consolidateAfter": "5m", "consolidationPolicy": "WhenEmptyOrUnderutilized"}
    owner = item("karpenter.sh/v1", "NodePool", pool, hashed,
                 spec={"template": {"spec": spec}, "limits": {"cpu": str(max(1000, 2 * cores))}, "disruption": disruption},
                 status={"conditions": true(86400, "Ready"), "resources": {"cpu": str(cores), "memory": f"{4 * cores}Gi", "nodes": str(len(nodes))}})
    yield owner
    for node in nodes:
        kind = f"m7{'g' if pool == 'arm' else 'i'}.{node.cores // 4}xlarge"
        labels = {**fixed, "karpenter.sh/nodepool": pool, ZONE: node.zone, "topology.kubernetes.io/region": "eu-west-1",
                  "node.kubernetes.io/instance-type": kind, "karpenter.k8s.aws/instance-cpu": str(node.cores)}
        size = {"capacity": {"cpu": str(node.cores), "memory": f"{4 * node.cores}Gi", "pods": "110"},
                "allocatable": {"cpu": f"{node.cores * 1000 - 100}m", "memory": f"{4 * node.cores - 3}Gi", "pods": "110"}}
        ready = true(node.age - node.boot, "Launched", "Registered", "Initialized", "Ready")
        claim = item("karpenter.sh/v1", "NodeClaim", node.claim, {"labels": labels, **hashed, **owned_by(owner)}, node.age,
                     spec=spec, status={"nodeName": node.name, "conditions": ready, **size})
        labels = {**labels, HOST: node.name, "karpenter.sh/initialized": "true", "karpenter.sh/registered": "true"}
        yield claim
        yield item("v1", "Node", node.name, {"labels": labels, **owned_by(claim)}, node.age - 30, spec=taints, status={"conditions": ready[-1:], **size})
        for name, cpu in DAEMONS.items():
            here = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchFields": [one_of("metadata.name", node.name)]}]}}
            daemon = {"containers": [container(name, cpu)], "tolerations": [{"operator": "Exists"}], "affinity": {"nodeAffinity": here}}
            yield pod(f"{name}-{node.name[-7:]}", item("apps/v1", "DaemonSet", name, {"namespace": "kube-system"}), {"k8s-app": name}, daemon, node)


def container(name, cpu):
    return {"name": name, "image": f"example/{name}:1.0", "ports": [{"containerPort": 8080, "name": "http", "protocol": "TCP"}],
            "env": [{"name": f"SETTING_{i}", "value": "some ordinary value"} for i in range(8)],
            "resources": {"requests": {"cpu": f"{cpu}m", "memory": f"{3 * cpu}Mi"}, "limits": {"memory": f"{4 * cpu}Mi"}}}


def pod(name, owner, labels, spec, node):
    age = node.age - 120
    usual = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300} for key in ("not-ready", "unreachable")]
    token = {"name": "kube-api-access", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    spec = {**spec, "nodeName": node.name, "restartPolicy": "Always", "terminationGracePeriodSeconds": 30,
            "tolerations": spec.get("tolerations", []) + usual, "volumes": spec.get("volumes", []) + [token]}
    running = [{"name": one["name"], "image": one["image"], "ready": True, "restartCount": 0, "state": {"running": {"startedAt": ago(age)}}} for one in spec["containers"]]
    conditions = true(age - 20, "PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    return item("v1", "Pod", name, {"namespace": owner["metadata"]["namespace"], "labels": labels, **owned_by(owner)}, age,
                spec=spec, status={"phase": "Running", "startTime": ago(age), "conditions": conditions, "containerStatuses": running})


def pod_spec(w, selector):
    spec = {"containers": [container("app", w.cpu - 20), container("proxy", 20)] if w.sidecar else [container("app", w.cpu)]}
    if w.pool != "general":
        spec.update(nodeSelector={"karpenter.sh/nodepool": w.pool}, tolerations=[{"key": "dedicated", "operator": "Equal", "value": w.pool, "effect": "NoSchedule"}])
    term = {"labelSelector": selector, "topologyKey": HOST}
    if w.apart.startswith("zones"):
        otherwise = "DoNotSchedule" if w.apart.endswith("required") else "ScheduleAnyway"
        spec["topologySpreadConstraints"] = [{"labelSelector": selector, "topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": otherwise}]
    elif w.apart == "hosts, required":
        spec["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    elif w.apart:
        spec["affinity"] = {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}}
    return spec


def workload_objects(o, w):
    n, selector = len(w.nodes), {"matchLabels": {"app.kubernetes.io/name": w.name, "app.kubernetes.io/instance": w.name}}
    labels = {**selector["matchLabels"], "app.kubernetes.io/managed-by": "Helm", "app.kubernetes.io/version": "1.0", "team": w.namespace}
    meta, spec = {"namespace": w.namespace, "labels": labels}, pod_spec(w, selector)
    wanted = {"replicas": n, "selector": selector, "template": {"metadata": {"labels": labels}, "spec": spec}}
    status = {"observedGeneration": 1, "replicas": n, "readyReplicas": n, "updatedReplicas": n, "availableReplicas": n}
    if w.stateful:
        owner = item("apps/v1", "StatefulSet", w.name, meta, spec=wanted, status=status)
        yield owner
        for i, node in enumerate(w.nodes):
            claim, zonal = f"data-{w.name}-{i}", {"required": {"nodeSelectorTerms": [{"matchExpressions": [one_of(ZONE, node.zone)]}]}}
            yield item("v1", "PersistentVolumeClaim", claim, meta, spec={"accessModes": ["ReadWriteOnce"], "volumeName": "pv-" + claim}, status={"phase": "Bound"})
            yield item("v1", "PersistentVolume", "pv-" + claim, spec={"claimRef": {"namespace": w.namespace, "name": claim}, "nodeAffinity": zonal}, status={"phase": "Bound"})
            yield pod(f"{w.name}-{i}", owner, labels, {**spec, "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]}, node)
    else:
        strategy = {"type": "Recreate"} if w.recreate else {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
        deployment = item("apps/v1", "Deployment", w.name, meta, spec={**wanted, "strategy": strategy}, status=status)
        name, labels = f"{w.name}-{digest(w.name, 10)}", {**labels, "pod-template-hash": digest(w.name, 10)}
        owner = item("apps/v1", "ReplicaSet", name, {**meta, "labels": labels, **owned_by(deployment)}, spec=wanted, status=status)
        yield from (deployment, owner)
        yield from (pod(f"{name}-{i:05}", owner, labels, spec, node) for i, node in enumerate(w.nodes))
    if w.has_budget and n > 1:
        field, value = ("maxUnavailable", 1) if w.stateful else w.budget
        if (field, value) == ("maxUnavailable", 1) and n > o.tight:
            value = "25%"
        pods = value if value == 1 else math.ceil(n * int(value[:-1]) / 100)
        healthy = pods if field == "minAvailable" else n - pods
        yield item("policy/v1", "PodDisruptionBudget", w.name, meta, spec={field: value, "selector": selector},
                   status={"observedGeneration": 1, "expectedPods": n, "currentHealthy": n, "desiredHealthy": healthy, "disruptionsAllowed": n - healthy})


def cluster(**changes):
    """The objects. `changes` are to USUAL."""
    o = Thing(**{**USUAL, **changes})
    dice, namespaces = random.Random(o.seed), {"kube-system"}
    known = [*POOLS.items(), *((f"pool-{number}", 10) for number in range(len(POOLS), o.pools))]
    pools = dict(known[:o.pools or 3 + sum(o.nodes >= size for size in (100, 300, 1000))])
    counts = {pool: max(min(3, o.nodes // len(pools)), o.nodes * weight // sum(pools.values())) for pool, weight in pools.items()}
    counts["general"] += o.nodes - sum(counts.values())
    for pool, count in counts.items():
        nodes = list(draw_nodes(o, dice, pool, count))
        yield from pool_objects(o, pool, nodes)
        for w in [*draw_workloads(o, dice, pool, nodes), *[on_every_node(pool, nodes)] * o.everywhere]:
            namespaces.add(w.namespace)
            yield from workload_objects(o, w)
    yield from (item("v1", "Namespace", name) for name in sorted(namespaces))


if __name__ == "__main__":
    words = [word.partition("=") for word in sys.argv[1:]]
    if any(key not in USUAL or not value.isdigit() for key, _, value in words):
        sys.exit(f"{__doc__}\nOptions, with their defaults: {' '.join(f'{key}={value}' for key, value in USUAL.items())}")
    items = list(cluster(**{key: int(value) for key, _, value in words}))
    if "untidy=1" in sys.argv:
        items = untidy.litter(items, ago(9 * 86400))
    print(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    print(", ".join(f"{count} {kind}" for kind, count in collections.Counter(one["kind"] for one in items).items()), file=sys.stderr)
