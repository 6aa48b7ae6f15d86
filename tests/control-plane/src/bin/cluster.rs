//! `make cluster`: a control plane to try things out. Ctrl-C ends it.

use std::process::ExitCode;

use control_plane::{ControlPlane, Error, Options, Pool, until_signal};

const DEMO_POOL: &str = "demo";
const DEMO_NODES: u32 = 2;

#[tokio::main]
async fn main() -> ExitCode {
    until_signal("cluster", "ended", run()).await
}

async fn run() -> Result<(), Error> {
    println!("cluster: starting");
    let plane = ControlPlane::start(Options::default()).await?;
    println!("cluster: bringing {DEMO_NODES} Nodes of the NodePool {DEMO_POOL}, part filled");
    let pool = Pool::new(DEMO_POOL).expire_after("720h").termination_grace_period("1h");
    plane.part_filled_fleet(&pool, DEMO_NODES).await?;
    let kubeconfig = plane.kubeconfig();
    println!(
        "cluster: ready; logs are in {}\n\n  export KUBECONFIG={}\n  {} get nodepools,nodeclaims,nodes,pods\n\nCtrl-C ends it.",
        plane.directory().display(),
        kubeconfig.display(),
        plane.kubectl().get_program().display(),
    );
    std::future::pending::<()>().await;
    Ok(())
}
