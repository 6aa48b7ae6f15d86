//! README's installation and an upgrade with a real kubelet: passes run in containers, and push to the shipped Pushgateway.
//! `tests/tools/e2e` prepares the namespaces, the registry and containerd. This test plays kube-proxy and DNS.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use control_plane::{Alertmanager, ControlPlane, Options, Pool, Prometheus, Workload, has_condition};
use serde_json::{Value, json};
use tokio::{
    net::{TcpListener, TcpStream},
    process::{Child, Command},
};

use super::{
    alerting::{NO_SUCCESS, quick_rules, scrape},
    blocks,
    commands::{RunBy, of_page},
    init_dir::{self, Tool},
    installation, root,
    tls_front::TlsFront,
    webhook::Webhook,
};
use crate::{
    passes::{LIMIT, NAMESPACE, OUR_PODS, annotation},
    policy::{POLICIES, With, ending, minute_after, policy},
    pools::name,
    shell::{PROGRAM, bash},
};

const REGISTRY: &str = "localhost:5000";
const POLICY: &str = "by-placeholder";
/// The address of the real Node.
const NODE: &str = "10.99.0.1";

struct Site {
    plane: ControlPlane,
    folder: PathBuf,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_readme_installs_passes_that_replace_a_node_and_are_watched() {
    let folder = std::env::var_os("NODE_FOLDER").expect("this test needs namespaces of its own: use `make e2e`").into();
    let site = Site { plane: ControlPlane::start(Options::default()).await.unwrap(), folder };
    let _kubelet = site.start_nodes().await;
    let node = site.fill().await;
    site.follow_the_readme().await;
    site.install_the_release().await;
    site.upgrade().await;
    let (_dns, gateway) = site.add_pushgateway().await;
    let webhook = Webhook::start().await;
    let alertmanager = Alertmanager::start(webhook.url()).await.unwrap();
    let prometheus = Prometheus::start(&scrape(&gateway), &quick_rules(110), &alertmanager).await.unwrap();

    let front = TlsFront::start(NODE, prometheus.url().replace("http://", ""));
    site.add_https(&front);

    site.on_call(&format!("rotate {node} --yes"), "Requested the rotation of NodeClaim");
    site.replace_the_node(&prometheus).await;
    // The user `reader` with the password `word`.
    assert!(front.has_heard(&["GET /api/v1/query?query=ALERTS", "x-scope-orgid: team-a", "Basic cmVhZGVyOndvcmQ="]));
    site.end_the_window(&front).await;
    site.on_call("plan", "web");
    site.on_call("freeze --all --yes", "All NodePools are frozen");

    assert_eq!(webhook.told(NO_SUCCESS), [""; 0]);
    site.run(&format!("kubectl -n {NAMESPACE} patch cronjob noderotation -p '{}'", json!({"spec": {"suspend": true}})));
    webhook.until("the alert fires", async || (), |webhook| webhook.is(NO_SUCCESS, "firing")).await;
}

impl Site {
    /// The real Node, and a larger one with Windows, which the scheduler would like better.
    async fn start_nodes(&self) -> Child {
        let server = self.run("kubectl config view -o jsonpath={.clusters[0].cluster.server}");
        forward("10.0.0.1:443", server.replace("https://", "")).await;
        let log = std::fs::File::create(self.folder.join("kubelet.log")).unwrap();
        let mut kubelet = Command::new("kubelet");
        kubelet.args(["--config=kubelet.yaml", "--node-ip", NODE, "--kubeconfig"]).arg(self.plane.kubeconfig());
        let kubelet = kubelet.current_dir(&self.folder).stderr(log).kill_on_drop(true).spawn().unwrap();
        self.until("the real Node is Ready", "/api/v1/nodes/real", |node| has_condition(node, "Ready")).await;
        let metadata = json!({"name": "windows", "labels": {"kubernetes.io/os": "windows"}, "annotations": {"kwok.x-k8s.io/node": "fake"}});
        self.plane.apply_objects(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})]).await.unwrap();
        kubelet
    }

    /// One simulated Node with Pods. Its taint keeps passes away, because no container runs there.
    async fn fill(&self) -> String {
        let pool = Pool::new("web").expire_after("720h").node_spec("taints", json!([{"key": "simulated", "effect": "NoSchedule"}]));
        self.plane.part_fill(&pool, Workload::new("web", "web").tolerates("simulated").max_unavailable(5), 1).await.unwrap();
        self.plane.node_claims_of("web").await.unwrap()[0].data["status"]["nodeName"].as_str().unwrap().into()
    }

    /// Makes this tree the clone `noderotation`, and returns its commit.
    fn link(&self, tree: &Path) -> String {
        self.run(&format!("ln --symbolic --force --no-dereference '{}' noderotation", tree.display()));
        self.run("git -C noderotation rev-parse HEAD").trim().into()
    }

    /// The same, and writes the kustomization of an installation by hand. Returns the image.
    fn check_out(&self, tree: &Path) -> String {
        let commit = self.link(tree);
        let kustomization = installation::kustomization().replace("YOUR/REPOSITORY", REGISTRY).replace("COMMIT", &commit);
        std::fs::write(self.folder.join("kustomization.yaml"), &kustomization).unwrap();
        format!("{REGISTRY}/noderotation:{commit}")
    }

    /// Steps 2 and 3, for the working tree. Then removes that installation.
    async fn follow_the_readme(&self) {
        let commit = self.link(&root());
        self.run(&format!("mkdir programs && ln --symbolic '{PROGRAM}' programs/noderotation"));
        let report = bash(&self.plane, &self.folder, &init_dir::command().replace("YOUR/REPOSITORY", REGISTRY)).succeeded().log;
        for command in init_dir::required_commands(&report, Tool::Kustomize) {
            println!("$ {command}\n{}", self.run(&command));
        }
        self.until_a_pass_has_run(&format!("{REGISTRY}/noderotation:{commit}")).await;
        self.run("kubectl delete rotationpolicies --all && kubectl delete -k cluster");
    }

    /// Installs the released commit by hand. Only the window is another one.
    async fn install_the_release(&self) {
        let image = self.check_out(Path::new(&std::env::var_os("RELEASED_CLONE").unwrap()));
        let recommended: Value = serde_yaml_ng::from_str(&blocks(&root().join("README.md"), "yaml")[0]).unwrap();
        let always = policy("")["spec"]["maintenanceWindows"].clone();
        std::fs::write(self.folder.join("policies.yaml"), recommended.with("maintenanceWindows", always).to_string()).unwrap();
        self.run(&installation::script());
        self.until("a pass has read the policy", &format!("{POLICIES}/{POLICY}"), |policy| has_condition(policy, "Ready")).await;
        self.until_a_pass_has_run(&image).await;
    }

    /// Follows `docs/upgrade.md` to the working tree. `tests/tools/e2e` has built and pushed its image.
    async fn upgrade(&self) {
        let image = self.check_out(&root());
        self.run(&upgrade_command("kubectl apply"));
        self.until_a_pass_has_run(&image).await;
    }

    /// Waits until the last step of the upgrade shows this image, with the digest that it has in the registry.
    async fn until_a_pass_has_run(&self, image: &str) {
        let digest = self.run(&format!("skopeo inspect --tls-verify=false --raw docker://{image} | sha256sum | cut -c 1-64"));
        let command = upgrade_command("kubectl get pods");
        let is_shown = async || {
            let pods = self.run(&command);
            let last = pods.lines().rfind(|pod| pod.contains("Succeeded"));
            Ok(last.is_some_and(|pod| pod.contains(image) && pod.ends_with(digest.trim())))
        };
        self.plane.wait_for(&format!("a pass has run {image}"), Duration::from_secs(300), is_shown).await.unwrap();
        println!("{}", self.run(&command));
    }

    /// Changes to the overlay. Returns the DNS server, and the address of the Service.
    async fn add_pushgateway(&self) -> (Child, String) {
        let file = self.folder.join("kustomization.yaml");
        let text = std::fs::read_to_string(&file).unwrap().replace("kustomize/base", "kustomize/overlays/pushgateway");
        let mut kustomization: Value = serde_yaml_ng::from_str(&text).unwrap();
        let stand_in = json!({"name": "docker.io/prom/pushgateway", "newName": format!("{REGISTRY}/pushgateway"), "newTag": "1"});
        kustomization["images"].as_array_mut().unwrap().push(stand_in);
        std::fs::write(file, kustomization.to_string()).unwrap();
        self.run("kubectl apply --server-side -k .");

        let slices = format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices");
        let slices =
            self.until("the Pushgateway is Ready", &slices, |list| list["items"][0]["endpoints"][0]["conditions"]["ready"] == true).await;
        let slice = &slices["items"][0];
        let pod = format!("{}:{}", slice["endpoints"][0]["addresses"][0].as_str().unwrap(), slice["ports"][0]["port"]);
        let service = &self.plane.read(&format!("/api/v1/namespaces/{NAMESPACE}/services")).await.unwrap()["items"][0];
        let ip = service["spec"]["clusterIP"].as_str().unwrap();
        let address = format!("{ip}:{}", service["spec"]["ports"][0]["port"]);
        forward(&address, pod).await;

        let mut dns = Command::new("dnsmasq");
        dns.args([
            "--no-daemon",
            "--conf-file=",
            "--no-resolv",
            "--no-hosts",
            "--local=/#/",
            "--bind-interfaces",
            "--listen-address",
            NODE,
        ]);
        dns.arg(format!("--host-record={}.{NAMESPACE}.svc.cluster.local,{ip}", name(service)));
        (dns.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap(), address)
    }

    /// Adds the components `prometheus` and `webhook`. No rotation starts unless the query gets its answer.
    fn add_https(&self, front: &TlsFront) {
        let file = self.folder.join("kustomization.yaml");
        let mut kustomization: Value = std::fs::read_to_string(&file).unwrap().parse().unwrap();
        kustomization["components"] = json!(["prometheus", "webhook"].map(|name| format!("noderotation/kustomize/components/{name}")));
        kustomization["resources"].as_array_mut().unwrap().push("settings.yaml".into());
        std::fs::write(file, kustomization.to_string()).unwrap();
        let settings = blocks(&root().join("kustomize/components/README.md"), "yaml").remove(1);
        let settings = settings.replace("http://prometheus.monitoring:9090", &format!("https://reader@{}", front.address));
        std::fs::write(self.folder.join("settings.yaml"), settings).unwrap();
        std::fs::write(self.folder.join("ca.crt"), &front.authority).unwrap();
        let secret = format!("kubectl -n {NAMESPACE} create secret generic --from-file=ca.crt");
        self.run(&format!("{secret} noderotation-webhook --from-literal=address=https://{}/hook", front.address));
        self.run(&format!("{secret} noderotation-prometheus --from-literal=password=word --from-literal='headers=X-Scope-OrgID: team-a'"));
        self.run("kubectl apply --server-side -k .");
        self.patch_policy(json!({"pauseWhile": "ALERTS{alertname='Incident'}"}));
    }

    async fn end_the_window(&self, front: &TlsFront) {
        self.patch_policy(json!({"maintenanceWindows": ending(policy(""), minute_after(75))["spec"]["maintenanceWindows"]}));
        let is_posted = async || Ok(front.has_heard(&["POST /hook", "Next window"]));
        self.plane.wait_for("the message about the window", Duration::from_secs(300), is_posted).await.unwrap();
    }

    fn patch_policy(&self, spec: Value) {
        let patch = json!({"spec": spec});
        std::fs::write(self.folder.join("patch.json"), patch.to_string()).unwrap();
        self.run(&format!("kubectl patch rotationpolicy {POLICY} --type=merge --patch-file=patch.json"));
    }

    /// Waits until Prometheus has the success. Meanwhile each pass must end well, on the real Node.
    async fn replace_the_node(&self, prometheus: &Prometheus) {
        let mut ended = BTreeMap::new();
        let is_counted = async || {
            for pod in self.plane.read(&format!("{OUR_PODS}?labelSelector=job-name")).await?["items"].as_array().unwrap() {
                let container = &pod["status"]["containerStatuses"][0];
                if let Some(code) = container["state"]["terminated"]["exitCode"].as_i64() {
                    ended.insert(name(pod), json!([pod["spec"]["nodeName"], code, container["resources"]["limits"]["memory"]]));
                }
            }
            Ok(!prometheus.query("noderotation_completed_total{outcome='success'} == 1").await?.is_empty())
        };
        self.plane.wait_for("the node is replaced", Duration::from_secs(600), is_counted).await.unwrap();
        assert!(ended.len() >= 3 && ended.values().all(|end| *end == json!(["real", 0, "256Mi"])), "{ended:#?}");
        let claims = self.plane.node_claims_of("web").await.unwrap();
        assert!(claims.len() == 1 && annotation(&json!(claims[0]), "rotate-requested").is_none(), "{claims:#?}");
        println!("{} passes in containers", ended.len());
    }

    fn on_call(&self, words: &str, answer: &str) {
        let function = blocks(&root().join("docs/runbook.md"), "bash").remove(0);
        let said = bash(&self.plane, &self.folder, &format!("{function}\noncall {words}")).succeeded().said();
        assert!(said.contains(answer), "oncall {words}: {said}");
    }

    fn run(&self, script: &str) -> String {
        bash(&self.plane, &self.folder, script).succeeded().stdout
    }

    async fn until(&self, what: &str, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        self.plane.wait_for(what, LIMIT, async || Ok(holds(&self.plane.read(path).await?))).await.unwrap();
        println!("{what}");
        self.plane.read(path).await.unwrap()
    }
}

/// Returns the command of `docs/upgrade.md` that begins with these words.
fn upgrade_command(words: &str) -> String {
    of_page(&root(), "docs/upgrade.md", RunBy::ControlPlane).into_iter().find(|command| command.starts_with(words)).unwrap()
}

/// Passes connections on, from the address of a Service to its endpoint.
async fn forward(from: &str, to: String) {
    let listener = TcpListener::bind(from).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let to = to.clone();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(to).await?).await });
        }
    });
}
