//! A proxy in front of the API server. It makes the errors of networks, load balancers and busy API servers at random,
//! from a seed. It answers 429 and 500, stores a write and answers 504, breaks connections, sends requests twice, and
//! forgets the next page of a list. It also makes pages small, so that lists have several.
//!
//! It can also kill a pass right after its first write, as `kill -9` does. The pass then releases no Lease
//! and reports nothing.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use control_plane::ControlPlane;
use kube::{
    Client, Config,
    client::Body,
    config::{AuthInfo, KubeConfigOptions, Kubeconfig},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
};

use crate::{
    passes::Passes,
    shell::Pass,
    wire::{Request, read},
};

/// The percentage of requests that fail.
const PERCENT: u32 = 8;
/// Requests for the Lease fail less often. If a release is lost, passes do nothing for up to 55 s.
const LEASE_PERCENT: u32 = 1;
/// The time from the answer to a late delete until it is stored. Karpenter plans nodes several times in it.
const LATE: Duration = Duration::from_secs(6);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Throttle,
    Fail,
    StoreThenTimeout,
    CutBefore,
    CutAfter,
    Twice,
    Expire,
}

#[derive(Clone)]
pub struct FaultyProxy {
    port: u16,
    state: Arc<State>,
}

struct State {
    client: Client,
    random: Mutex<StdRng>,
    injected: Mutex<BTreeMap<Fault, u32>>,
    calm: AtomicBool,
    /// The pass that will be killed.
    victim: Mutex<Option<Pid>>,
    /// Parts of the paths of objects whose deletes are late.
    late: Mutex<&'static [&'static str]>,
    /// The revision of the cluster that lists of NodeClaims show, if it isn't the present one.
    revision_of_claims: Mutex<Option<u64>>,
}

