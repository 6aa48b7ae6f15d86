//! Nodes that can't be drained now go last, and a host is judged before the old node is drained.

use super::*;

/// `app-a` is the Pod on the node of the oldest claim. Its budget allows no disruption.
fn held() -> Fleet {
    guards::two().budgeted()
}

#[test]
fn a_held_node_lets_the_others_go_first_and_is_reported() {
    let words = "NodeHeld on NodePool web (a): The node of NodeClaim a can't be drained now: Pod shop/app-a: PodDisruptionBudget app allows \
                 no disruption (1 healthy, 1 desired). Other nodes are replaced first; this one can be replaced anyway from ";
    assert_step_contains(&held(), &["web: start: starting the rotation of NodeClaim b on Node node-b", words]);
    assert_eq!(buckets(&only_step(&held())), "held 1, eligible 1");
}

#[test]
fn the_protected_pod_of_a_pass_holds_no_node() {
    let with_job = |namespace: &str, name: &str| {
        let protected = |pod: Object| pod.note(keys::DO_NOT_DISRUPT, "true").label("app.kubernetes.io/name", name);
        let job = merged(owned("batch/v1", "Job"), &json!({"metadata": {"namespace": namespace}}));
        due().pod("job", "node-a", protected).patch(Kind::Pod, "job", job)
    };
    let own = config().placeholder.namespace;
    assert_eq!(action(&with_job(&own, "noderotation")), STARTS);
    assert_step_contains(&with_job(&own, "backup"), &["NodeHeld"]);
    assert_step_contains(&with_job("shop", "noderotation"), &["NodeHeld"]);
}

#[test]
fn many_held_nodes_do_not_hide_a_free_one() {
    let mut fleet = held();
    for index in 0..50 {
        let name = format!("held-{index}");
        fleet = fleet.claim(&name, |claim| claim.age(days(8))).change(Kind::Pod, &format!("app-{name}"), |pod| pod.label("app", "a"));
    }
    assert_step_contains(&fleet, &["start: starting the rotation of NodeClaim b"]);
}

#[test]
fn a_held_node_is_drained_at_its_last_chance_if_that_ends() {
    assert_step_contains(&due().budgeted().old_claim(|claim| claim.age(days(14) - hours(3))), &["create the placeholder of a"]);
    let told = check(&held().old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null)));
    assert!(told.contains("It is drained as soon as nothing blocks the drain. Relax the PDB") && !told.contains("never"), "{told}");
}

#[test]
fn a_node_that_karpenter_replaces_itself_is_left_alone() {
    let taint = json!({"spec": {"taints": [{"key": keys::DISRUPTED_TAINT, "effect": "NoSchedule"}]}});
    let disrupted = |fleet: Fleet| {
        [fleet.clone().patch(Kind::Node, "node-a", taint.clone()), fleet.old_claim(|claim| claim.condition("DisruptionReason", "True"))]
    };
    assert_eq!(disrupted(due()).map(|fleet| action(&fleet)), ["idle: no node can start yet: Karpenter is replacing NodeClaim a", IDLE]);
    for fleet in disrupted(surged(mins(5))) {
        assert_step_contains(
            &fleet,
            &["release: canceling the rotation of NodeClaim a: Karpenter is already replacing its node\n", "WithoutOutcome"],
        );
    }
}

/// The placeholder runs on `node-b`. The specs are those of the moving Pod, and of a Pod that is there.
fn hosted(moving: &Value, there: &Value, slots: &str) -> Fleet {
    let database = |spec| json!({"metadata": {"labels": {"app": "db"}}, "spec": spec});
    surged(mins(5))
        .pod("there", "node-b", |pod| pod)
        .patch(Kind::Pod, "there", database(there))
        .patch(Kind::Pod, "app-a", database(moving))
        .change(Kind::Node, "node-a", |node| node.label("disk", "fast"))
        .change(Kind::Node, "node-b", |node| node.status("allocatable", json!({"pods": slots})))
}

