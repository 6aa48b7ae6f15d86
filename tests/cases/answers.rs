//! The first line of a forecast is about the cluster that was meant.

use crate::{
    program::{POLICY, ended, fed},
    reading::{evening, pool},
};

#[test]
fn a_context_on_the_command_line_means_the_cluster_and_an_example_says_so_first() {
    let server = evening();
    server.run("simulate --days 1 --context c").exits(0).prints("Cluster c: 7 nodes in 3 NodePools").never_says("example fleet");
    server.run("simulate --days 1 --context other").exits(3);
    let by_variable = ended(server.command("simulate --days 1 --nodes 4").env("NODEROTATION_CONTEXT", "c"));
    assert!(by_variable.stdout.starts_with("This is an example fleet"), "{by_variable}");
    fed("simulate --days 1 --nodes 1 --context other -f -", pool("web").to_string()).exits(0).prints("1 node in 1 NodePool");
}

#[test]
fn a_built_in_pool_is_an_exception_also_in_a_month_without_a_new_ami() {
    let mut system = pool("system");
    system["metadata"]["labels"] = serde_json::json!({"app.kubernetes.io/managed-by": "eks"});
    fed("simulate --days 1 --nodes 1 -f -", system.to_string())
        .prints("Yes, except for new AMIs, which EKS rolls out at any hour")
        .prints("(Optional) Move the Pods of system to a NodePool of your own");
}

#[test]
fn days_may_have_their_unit_and_check_takes_files_as_kubectl_does() {
    fed("simulate --nodes 4 --days 2d", "").exits(0).prints(", 2 days from ");
    fed("simulate --days 36h", "").exits(2).logs("must be a number of days from 1 to 366, such as 30 or 30d");
    assert_eq!(fed("check --at 2026-12-01 -f -", POLICY), fed("check --at 2026-12-01 -", POLICY).exits(0));
}