impl FaultyProxy {
    /// Starts a proxy. Each request has the token of its user.
    pub async fn start(plane: &ControlPlane, seed: u64) -> Self {
        let kubeconfig = Kubeconfig::read_from(plane.kubeconfig()).unwrap();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap();
        config.auth_info = AuthInfo::default();
        config.default_retry = false;
        let state = State {
            client: Client::try_from(config).unwrap(),
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            injected: Mutex::default(),
            calm: AtomicBool::new(false),
            victim: Mutex::default(),
            late: Mutex::default(),
            revision_of_claims: Mutex::default(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Self { port: listener.local_addr().unwrap().port(), state: Arc::new(state) };
        let serving = proxy.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let proxy = serving.clone();
                tokio::spawn(async move { proxy.serve(stream).await });
            }
        });
        proxy
    }

    /// Writes a kubeconfig beside this one, with the proxy as server.
    pub fn kubeconfig(&self, of: &Path) -> PathBuf {
        let mut config: Value = serde_json::from_slice(&std::fs::read(of).unwrap()).unwrap();
        config["clusters"][0]["cluster"] = json!({"server": format!("http://127.0.0.1:{}", self.port)});
        let path = of.with_extension("faulty");
        std::fs::write(&path, config.to_string()).unwrap();
        path
    }

    /// A proxy that makes no errors by itself.
    pub async fn start_calm(plane: &ControlPlane) -> Self {
        let proxy = Self::start(plane, 0).await;
        proxy.calm();
        proxy
    }

    /// Ends all errors.
    pub fn calm(&self) {
        self.state.calm.store(true, Ordering::SeqCst);
    }

    /// From now on, a delete is answered immediately and stored 6 s later, if the path of its object contains one of
    /// these texts.
    pub fn delay_deletes(&self, paths: &'static [&'static str]) {
        *self.state.late.lock().unwrap() = paths;
    }

    /// From now on, lists of NodeClaims show this revision of the cluster, or the present one for `None`.
    pub fn list_claims_at(&self, revision: Option<u64>) {
        *self.state.revision_of_claims.lock().unwrap() = revision;
    }

    /// Runs a pass that dies after its first write of a rotation, if it makes one. Returns its process id, too.
    pub async fn killed(&self, passes: &Passes) -> (u32, Pass) {
        let (id, child) = {
            // The first request of the pass waits for this lock.
            let mut victim = self.state.victim.lock().unwrap();
            let child = passes.command().spawn().unwrap();
            let id = child.id().unwrap();
            *victim = Pid::from_raw(id.cast_signed());
            (id, child)
        };
        let pass = Pass::of(child.wait_with_output().await.unwrap());
        *self.state.victim.lock().unwrap() = None;
        (id, pass)
    }

    /// The number of errors of each kind.
    pub fn injected(&self) -> BTreeMap<Fault, u32> {
        self.state.injected.lock().unwrap().clone()
    }

    fn draw(&self, request: &Request) -> Option<Fault> {
        if self.state.calm.load(Ordering::SeqCst) {
            return None;
        }
        let (reads, continues) = (request.method == "GET", request.path.contains("continue="));
        let faults: &[Fault] = match (reads, continues) {
            (true, true) => &[Fault::Expire, Fault::Expire, Fault::Fail],
            (true, false) => &[Fault::Throttle, Fault::Fail, Fault::CutBefore, Fault::CutAfter],
            _ => &[Fault::Throttle, Fault::Fail, Fault::StoreThenTimeout, Fault::CutBefore, Fault::CutAfter, Fault::Twice],
        };
        let percent = if request.path.contains("/leases") { LEASE_PERCENT } else { PERCENT };
        let mut random = self.state.random.lock().unwrap();
        let fault = random.random_ratio(percent, 100).then(|| faults[random.random_range(0..faults.len())])?;
        *self.state.injected.lock().unwrap().entry(fault).or_default() += 1;
        Some(fault)
    }

    async fn serve(&self, mut stream: TcpStream) {
        while let Some(mut request) = read(&mut stream).await {
            // Lists have small pages. There are many Events, so their pages are larger.
            let page = if request.path.contains("/events") { "limit=100" } else { "limit=2" };
            request.path = request.path.replace("limit=500", page);
            let revision = *self.state.revision_of_claims.lock().unwrap();
            if let Some(revision) = revision.filter(|_| request.path.contains("/nodeclaims?") && !request.path.contains("continue=")) {
                request.path = request.path.replace("limit=", &format!("resourceVersion={revision}&resourceVersionMatch=Exact&limit="));
            }
            let own = |code: u16, reason: &str| {
                let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": "a fault"});
                (code, format!("retry-after: {}\r\n", u8::from(code == 429)), status.to_string().into_bytes())
            };
            let is_write = request.is_of_a_rotation();
            let answer = match self.draw(&request) {
                Some(Fault::CutBefore) => return,
                Some(Fault::CutAfter) => {
                    self.forward(&request).await;
                    return;
                }
                Some(Fault::Throttle) => own(429, "TooManyRequests"),
                Some(Fault::Fail) => own(500, "InternalError"),
                Some(Fault::Expire) => own(410, "Expired"),
                Some(Fault::StoreThenTimeout) => {
                    self.forward(&request).await;
                    own(504, "Timeout")
                }
                Some(Fault::Twice) => {
                    self.forward(&request).await;
                    self.forward(&request).await
                }
                None if is_write && self.is_late(&request) => self.forward_late(&request).await,
                None => self.forward(&request).await,
            };
            let (code, headers, body) = answer;
            if is_write && code < 300 && self.state.victim.lock().unwrap().is_some_and(|pass| kill_process(pass, Signal::KILL).is_ok()) {
                return;
            }
            let head = format!("HTTP/1.1 {code} X\r\n{headers}content-length: {}\r\n\r\n", body.len());
            if stream.write_all(&[head.as_bytes(), &body].concat()).await.is_err() {
                return;
            }
        }
    }

    fn is_late(&self, request: &Request) -> bool {
        request.method == "DELETE" && self.state.late.lock().unwrap().iter().any(|part| request.path.contains(part))
    }

    /// The answer to a dry run. The delete itself follows later, whatever the version of the object is by then.
    async fn forward_late(&self, request: &Request) -> (u16, String, Vec<u8>) {
        let with = |options: Value| Request { body: options.to_string().into_bytes(), ..request.clone() };
        let (proxy, late) = (self.clone(), with(json!({})));
        tokio::spawn(async move {
            tokio::time::sleep(LATE).await;
            proxy.forward(&late).await
        });
        self.forward(&with(json!({"dryRun": ["All"]}))).await
    }

    /// The status, headers and body of the API server's answer.
    async fn forward(&self, request: &Request) -> (u16, String, Vec<u8>) {
        let mut forwarded = http::Request::builder().method(request.method.as_str()).uri(&request.path);
        for (name, value) in &request.headers {
            if ["authorization", "accept", "content-type", "user-agent"].contains(&name.as_str()) {
                forwarded = forwarded.header(name, value);
            }
        }
        let forwarded = forwarded.body(Body::from(request.body.clone())).unwrap();
        let (head, body) = self.state.client.send(forwarded).await.unwrap().into_parts();
        let kept = ["date", "content-type"].into_iter().filter_map(|name| {
            let value = head.headers.get(name)?.to_str().ok()?;
            Some(format!("{name}: {value}\r\n"))
        });
        (head.status.as_u16(), kept.collect(), body.collect_bytes().await.unwrap().to_vec())
    }
}

impl Request {
    /// True for a write to a NodePool, NodeClaim, Node or placeholder that is no dry run.
    fn is_of_a_rotation(&self) -> bool {
        let is_other = ["/leases", "/events", "/rotationpolicies", "dryRun=All"].iter().any(|part| self.path.contains(part));
        // Only the body of a delete shows if it is a dry run.
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        self.method != "GET" && !is_other && !body["dryRun"].is_array()
    }
}
