//! The control plane ends completely, even if its owner is killed.
#![allow(clippy::unwrap_used, reason = "a test ends where something unexpected happens")]

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use control_plane::{ControlPlane, Options};

#[tokio::test]
async fn a_control_plane_leaves_no_process_and_no_folder() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    let ids = plane.process_ids();
    let folder = plane.directory().to_path_buf();
    assert_eq!(ids.len(), 6, "etcd, API server, controller manager, scheduler, kwok, Karpenter");
    assert!(ids.iter().all(|id| is_running(*id)));
    drop(plane);
    assert!(!ids.iter().any(|id| is_running(*id)));
    assert!(!folder.exists());
}

/// This test kills the process below, so no destructor runs. All programs that it started must end, too.
#[tokio::test]
async fn nothing_outlives_a_killed_owner() {
    let mut owner = Command::new(env!("CARGO_BIN_EXE_cluster")).stdout(Stdio::null()).spawn().unwrap();
    let children = loop {
        // A child ends with its owner only after it runs its own program.
        let children = children_of(owner.id());
        if children.len() == 6 && children.iter().all(|id| runs_its_program(*id)) {
            break children;
        }
        assert!(owner.try_wait().unwrap().is_none(), "it ended by itself");
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    owner.kill().unwrap();
    owner.wait().unwrap();
    let patience = Instant::now() + Duration::from_secs(30);
    while children.iter().any(|id| is_running(*id)) {
        assert!(Instant::now() < patience, "still running: {:?}", children.iter().filter(|id| is_running(**id)).collect::<Vec<_>>());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn runs_its_program(id: u32) -> bool {
    std::fs::read_link(format!("/proc/{id}/exe"))
        .is_ok_and(|program| program.ancestors().any(|folder| folder.ends_with("noderotation/control-plane")))
}

fn is_running(id: u32) -> bool {
    // A zombie has ended, but its new parent has not awaited it yet.
    let state = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
    state.rsplit(')').next().is_some_and(|rest| !rest.trim_start().starts_with('Z') && !rest.trim().is_empty())
}

fn children_of(id: u32) -> Vec<u32> {
    let mut children = Vec::new();
    for task in std::fs::read_dir(Path::new("/proc").join(id.to_string()).join("task")).into_iter().flatten().flatten() {
        let listed = std::fs::read_to_string(task.path().join("children")).unwrap_or_default();
        children.extend(listed.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
    }
    children
}
