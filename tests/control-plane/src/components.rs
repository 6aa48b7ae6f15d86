//! The arguments and files of each program.

use std::path::{Path, PathBuf};

use crate::credentials::{ADMINS, Tokens, server_certificate, signing_key, write_kubeconfig};
use crate::directory::write;
use crate::error::{Attempt, Error};
use crate::loopback::{free_ports, is_isolated};
use crate::options::Options;
use crate::process::Process;
use crate::programs::Programs;

const AUDIT_POLICY: &str = "\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: Request, verbs: [create, update, patch, delete], resources: [{group: karpenter.sh, resources: [nodeclaims, nodepools]}]}
- {level: None, verbs: [get, list, watch], userGroups: ['system:masters']}
- {level: Metadata}
";

/// The ports of one run, all on loopback.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) api: u16,
    etcd: u16,
    etcd_peer: u16,
    karpenter_metrics: u16,
    pub(crate) karpenter_health: u16,
    kubelet: u16,
}

impl Ports {
    pub(crate) fn free() -> Result<Ports, Error> {
        let [api, etcd, etcd_peer, karpenter_metrics, karpenter_health, kubelet] = free_ports()?;
        Ok(Ports { api, etcd, etcd_peer, karpenter_metrics, karpenter_health, kubelet })
    }
}

/// The API server's certificate, followed by the one of its authority.
pub(crate) fn certificate(folder: &Path) -> PathBuf {
    folder.join("certificates/apiserver.crt")
}

/// Starts etcd and the API server, and writes the kubeconfigs. The API server waits for etcd by itself.
pub(crate) fn start_api(programs: &Programs, folder: &Path, ports: &Ports) -> Result<[Process; 2], Error> {
    let tokens = Tokens::new()?;
    write(&folder.join("tokens.csv"), &tokens.file())?;
    let (private, public) = signing_key()?;
    write(&folder.join("signing.key"), &private)?;
    write(&folder.join("signing.pub"), &public)?;
    write(&folder.join("audit-policy.yaml"), AUDIT_POLICY)?;
    let etcd = start_etcd(programs, folder, ports)?;
    let (chain, key) = server_certificate()?;
    let certificate = certificate(folder);
    let certificates = folder.join("certificates");
    std::fs::create_dir_all(&certificates).attempt(format!("make {}", certificates.display()))?;
    write(&certificate, &chain)?;
    write(&certificate.with_extension("key"), &key)?;
    let api = start_api_server(programs, folder, ports)?;
    for user in ADMINS {
        write_kubeconfig(&kubeconfig(folder, user), ports.api, &certificate, user, &tokens.of(user))?;
    }
    Ok([etcd, api])
}

fn start_etcd(programs: &Programs, folder: &Path, ports: &Ports) -> Result<Process, Error> {
    let (client, peer) = (format!("http://127.0.0.1:{}", ports.etcd), format!("http://127.0.0.1:{}", ports.etcd_peer));
    let arguments = [
        "--name=local".into(),
        format!("--data-dir={}", folder.join("etcd").display()),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=local={peer}"),
        "--unsafe-no-fsync".into(),
        "--log-level=warn".into(),
    ];
    Process::start(&programs.binary("etcd"), folder, &arguments, &[])
}

fn start_api_server(programs: &Programs, folder: &Path, ports: &Ports) -> Result<Process, Error> {
    let file = |name: &str| folder.join(name).display().to_string();
    let arguments = [
        format!("--etcd-servers=http://127.0.0.1:{}", ports.etcd),
        "--bind-address=127.0.0.1".into(),
        "--advertise-address=127.0.0.1".into(),
        format!("--secure-port={}", ports.api),
        format!("--cert-dir={}", file("certificates")),
        format!("--token-auth-file={}", file("tokens.csv")),
        "--authorization-mode=RBAC".into(),
        format!("--service-account-key-file={}", file("signing.pub")),
        format!("--service-account-signing-key-file={}", file("signing.key")),
        "--service-account-issuer=https://kubernetes.default.svc".into(),
        "--service-cluster-ip-range=10.0.0.0/24".into(),
        "--endpoint-reconciler-type=none".into(),
        "--kubelet-preferred-address-types=InternalIP".into(), // no name of a Node leads anywhere
        format!("--audit-policy-file={}", file("audit-policy.yaml")),
        format!("--audit-log-path={}", file("audit.log")),
    ];
    Process::start(&programs.binary("kube-apiserver"), folder, &arguments, &[])
}

