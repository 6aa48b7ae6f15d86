//! Acts as the operator of the scenes, through the API of either side.

use chrono::TimeDelta;
use control_plane::api;
use kube::{
    Client,
    api::{DeleteParams, Patch, PatchParams},
};
use noderotation_core::api::time::Time;
use serde_json::json;

use super::{
    scene::{Deed, Scene},
    story::Teller,
};

/// The pool, the transitions that must come first, the seconds after them, and the action.
type Due = (&'static str, &'static [&'static str], i64, Deed);

/// The operator with the actions that are left.
pub struct Operator {
    client: Client,
    left: Vec<Due>,
}

impl Operator {
    pub fn new(client: Client, scenes: &[Scene]) -> Self {
        let of = |scene: &Scene| {
            let name = scene.name;
            scene.deeds.clone().into_iter().map(move |(at, later, deed)| (name, at, later, deed))
        };
        Self { client, left: scenes.iter().flat_map(of).collect() }
    }

    /// Makes all actions that are due. Returns false if there were none.
    pub async fn act(&mut self, now: Time, teller: &Teller) -> bool {
        let is_due = |(pool, after, later, _): &Due| {
            let came = |head: &&str| teller.rows(pool).iter().find(|row| row.head() == **head).map(|row| row.at);
            let all: Option<Vec<Time>> = after.iter().map(came).collect();
            all.is_some_and(|all| all.iter().all(|at| now - *at >= TimeDelta::seconds(*later)))
        };
        let (due, left): (Vec<Due>, Vec<Due>) = std::mem::take(&mut self.left).into_iter().partition(is_due);
        self.left = left;
        for (pool, _, _, deed) in &due {
            self.perform(pool, deed, teller).await;
        }
        !due.is_empty()
    }

    pub async fn perform(&self, pool: &str, deed: &Deed, teller: &Teller) {
        let all = |version, kind| api(self.client.clone(), version, kind, (kind == "PodDisruptionBudget").then_some("default"));
        let claims = all("karpenter.sh/v1", "NodeClaim");
        let annotation = |key: &str, value| json!({"metadata": {"annotations": {key: value}}});
        let (objects, name, patch) = match deed {
            Deed::Pool(patch) => (all("karpenter.sh/v1", "NodePool"), pool.into(), patch.clone()),
            Deed::Policy(patch) => (all("noderotation.io/v1alpha1", "RotationPolicy"), pool.into(), patch.clone()),
            Deed::Budget(away) => (all("policy/v1", "PodDisruptionBudget"), pool.into(), json!({"spec": {"maxUnavailable": away}})),
            Deed::Request(claim) => {
                (claims, teller.claim(pool, claim), annotation("noderotation.io/rotate-requested", "2020-01-01T00:00:00Z"))
            }
            Deed::Protect(claim) => (all("v1", "Node"), teller.node(pool, claim), annotation("karpenter.sh/do-not-disrupt", "true")),
            Deed::Delete(claim) => return drop(claims.delete(&teller.claim(pool, claim), &DeleteParams::default()).await.unwrap()),
        };
        objects.patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await.unwrap();
    }
}
