//! Types every `kubectl` and `noderotation` command of the documents on a control plane, exactly as it is written. It
//! uses the page's kustomization, fills in open names, and answers questions.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, TcpListener},
    path::Path,
    time::Duration,
};

use control_plane::{ControlPlane, Kubelet, Options, Pushgateway};

use super::{
    blocks,
    commands::{Command, RunBy, commands},
    cronjob::as_in_pod,
    installation,
    kustomizations::monitoring_crds,
    readers_folder, root,
};
use crate::{
    policy::{With, policy},
    pools::pool,
    shell::{Finish, Pass, bash},
};

const LIMIT: Duration = Duration::from_secs(90);
/// The port of the Pushgateway's Pods.
const PUSHGATEWAY_PORT: u16 = 9091;

/// A person's terminal on a control plane.
struct Terminal {
    plane: ControlPlane,
    folder: tempfile::TempDir,
    /// The values of names that the documents leave open, such as POOL.
    names: Vec<(&'static str, String)>,
}

#[tokio::test(flavor = "multi_thread")]
async fn every_documented_command_works() {
    let gateway = Pushgateway::start().await.unwrap();
    let mut terminal = Terminal::start(&gateway).await;
    let all: BTreeSet<Command> = commands(&root()).into_iter().filter(|command| command.run_by() == Some(RunBy::ControlPlane)).collect();
    let (installing, others): (Vec<Command>, Vec<Command>) = all.into_iter().partition(|command| command.text.contains(" apply "));
    terminal.install(&Command { text: installation::script(), page: "docs/install.md".into() });
    for command in &installing {
        terminal.install(command);
    }
    terminal.fill(&gateway).await;

    let mut typed = BTreeSet::new();
    for command in others {
        if !command.text.starts_with("oncall ") && typed.insert(command.text.clone()) {
            terminal.type_in(&command).await;
        }
    }
    assert!(typed.len() > 25, "{typed:#?}");
    terminal.on_call().await;
}

impl Terminal {
    async fn start(gateway: &Pushgateway) -> Self {
        let folder = readers_folder();
        let port = gateway.url().rsplit(':').next().unwrap().parse().unwrap();
        let kubelet = Kubelet { log: folder.path().join("pods.log"), forward: (PUSHGATEWAY_PORT, port) };
        let options = Options { pod_ready_delay: Duration::ZERO, kubelet: Some(kubelet), ..Options::default() };
        let plane = ControlPlane::start(options).await.unwrap();
        monitoring_crds(&plane).await;
        Self { plane, folder, names: Vec::new() }
    }

    /// Applies the kustomization of the page. A page without one means that of `docs/install.md`.
    fn install(&self, command: &Command) {
        let is_kustomization = |block: &String| block.contains("kind: Kustomization");
        let pages = [command.page.as_path(), Path::new("docs/install.md")];
        let mut shown = pages.iter().flat_map(|page| blocks(&root().join(page), "yaml")).filter(is_kustomization);
        std::fs::write(self.folder.path().join("kustomization.yaml"), shown.next().unwrap()).unwrap();
        self.run(&command.text).succeeded();
    }

    /// Creates a Deployment, a Node, a policy, the objects of a pass, and a Job of the CronJob. Nothing is rotated.
    async fn fill(&mut self, gateway: &Pushgateway) {
        self.run("kubectl create namespace shop && kubectl create deployment api -n shop --image=none --replicas=0").succeeded();
        let pool = pool("web");
        self.plane.part_filled_fleet(&pool, 1).await.unwrap();
        self.plane.apply_objects(&[policy("web").with("suspend", true)]).await.unwrap();
        let claim = self.plane.node_claims_of("web").await.unwrap().remove(0);
        let node = claim.data["status"]["nodeName"].as_str().unwrap().to_owned();
        self.names = vec![("NAME", claim.metadata.name.unwrap()), ("NODE", node), ("POOL", "web".into()), ("COMMAND", "plan".into())];
        let pod = self.run("kubectl get pods -o jsonpath={.items[0].metadata.name}").succeeded().stdout;
        self.names.extend([("POD", pod), ("NAMESPACE", "default".into())]);

        let pass = self.run(&format!("noderotation run --log-format json --pushgateway {}", gateway.url())).succeeded();
        let log = pass.log.lines().map(|line| format!("2030-01-01T00:00:00Z stdout F {line}\n")).collect::<String>();
        assert!(log.contains("\"nodepool\":\"web\""), "{log}");
        std::fs::write(self.folder.path().join("pods.log"), log).unwrap();
        self.run("kubectl -n node-rotation-system create job --from=cronjob/noderotation pass").succeeded();
    }

