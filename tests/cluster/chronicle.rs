//! Records every version of all objects of a cluster, in order, so that no short moment is missed.
//!
//! All kinds share one counter of revisions, so versions of different kinds have an order.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use control_plane::{ControlPlane, api, follow, has_condition};
use noderotation_core::api::time::Time;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::sleep};

use crate::{passes::annotation, policy::now};

/// The API version and kind of the recorded objects.
pub const KINDS: [(&str, &str); 6] = [
    ("karpenter.sh/v1", "NodePool"),
    ("karpenter.sh/v1", "NodeClaim"),
    ("v1", "Node"),
    ("v1", "Pod"),
    ("policy/v1", "PodDisruptionBudget"),
    ("apps/v1", "Deployment"),
];
/// The history is read when nothing has happened for this time.
const QUIET: Duration = Duration::from_millis(700);
/// After this many tries, the history is read anyway.
const QUIET_ATTEMPTS: usize = 20;

/// One version of an object.
#[derive(Clone, Debug)]
pub struct Version {
    pub kind: &'static str,
    pub revision: u64,
    /// The local time at which we got it.
    pub at: Time,
    pub gone: bool,
    pub object: Value,
}

/// Records a cluster until it is dropped.
pub struct Chronicle {
    versions: Arc<Mutex<Vec<Version>>>,
    tasks: Vec<JoinHandle<()>>,
}

/// All versions, in order.
pub struct History(Vec<Version>);

impl Chronicle {
    /// Starts to record.
    pub fn begin(plane: &ControlPlane) -> Self {
        let versions = Arc::new(Mutex::new(Vec::new()));
        let record = |(version, kind)| {
            let (objects, versions) = (api(plane.client(), version, kind, None), Arc::clone(&versions));
            let following = follow(objects, move |object, gone| {
                let revision = object.metadata.resource_version.as_deref().unwrap().parse().unwrap();
                versions.lock().unwrap().push(Version { kind, revision, at: now(), gone, object: json!(object) });
            });
            tokio::spawn(async { panic!("{:?}", following.await) })
        };
        let tasks = KINDS.map(record).into();
        Self { versions, tasks }
    }

    /// The history so far.
    pub async fn history(&self) -> History {
        let mut known = usize::MAX;
        for _ in 0..QUIET_ATTEMPTS {
            sleep(QUIET).await;
            let count = self.versions.lock().unwrap().len();
            if count == known {
                break;
            }
            known = count;
        }
        assert!(!self.tasks.iter().any(JoinHandle::is_finished), "the history has a gap");
        let mut versions = self.versions.lock().unwrap().clone();
        versions.sort_by_key(|version| version.revision);
        History(versions)
    }

    /// The versions after the first `count`, in the order in which they came. The newest may be missing.
    pub fn since(&self, count: usize) -> Vec<Version> {
        self.versions.lock().unwrap()[count..].to_vec()
    }
}

impl Drop for Chronicle {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl History {
    /// All versions.
    pub fn all(&self) -> impl Iterator<Item = &Version> {
        self.0.iter()
    }

    /// The versions of one kind.
    pub fn of<'a>(&'a self, kind: &'a str) -> impl DoubleEndedIterator<Item = &'a Version> {
        self.0.iter().filter(move |version| version.kind == kind)
    }