/// Starts the controller manager and the scheduler.
pub(crate) fn start_controllers(programs: &Programs, folder: &Path) -> Result<[Process; 2], Error> {
    let start = |program: &'static str, more: &[String]| {
        let mut arguments = vec![
            format!("--kubeconfig={}", kubeconfig(folder, &format!("system:{program}")).display()),
            "--leader-elect=false".into(),
            "--secure-port=0".into(),
        ];
        arguments.extend_from_slice(more);
        Process::start(&programs.binary(program), folder, &arguments, &[])
    };
    let for_accounts = [
        format!("--service-account-private-key-file={}", folder.join("signing.key").display()),
        format!("--root-ca-file={}", certificate(folder).display()),
        "--use-service-account-credentials=false".into(),
    ];
    let scheduler = folder.join("scheduler.yaml");
    write(&scheduler, &scheduler_configuration(&kubeconfig(folder, "system:kube-scheduler")))?;
    let configuration = [format!("--config={}", scheduler.display())];
    Ok([start("kube-controller-manager", &for_accounts)?, start("kube-scheduler", &configuration)?])
}

/// The scheduler tries a waiting Pod again after one second, not after ten. So the Pod gets its Node as soon as that
/// exists.
fn scheduler_configuration(kubeconfig: &Path) -> String {
    let configuration = serde_json::json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": kubeconfig},
        "leaderElection": {"leaderElect": false},
        "podInitialBackoffSeconds": 1,
        "podMaxBackoffSeconds": 1,
    });
    format!("{configuration:#}\n")
}

/// Starts kwok, which simulates the kubelet of each Node.
pub(crate) fn start_kwok(programs: &Programs, folder: &Path, ports: &Ports, options: &Options) -> Result<Process, Error> {
    let mut arguments = vec![
        format!("--kubeconfig={}", kubeconfig(folder, "kwok").display()),
        format!("--config={}", folder.join("stages.yaml").display()),
        "--manage-all-nodes=false".into(),
        "--manage-nodes-with-annotation-selector=kwok.x-k8s.io/node=fake".into(),
        // After a restart, kwok takes a Lease over within 5/4 of this. From 40 s on, a Node can become NotReady before that.
        "--node-lease-duration-seconds=30".into(),
    ];
    if options.kubelet.is_some() {
        arguments.extend([
            "--node-ip=127.0.0.1".into(),
            format!("--node-port={}", ports.kubelet),
            format!("--server-address=127.0.0.1:{}", ports.kubelet),
            // The API server accepts any certificate here.
            format!("--tls-cert-file={}", certificate(folder).display()),
            format!("--tls-private-key-file={}", certificate(folder).with_extension("key").display()),
        ]);
    }
    Process::start(&programs.binary("kwok"), folder, &arguments, &[])
}

/// Starts Karpenter, by default with its KWOK provider.
pub(crate) fn start_karpenter(programs: &Programs, folder: &Path, ports: &Ports, options: &Options) -> Result<Process, Error> {
    let mut environment = vec![
        ("KUBECONFIG", kubeconfig(folder, "karpenter").display().to_string()),
        ("SYSTEM_NAMESPACE", "kube-system".into()),
        ("KUBERNETES_MIN_VERSION", "1.19.0-0".into()),
        ("DISABLE_LEADER_ELECTION", "true".into()),
        ("DISABLE_WEBHOOK", "true".into()), // Karpenter 1.0 would convert `v1beta1` objects, and there are none
        ("METRICS_PORT", ports.karpenter_metrics.to_string()),
        ("HEALTH_PROBE_PORT", ports.karpenter_health.to_string()),
        ("FEATURE_GATES", "StaticCapacity=true".into()),
        ("BATCH_IDLE_DURATION", format!("{}ms", options.batch_idle.as_millis())),
    ];
    if let Some(file) = &options.instance_types {
        environment.push(("INSTANCE_TYPES_FILE_PATH", file.display().to_string()));
    }
    let Some(provider) = &options.provider else { return Process::start(&programs.binary("karpenter"), folder, &[], &environment) };
    // The SDK of a cloud looks for its real endpoints and credentials wherever a setting is missing.
    if !is_isolated() {
        return Err(Error("a cloud's provider runs only in a network namespace that has nothing but loopback: use `make aws`".into()));
    }
    environment.extend(provider.environment.iter().cloned());
    Process::start(&provider.program, folder, &[], &environment)
}

fn kubeconfig(folder: &Path, user: &str) -> PathBuf {
    folder.join(format!("{}.kubeconfig", user.replace(':', "-")))
}
