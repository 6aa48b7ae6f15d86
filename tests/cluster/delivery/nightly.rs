//! Runs the nightly workflow's command with a stand-in for cargo, to see which simulated clusters it would play.

use std::{env, fs, process::Command};

use super::root;
use crate::shell::Pass;

const CARGO: &str = r#"#!/bin/sh
case "$*" in
  *--list*) echo "soak: test" ;;
  *) echo "first seed $NODEROTATION_FIRST_SEED" ;;
esac
"#;

#[test]
fn the_nightly_soak_plays_the_seeds_with_ceilings_and_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("script"), CARGO).unwrap();
    // A file that this process has written can't be run while another test's child still has it open.
    Pass::of(Command::new("install").args(["script", "cargo"]).current_dir(&folder).output().unwrap()).succeeded();

    let mut make = Command::new("make");
    make.args(["verify", "PART=soak", "FIRST_SEED=today", "IMAGE_PACKAGES="]).current_dir(root());
    make.env_clear().env("PATH", format!("{}:{}", folder.path().display(), env::var("PATH").unwrap()));
    let output = Pass::of(make.output().unwrap()).succeeded().stdout;

    let seeds: Vec<u64> = output.lines().filter_map(|line| line.strip_prefix("first seed ")?.parse().ok()).collect();
    assert!(matches!(seeds[..], [0, today] if today > 0), "{output}");
}