    /// The versions of one object.
    pub fn named<'a>(&'a self, kind: &'a str, name: &'a str) -> impl DoubleEndedIterator<Item = &'a Version> {
        self.of(kind).filter(move |version| version.name() == name)
    }

    /// The last version of an object before a revision.
    pub fn before<'a>(&'a self, kind: &'a str, name: &'a str, revision: u64) -> Option<&'a Version> {
        self.named(kind, name).rfind(|version| version.revision < revision).filter(|version| !version.gone)
    }

    /// The most NodeClaims of a pool that met a condition at the same time.
    pub fn most_claims(&self, pool: &str, holds: impl Fn(&Value) -> bool) -> usize {
        let mut present = BTreeSet::new();
        let counts = self.claims_of(pool).map(|claim| {
            if !claim.gone && holds(&claim.object) {
                present.insert(claim.name())
            } else {
                present.remove(claim.name())
            };
            present.len()
        });
        counts.max().unwrap_or_default()
    }

    /// The versions of a pool's NodeClaims.
    pub fn claims_of(&self, pool: &str) -> impl Iterator<Item = &Version> {
        self.of("NodeClaim").filter(move |claim| claim.object["metadata"]["labels"]["karpenter.sh/nodepool"] == pool)
    }

    /// The values that one of our annotations had on an object, in order, without repetition.
    pub fn values(&self, kind: &str, name: &str, key: &str) -> Vec<Option<String>> {
        let mut values: Vec<_> = self.named(kind, name).map(|version| annotation(&version.object, key)).collect();
        values.dedup();
        values
    }

    /// Every NodeClaim that a pool had.
    pub fn claims(&self, pool: &str) -> BTreeSet<&str> {
        self.claims_of(pool).map(Version::name).collect()
    }

    /// The most NodeClaims of a pool at the same time, including those that were being deleted.
    pub fn claims_max(&self, pool: &str) -> usize {
        self.most_claims(pool, |_| true)
    }

    /// The fewest Ready replicas in the status of a Deployment.
    pub fn ready_min(&self, deployment: &str) -> i64 {
        let ready = |version: &Version| version.object["status"]["readyReplicas"].as_i64().unwrap_or_default();
        self.named("Deployment", deployment).map(ready).min().unwrap()
    }

    /// The first revision in which a NodeClaim has a deletion timestamp. A very new one has no finalizer yet, and is gone at once.
    pub fn deleted_at(&self, claim: &str) -> u64 {
        let deleted = |version: &&Version| version.gone || version.object["metadata"]["deletionTimestamp"].is_string();
        self.named("NodeClaim", claim).find(deleted).unwrap_or_else(|| panic!("{claim} was never deleted")).revision
    }

    /// The replacement of a NodeClaim: the Node of its placeholder. It must be Ready at the moment of the deletion.
    pub fn surge_node(&self, pool: &str, claim: &str) -> String {
        let deleted_at = self.deleted_at(claim);
        let own = self.before("NodeClaim", claim, deleted_at).unwrap().object["status"]["nodeName"].as_str().unwrap().to_owned();
        let of_claim = |version: &&Version| annotation(&version.object, "surge-for").as_deref() == Some(claim);
        let names: BTreeSet<&str> = self.of("Pod").filter(of_claim).map(Version::name).collect();
        let placeholders: Vec<&Version> = names
            .into_iter()
            .filter_map(|name| self.named("Pod", name).rfind(|version| version.revision < deleted_at && !version.gone))
            .collect();
        let [placeholder] = placeholders[..] else { panic!("{} placeholders of {claim} when it was deleted", placeholders.len()) };
        assert_eq!(placeholder.object["status"]["phase"], "Running", "{claim}");
        let host = placeholder.object["spec"]["nodeName"].as_str().unwrap().to_owned();
        let node = &self.before("Node", &host, deleted_at).unwrap().object;
        assert!(has_condition(node, "Ready"), "{host} was not Ready when {claim} was deleted");
        assert_eq!(node["metadata"]["labels"]["karpenter.sh/nodepool"], pool);
        assert_ne!(host, own);
        host
    }

    /// The way in which the only rotation of a pool found room: in the program's annotation, and in the history.
    /// Karpenter is quicker here than elsewhere, so a NodeClaim may be from the second in which the attempt began. It
    /// counts as new.
    pub fn surge_path(&self, pool: &str) -> [String; 2] {
        let told = self.values("NodePool", pool, "surge-path").into_iter().flatten().next_back().unwrap();
        let old = self.rotations(pool).pop().unwrap();
        let started = self.values("NodeClaim", &old, "started-at").into_iter().flatten().next_back().unwrap();
        let created = |claim: &Version| claim.object["metadata"]["creationTimestamp"].as_str().unwrap().to_owned();
        let newest = self.claims_of(pool).filter(|claim| claim.name() != old).map(created).max().unwrap();
        [told, if newest >= started { "provisioned" } else { "absorbed" }.to_owned()]
    }

    /// The first and last revision of each rotation of a pool.
    pub fn anchored(&self, pool: &str) -> Vec<(u64, u64)> {
        let mut spans: Vec<(u64, u64)> = Vec::new();
        let mut anchored = None;
        for version in self.named("NodePool", pool) {
            let anchor = annotation(&version.object, "active-rotation");
            if anchor != anchored {
                match &anchor {
                    Some(_) => spans.push((version.revision, u64::MAX)),
                    None => spans.last_mut().unwrap().1 = version.revision,
                }
                anchored = anchor;
            }
        }
        spans
    }

    /// The NodeClaims that were replaced in a pool, in order.
    pub fn rotations(&self, pool: &str) -> Vec<String> {
        self.values("NodePool", pool, "active-rotation").into_iter().flatten().collect()
    }

    /// The most rotations of a pool at the same time.
    pub fn in_flight_max(&self, pool: &str) -> usize {
        self.most_claims(pool, |claim| matches!(annotation(claim, "state").as_deref(), Some("pending" | "draining")))
    }
}

impl Version {
    pub fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap()
    }
}
