//! A command that is copied from a screen acts on the cluster that the screen was about.

use noderotation::clock::wall;

use crate::{abort::after_last_pass, reading::governed, server::Server};

const INIT: &str = "init --window 'daily 01:00-05:00'";
/// Commands whose output has other commands, in the order in which they run.
const SCREENS: [&str; 11] = [
    "rotate web-2 --yes",
    "rotate --pool web --yes",
    "open jobs --for 1h --yes",
    "close jobs --yes",
    "freeze --all --yes",
    "unfreeze web --yes",
    "status",
    "status -o wide",
    "status --context '*'",
    "plan",
    INIT,
];

/// Returns a cluster whose passes have stopped, and a directory with its kubeconfig in the file `my config`.
fn stopped() -> (Server, tempfile::TempDir) {
    let (server, folder) = (after_last_pass(governed(wall()), 40), tempfile::tempdir().unwrap());
    std::fs::copy(server.kubeconfig.path(), folder.path().join("my config")).unwrap();
    (server, folder)
}

fn run((server, folder): &(Server, tempfile::TempDir), line: &str) -> crate::program::Ended {
    let context = if line.contains("--context") { "" } else { "--context c" };
    crate::program::ended(server.command(&format!("{line} --kubeconfig 'my config' {context}")).current_dir(folder))
}

#[test]
fn each_printed_command_repeats_the_kubeconfig_and_the_context() {
    let cluster = stopped();
    for line in SCREENS {
        let said = run(&cluster, line).to_string();
        let quoted = said.split('`').skip(1).step_by(2);
        let alone = said.lines().map(|line| line.trim().trim_start_matches("To run a pass now: "));
        let is_command = |text: &&str| text.starts_with("noderotation ") || text.starts_with("kubectl ");
        let commands = Vec::from_iter(quoted.chain(alone).filter(is_command));
        let has_flags = |command: &&str| command.matches(" --kubeconfig 'my config' --context c").count() == 1;
        assert!(!commands.is_empty() && commands.iter().all(has_flags), "{line}: {said}");
    }
}

#[test]
fn only_our_own_commands_repeat_the_namespace() {
    let cluster = stopped();
    run(&cluster, "rotate web-2 --yes -n other")
        .prints("`noderotation rotate --kubeconfig 'my config' --context c --namespace other web-2");
    run(&cluster, &format!("{INIT} -n other")).logs("kubectl apply --kubeconfig 'my config' --context c -f");
}

#[test]
fn json_html_manifests_and_what_a_pass_stores_have_no_flags() {
    let cluster = stopped();
    run(&cluster, "freeze --all --yes").exits(0);
    for line in ["status -o json", "status -o yaml", "status --context '*' -o json", &format!("{INIT} -o json")] {
        run(&cluster, line).never_says("my config");
    }
    assert!(!run(&cluster, &format!("{INIT} --html page.html")).stdout.contains("my config"));
    assert!(!std::fs::read_to_string(cluster.1.path().join("page.html")).unwrap().contains("my config"));
    run(&cluster, "run");
    assert!(!cluster.0.cluster.store(|store| format!("{:?}", store.objects)).contains("my config"));
}
