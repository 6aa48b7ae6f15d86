//! The first line of a forecast is about the cluster that was meant.

use crate::{
    program::fed,
    reading::pool,
};

#[test]
fn a_built_in_pool_is_an_exception_also_in_a_month_without_a_new_image() {
    let mut system = pool("system");
    system["metadata"]["labels"] = serde_json::json!({"app.kubernetes.io/managed-by": "eks"});
    fed("simulate --days 1 --nodes 1 -f -", system.to_string())
        .prints("Yes, except for new images, which EKS brings at any hour")
        .prints("What should I change?  Move the Pods of system to a NodePool of your own");
}
