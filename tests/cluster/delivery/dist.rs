//! Uses the files of `make dist` outside the repository, as somebody who has downloaded them.

use std::{fs, process::Command};

use control_plane::{ControlPlane, Options};
use serde_json::Value;

use super::{
    WAIT_FOR_CRDS,
    commands::{RunBy, of_page},
    list, root,
};
use crate::{
    policy::policy,
    pools::pool,
    shell::{Pass, bash},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_downloads_install_the_program_and_the_command() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    Pass::of(Command::new("cp").arg("-r").arg(root().join("target/dist/.")).arg(folder.path()).output().unwrap()).succeeded();
    let type_in = |command: &str| bash(&plane, folder.path(), command).succeeded().stdout;
    let sums = type_in("sha256sum --check --quiet SHA256SUMS && cat SHA256SUMS");

    let plugin: Value = serde_yaml_ng::from_str(&fs::read_to_string(folder.path().join("noderotation.yaml")).unwrap()).unwrap();
    let platforms = plugin["spec"]["platforms"].as_array().unwrap();
    assert!(platforms.len() >= 2, "{plugin}");
    for platform in platforms {
        let archive = platform["uri"].as_str().unwrap().rsplit('/').next().unwrap();
        assert!(sums.contains(&format!("{}  {archive}\n", platform["sha256"].as_str().unwrap())), "{platform}");
        assert_eq!(type_in(&format!("tar --list --file {archive}")), "noderotation\nLICENSE\n");
    }

    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    fs::create_dir(folder.path().join("programs")).unwrap();
    for command in of_page(&root(), "CONTRIBUTING.md", RunBy::Dist) {
        type_in(&command.replace("/usr/local/bin", "programs").replace("amd64", architecture));
    }
    assert!(type_in("noderotation simulate").contains("Are all nodes replaced in a window, before they expire? Yes."));

    type_in(&format!("kubectl apply --server-side -f install.yaml && {WAIT_FOR_CRDS}"));
    let cronjob = list(&plane, &["cronjobs", "--all-namespaces"]).await.remove(0).to_string();
    assert!(cronjob.contains(concat!("noderotation:", env!("CARGO_PKG_VERSION"), "@sha256:")), "{cronjob}");
    plane.part_filled_fleet(&pool("web"), 1).await.unwrap();
    plane.apply_objects(&[policy("web")]).await.unwrap();
    let plan = type_in("kubectl noderotation plan");
    println!("{plan}");
    assert!(plan.contains("web"), "{plan}");
}