#[test]
fn a_host_that_cannot_take_the_pods_gets_a_larger_successor() {
    let (plain, port) = (json!({}), json!({"containers": [{"name": "c", "ports": [{"hostPort": 9100}]}]}));
    let sidecar = json!({"initContainers": [{"name": "s", "restartPolicy": "Always", "ports": [{"hostPort": 9100}]}]});
    let term = json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": "db"}}});
    let apart = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}});
    let spread = |when| json!({"topologySpreadConstraints": [merged(json!({"maxSkew": 1, "whenUnsatisfiable": when}), &term)]});
    let [must_spread, may_spread] = ["DoNotSchedule", "ScheduleAnyway"].map(|when| hosted(&spread(when), &plain, "9"));
    for (fleet, why) in [
        (hosted(&plain, &plain, "1"), "1 Pods must move, but only 0 of its 1 Pod slots are free"),
        (hosted(&port, &port, "9"), "Pod shop/app-a needs the host port 9100, which Pod shop/there uses"),
        (hosted(&sidecar, &port, "9"), "Pod shop/app-a needs the host port 9100"),
        (
            hosted(&apart, &plain, "9").change(Kind::Pod, "app-a", |pod| pod.unlabel("app")),
            "Pod shop/app-a and Pod shop/there must not share a node",
        ),
        (must_spread.clone(), "Pod shop/app-a must spread over nodes (maxSkew 1)"),
        (hosted(&json!({"nodeSelector": {"disk": "fast"}}), &plain, "9"), "Pod shop/app-a requires a different value of disk"),
    ] {
        let why = format!("await-surge: the placeholder's node node-b can't run the Pods of the old node: {why}");
        assert_step_contains(&fleet, &[&why, "so the placeholder is recreated with the size of a whole node\n"]);
    }
    for fleet in [hosted(&plain, &plain, "2"), may_spread, must_spread.change(Kind::Pod, "there", |pod| pod.unlabel("app"))] {
        assert_step_contains(&fleet, &["drain: Node node-b (provisioned) is Ready"]);
    }
}

#[test]
fn a_misfit_that_takes_even_a_whole_node_is_cordoned_also_after_a_shortage() {
    let port = json!({"containers": [{"name": "c", "ports": [{"hostPort": 9100}]}]});
    let whole = hosted(&port, &port, "9").change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE));
    let older = whole.change(Kind::NodeClaim, "b", |claim| claim.age(days(1)));
    assert_step_contains(&older.old_claim(|claim| claim.note(keys::SHORTAGE, "true")), &["cordon node-b"]);
}

#[test]
fn with_several_slots_a_misfit_that_was_launched_for_an_earlier_rotation_is_cordoned() {
    let port = json!({"containers": [{"name": "c", "ports": [{"hostPort": 9100}]}]});
    let whole = hosted(&port, &port, "9").change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE));
    let whole = whole.patch(Kind::Pod, "there", owned("apps/v1", "DaemonSet"));
    let for_placeholder = json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]);
    let is_cordoned = |age| {
        let launched = whole.clone().change(Kind::NodeClaim, "b", |claim| claim.age(age).spec("requirements", for_placeholder.clone()));
        check(&launched.surge("maxSurge", json!(3))).contains("cordon node-b")
    };
    assert_eq!([mins(4), mins(12)].map(is_cordoned), [false, true]);
}

#[test]
fn a_startup_taint_that_the_pool_does_not_list_is_reported() {
    let taint = json!([{"key": "cni.example.com/starting", "effect": "NoSchedule"}]);
    let fleet = placed(|pod| pod).host("b", |claim| claim).change(Kind::Node, "node-b", |node| node.spec("taints", taint.clone()));
    assert_step_contains(
        &fleet,
        &[
            "StartupTaintUnlisted on NodePool web (cni.example.com/starting): [the words of the action]",
            "The new Node node-b has the taint",
        ],
    );
    assert!(!check(&fleet.template(json!({"startupTaints": taint}))).contains("StartupTaintUnlisted"));
}

#[test]
fn a_budget_that_our_drain_in_another_pool_uses_up_is_no_news() {
    let shared = |used_up: TimeDelta| {
        let mut fleet = due().budgeted().other_pool("api", days(1));
        let condition =
            json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": ago(used_up), "reason": "", "message": ""});
        merge(&mut fleet.budgets[0]["status"], &json!({"expectedPods": 2, "conditions": [condition]}));
        fleet
    };
    let anchored = |pool: Object| pool.note(keys::ACTIVE_ROTATION, "api-0").note(keys::ACTIVE_ROTATION_STATE, "draining");
    let drains = |fleet: Fleet| fleet.change(Kind::NodePool, "api", anchored);
    let warns = |fleet: Fleet| check(&fleet).contains("NodeHeld");
    assert_eq!([drains(shared(mins(6))), shared(mins(6)), drains(shared(hours(1)))].map(warns), [false, true, true]);
}

#[test]
fn a_budget_that_lacks_a_pod_between_an_eviction_and_its_successor_is_no_news() {
    let warns = |(created, used_up): (TimeDelta, TimeDelta)| {
        let mut fleet = due().budgeted();
        let condition =
            json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": ago(used_up), "reason": "", "message": ""});
        let status = json!({"expectedPods": 1, "desiredHealthy": 1, "conditions": [condition]});
        let budget = json!({"metadata": {"creationTimestamp": ago(created)}, "spec": {"minAvailable": 1}, "status": status});
        merge(&mut fleet.budgets[0], &budget);
        check(&fleet).contains("NodeHeld")
    };
    assert_eq!([(days(9), secs(5)), (days(9), hours(1)), (secs(5), secs(5))].map(warns), [false, true, true]);
}