    /// Types a command until it has its result, and then undoes its changes.
    async fn type_in(&self, command: &Command) {
        if command.text.starts_with("noderotation close") {
            self.run("noderotation open --all --for 1h --yes").succeeded();
        }
        let mut output = self.run(&command.text);
        if let Some(expected) = shows(&command.text) {
            let awaited = self.plane.wait_for(&command.text, LIMIT, async || {
                output = self.run(&command.text);
                Ok(output.code == Some(0) && output.stdout.contains(expected))
            });
            awaited.await.unwrap_or_else(|error| panic!("{error:?}\n{}", output.said()));
        }
        // A person ends a command with `--watch` by Ctrl-C.
        let expected = if command.text.contains("--watch") { Some(130) } else { Some(0) };
        assert_eq!(output.code, expected, "{command:?}: {}", output.said());
        if command.text.starts_with("noderotation open") {
            self.run("noderotation close --all --yes").succeeded();
        }
        if command.text.contains(" freeze --all") {
            self.run("noderotation unfreeze --all --yes").succeeded();
        }
        if command.text.contains("freeze") || command.text.contains("cordon") {
            self.run("kubectl annotate nodepools --all noderotation.io/freeze- && kubectl uncordon --selector karpenter.sh/nodepool")
                .succeeded();
        }
    }

    /// Types the runbook's commands `oncall` during a rotation. No container runs here. So the API server only judges
    /// each Pod, and the program runs as that Pod says.
    async fn on_call(&self) {
        self.plane.hold_new_nodes().unwrap();
        self.plane.apply_objects(&[policy("web")]).await.unwrap();
        self.run("noderotation unfreeze --all --yes && kubectl annotate nodepools,nodes --all noderotation.io/abort- karpenter.sh/do-not-disrupt- \
             && noderotation run").succeeded();
        let page = root().join("docs/runbook.md");
        let function = blocks(&page, "bash")[0].replace("--rm --attach", "--dry-run=server --output=json");
        let lines = blocks(&page, "sh").into_iter().find(|block| block.starts_with("oncall ")).unwrap();
        let answers = [
            "1 node is being replaced or deleted",
            "All NodePools are frozen",
            "NodePool web is frozen",
            "Rolled back the rotation",
            "Requested the rotation of NodeClaim",
        ];
        assert_eq!(lines.lines().count(), answers.len());
        for (line, answer) in lines.lines().zip(answers) {
            let judged = self.run(&format!("{function}\n{line}"));
            let pod: serde_json::Value = serde_json::from_str(&judged.succeeded().stdout).unwrap();
            assert!(pod["spec"]["containers"][0]["image"].as_str().unwrap().starts_with("YOUR/REPOSITORY/"));
            let said = as_in_pod(&self.plane, &pod).await.finish().await.succeeded().said();
            assert!(said.contains(answer), "{said}");
        }
    }

    fn run(&self, text: &str) -> Pass {
        let named = self.fill_in_names(text);
        println!("$ {named}");
        bash(&self.plane, self.folder.path(), &self.ready_to_run(&named))
    }

    /// Replaces the open names with their values. Only whole words count, because `NODEROTATION_LOG` begins with `NODE`.
    fn fill_in_names(&self, text: &str) -> String {
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
        let fill_in = |part: &str| match self.names.iter().find(|(open, _)| *open == part.trim_end_matches(is_separator)) {
            Some((open, name)) => part.replace(open, name),
            None => part.to_owned(),
        };
        text.split_inclusive(is_separator).map(fill_in).collect()
    }

    /// Adds the actions of a person: says yes on the terminal, and ends commands that would go on. Also uses a free
    /// port.
    fn ready_to_run(&self, text: &str) -> String {
        if ["freeze", "open", "close", "rotate"].iter().any(|word| text.starts_with(&format!("noderotation {word}"))) {
            let quoted = text.replace('\'', r"'\''");
            return format!("echo y | script --quiet --return --command '{quoted}' /dev/null");
        }
        if text.contains("--watch") {
            return format!("timeout --preserve-status --signal=INT 5 {text}");
        }
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap().port();
        text.replace(&format!(" {PUSHGATEWAY_PORT} "), &format!(" {free}:{PUSHGATEWAY_PORT} "))
            .replace(&format!("localhost:{PUSHGATEWAY_PORT}"), &format!("localhost:{free}"))
    }
}

/// The expected output of a command that needs some time for it.
fn shows(text: &str) -> Option<&'static str> {
    if text.contains(" logs ") {
        return Some("\"nodepool\":\"web\"");
    }
    text.contains(" port-forward ").then_some("noderotation_pass_success_timestamp_seconds")
}
