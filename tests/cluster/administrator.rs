//! Reads and changes the cluster with all rights. An error fails the test.

use std::time::Duration;

use control_plane::{Pool, Workload, api};
use serde_json::Value;

use crate::{
    passes::{LIMIT, NAMESPACE, Passes},
    pools::name,
};

impl Passes {
    pub async fn apply(&self, objects: &[Value]) {
        self.plane.apply_objects(objects).await.unwrap();
    }

    pub async fn install(&self, pool: &Pool) {
        self.plane.install(pool).await.unwrap();
    }

    pub async fn deploy(&self, workload: &Workload) {
        self.plane.deploy(workload).await.unwrap();
    }

    pub async fn read(&self, path: &str) -> Value {
        self.plane.read(path).await.unwrap()
    }

    pub async fn items(&self, path: &str) -> Vec<Value> {
        self.read(path).await["items"].as_array().unwrap().clone()
    }

    /// Runs `kubectl` with these words as its arguments.
    pub async fn kubectl(&self, words: &str) -> String {
        self.plane.run_kubectl(&words.split(' ').collect::<Vec<_>>(), "").await.unwrap()
    }

    /// Waits for the cluster, and runs no pass meanwhile.
    pub async fn wait_for(&self, what: &str, done: impl AsyncFn() -> bool) {
        self.plane.wait_for(what, LIMIT, async || Ok(done().await)).await.unwrap();
    }

    /// Removes a startup taint from all Nodes, as its agent does.
    pub async fn untaint(&self, key: &str) {
        for node in self.items("/api/v1/nodes").await.iter().filter(|node| node["spec"]["taints"].to_string().contains(key)) {
            let _may_be_gone = self.plane.run_kubectl(&["taint", "node", &name(node), &format!("{key}-")], "").await;
        }
    }

    /// Removes the rule for this resource from the shipped ClusterRole.
    pub async fn revoke(&self, resource: &str) {
        self.edit_cluster_role(|rules| rules.retain(|rule| rule["resources"][0] != resource)).await;
    }

    /// Changes the rules of the shipped ClusterRole.
    pub async fn edit_cluster_role(&self, edit: impl FnOnce(&mut Vec<Value>)) {
        let mut role = self.read("/apis/rbac.authorization.k8s.io/v1/clusterroles/noderotation").await;
        edit(role["rules"].as_array_mut().unwrap());
        self.plane.run_kubectl(&["replace", "-f", "-"], &role.to_string()).await.unwrap();
    }

    /// Deletes the Lease, if there is one.
    pub async fn delete_lease(&self) {
        // The last request of a killed pass may still be on the way. A real Lease would last longer than that.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let leases = api(self.plane.client(), "coordination.k8s.io/v1", "Lease", Some(NAMESPACE));
        leases.delete_collection(&Default::default(), &Default::default()).await.unwrap();
    }
}
