//! Holds against losses in a large cluster, and when the list of PersistentVolumes fails.

use serde_json::{Value, json};

use crate::{
    large::all_due,
    program::Ended,
    server::{Reply, Server},
    unread::{has_started, pod},
};

/// Returns a bound PersistentVolume whose affinity allows these values of a label, and its claim.
fn volume(name: &str, key: &str, values: &[String]) -> [Value; 2] {
    let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
    let spec = json!({"claimRef": {"namespace": "shop", "name": name}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
    let metadata = json!({"name": name, "namespace": "shop"});
    [
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec, "status": {"phase": "Bound"}}),
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": {"volumeName": name}}),
    ]
}

/// Adds one due node with a local volume, and a volume whose affinity has so many other values of this label.
fn with_volumes(server: Server, key: &str, values: usize) -> Server {
    let others = Vec::from_iter((0..values).map(|index| format!("other-{index}")));
    all_due(server, &["web"], 1).with(volume("db", "kubernetes.io/hostname", &["ip-web-0".into()])).with(volume("other", key, &others))
}

/// Returns what a command has printed, in one line.
fn words(ended: Ended) -> String {
    Vec::from_iter(ended.stdout.split_whitespace()).join(" ")
}

#[test]
fn only_local_volumes_count_toward_their_limit_and_above_it_nodes_are_replaced_with_a_warning() {
    for (key, values, is_over) in
        [("example.com/node", 19_000, false), ("example.com/node", 21_000, true), ("example.com/zone", 21_000, false)]
    {
        let server = with_volumes(Server::healthy(), key, values);
        server.run("run").exits(0);
        assert_eq!(has_started(&server), is_over, "{values} of {key}");
        for command in ["status", "plan"] {
            let screen = words(server.run(command));
            let says =
                ["there are more than 20000 local PersistentVolumes", "PersistentVolumeClaim shop/db"].map(|text| screen.contains(text));
            assert_eq!(says, [is_over, !is_over], "{values} of {key}: {screen}");
        }
    }
}

#[test]
fn a_failed_list_of_volumes_holds_the_nodes_and_a_forbidden_one_does_not() {
    for (status, starts) in [("500", false), ("403", true)] {
        let server = Server::start(move |head, _| head.contains("/persistentvolumes?").then(|| Reply::Text(status, "{}".into())));
        let server = all_due(server, &["web"], 1);
        server.run("run").exits(i32::from(!starts));
        assert_eq!(has_started(&server), starts, "{status}");
        assert_eq!(words(server.run("status")).contains("the permission to list PersistentVolumes is missing"), starts, "{status}");
    }
}

#[test]
fn nodes_names_every_pinned_pod_and_the_other_screens_count_the_rest() {
    let pinned = |index| {
        let mut pod = pod("StatefulSet", &format!("db-{index}"), &format!("ip-web-{index}"));
        pod["spec"]["nodeSelector"] = json!({"kubernetes.io/hostname": format!("ip-web-{index}")});
        pod
    };
    let mut held = (5..70).step_by(5);
    let server = all_due(Server::healthy(), &["web"], 70).with(held.clone().map(pinned));
    let screen = words(server.run("nodes"));
    assert!(held.all(|index| screen.contains(&format!("ip-web-{index}: Pod shop/db-{index}-0 selects nodes by name"))), "{screen}");
    for command in ["status", "plan"] {
        let screen = words(server.run(command));
        let says = ["Pod shop/db-5-0 selects nodes by name", "were not checked", "`noderotation nodes"].map(|text| screen.contains(text));
        assert_eq!(says, [true; 3], "{screen}");
    }
}
