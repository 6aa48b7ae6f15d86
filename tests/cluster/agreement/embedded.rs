//! Plays the scenes in the simulated cluster (the world). It has an API server in memory, the real client, and a clock
//! that jumps.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use chrono::TimeDelta;
use control_plane::api;
use kube::api::{DynamicObject, PostParams};
use noderotation::{
    cli::setup::SetupArgs,
    pass::pass,
    world::{
        fleet::{Given, Model, NodeSpec, PoolSpec, WorkloadSpec},
        models::{World, pool::Pool},
        size::Size,
    },
};
use noderotation_core::{
    api::{
        karpenter::NodePool,
        time::{Time, later, parse_annotation},
    },
    rotation::context::Config,
};

use super::{
    operator::Operator,
    scene::{CADENCE, Deed, Scene, Stall},
    story::{Row, Teller, look},
};
use crate::{
    passes::NAMESPACE,
    served::{look as look_at, serve},
};

/// The cpus of the only instance type.
const CPUS: u32 = 8;
/// The time limit for all scenes, in seconds.
const LIMIT: i64 = 180;
/// Seconds after the end of the last scene, in which nothing else may happen.
const IDLE: i64 = 6;

/// The delays of the control plane, as its options set them. A delay without an option is one second or zero. None is
/// measured.
pub fn model() -> Model {
    let exactly = |seconds: i64| -> RangeInclusive<i64> { seconds..=seconds };
    Model {
        batch: super::BATCH.as_secs().cast_signed(),
        launch: exactly(0),
        initialize: exactly(1),
        pause: exactly(super::POD_READY.as_secs().cast_signed()),
        terminate: exactly(0),
        consolidate_after: None,
        ..Model::default()
    }
}

/// Plays the scenes, and returns the story of each pool.
pub fn play(scenes: &[Scene], model: &Model) -> BTreeMap<String, Vec<Row>> {
    let (scenes, model) = (scenes.to_vec(), model.clone());
    // The clock of this thread jumps, and the caller's clock must not.
    let thread = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(play_here(&scenes, &model))
    });
    thread.join().unwrap()
}

fn begin() -> Time {
    parse_annotation("2026-12-01T00:00:00Z").unwrap()
}

async fn play_here(scenes: &[Scene], model: &Model) -> BTreeMap<String, Vec<Row>> {
    let pools = scenes.iter().map(|scene| pool(scene, model)).collect();
    let server = serve(World::new(pools, &Given::default(), &BTreeMap::new(), begin()), begin());
    let client = server.client();
    let names: Vec<&str> = scenes.iter().map(|scene| scene.name).collect();
    let mut teller = Teller::new(&names, look(&client).await);
    let mut operator = Operator::new(client.clone(), scenes);
    prepare(&client, scenes, &operator, &teller).await;
    let mut left = LIMIT;
    let now = || look_at(&server, |world| world.now);
    for second in 0.. {
        teller.see_all(now(), look(&client).await);
        if operator.act(now(), &teller).await {
            teller.see_all(now(), look(&client).await);
        }
        if second % CADENCE == 0 {
            run(client.clone()).await;
            teller.see_all(now(), look(&client).await);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let has_ended = |scene: &Scene| teller.rows(scene.name).iter().any(|row| row.head() == scene.end);
        let most = if scenes.iter().all(has_ended) { IDLE } else { LIMIT };
        left = left.min(most) - 1;
        if left == 0 {
            break;
        }
    }
    teller.into_rows()
}

async fn prepare(client: &kube::Client, scenes: &[Scene], operator: &Operator, teller: &Teller) {
    for scene in scenes {
        let nodes = if scene.spare { 2 } else { 1 };
        if let Some(patch) = scene.stalled(nodes * CPUS) {
            operator.perform(scene.name, &Deed::Pool(patch), teller).await;
        }
        if scene.spare {
            operator.perform(scene.name, &Deed::Protect("b"), teller).await;
        }
        let policy: DynamicObject = serde_json::from_value(scene.policy()).unwrap();
        api(client.clone(), "noderotation.io/v1alpha1", "RotationPolicy", None).create(&PostParams::default(), &policy).await.unwrap();
    }
}

/// One pass, as `run` makes it.
async fn run(client: kube::Client) {
    let mut session = crate::session::open(client).await;
    assert!(session.take_lease(Duration::ZERO).await.unwrap().is_none(), "nobody else has the Lease");
    let setup = SetupArgs { namespace: NAMESPACE.into(), cadence: Some(TimeDelta::seconds(CADENCE)), rollouts: false, drains: false };
    let config = Config { rehearse: true, ..setup.config() };
    let report = pass(&session, &config, 8).await;
    assert!(!report.failed(), "{report:?}");
    session.close(None).await;
}

fn pool(scene: &Scene, model: &Model) -> Pool {
    let pool: NodePool = serde_json::from_value(with_a_uid(scene.pool().objects().remove(1))).unwrap();
    let node = |index: u32| NodeSpec {
        claim: format!("{}-{index}", scene.name),
        node: format!("node-{}-{index}", scene.name),
        created: later(begin(), -TimeDelta::minutes(1)),
        expire_after: pool.spec.template.spec.expire_after.clone(),
        grace: pool.spec.template.spec.termination_grace_period.clone(),
        capacity: Size::instance(CPUS.into(), 16),
        zone: 0,
    };
    let (replicas, cpus) = scene.pods;
    let workload = WorkloadSpec {
        name: scene.name.into(),
        replicas,
        request: Size::pod(i64::from(cpus) * 1000, 0),
        ready_after: model.pause.clone(),
        grace: 0,
        max_unavailable: Some(scene.away),
        ..WorkloadSpec::default()
    };
    let mut model = Model { register: scene.registration..=scene.registration, ..model.clone() };
    if scene.stall == Stall::NeverReady {
        // New nodes become Ready after the first attempt, and before the second.
        model.one_in_never_ready = 1;
        model.sound_from = Some(later(begin(), TimeDelta::seconds(10)));
    }
    let spec = PoolSpec {
        instances: vec![Size::instance(CPUS.into(), 16)],
        zones: vec!["test-zone-a".into()],
        daemons: Size::default(),
        nodes: (0..if scene.spare { 2 } else { 1 }).map(node).collect(),
        workloads: vec![workload],
        pool: pool.clone().into(),
        ..PoolSpec::default()
    };
    Pool::new(spec, Arc::new(model), 1)
}

fn with_a_uid(mut object: serde_json::Value) -> serde_json::Value {
    object["metadata"]["uid"] = "".into();
    object["metadata"]["annotations"]["karpenter.sh/nodepool-hash"] = "1".into();
    object
}
