//! The API server in memory behind a socket on loopback, and a kubeconfig for it. A test may replace its answers, also by
//! bytes that no HTTP library would send.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use control_plane::memory::ApiServer;
use flate2::{Compression, write::GzEncoder};
use futures::FutureExt;
use noderotation::clock::wall;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::program::{Ended, PROGRAM, ended, noderotation};

pub const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/node-rotation-system/leases/noderotation";

pub enum Reply {
    /// A status with any further headers, and a body.
    Text(&'static str, String),
    /// The body of the cluster, compressed.
    Gzip,
    /// This beginning of an answer, and then no more.
    Stall(&'static str),
    /// These bytes, head included. Each piece comes after a pause.
    Raw(Vec<String>, Duration),
}

/// Gets the head of a request, and the body of the cluster's answer. `None` leaves that answer as it is.
type Replace = dyn Fn(&str, &str) -> Option<Reply> + Send + Sync;

pub struct Server {
    pub port: u16,
    pub url: String,
    pub cluster: ApiServer,
    pub kubeconfig: NamedTempFile,
    requests: Arc<Mutex<Vec<(String, String)>>>,
    /// The environment of each command.
    variables: &'static [(&'static str, &'static str)],
}

impl Server {
    pub fn healthy() -> Self {
        Self::start(|_, _| None)
    }

    pub fn start(replace: impl Fn(&str, &str) -> Option<Reply> + Send + Sync + 'static) -> Self {
        Self::serve(None, Arc::new(replace))
    }

    pub fn serve(tls: Option<Arc<ServerConfig>>, replace: Arc<Replace>) -> Self {
        let (listener, kubeconfig) = (TcpListener::bind("127.0.0.1:0").unwrap(), NamedTempFile::new().unwrap());
        let (cluster, requests) = (ApiServer::empty(), Arc::default());
        cluster.store(|store| store.now = Some(wall()));
        let (port, scheme) = (listener.local_addr().unwrap().port(), if tls.is_some() { "https" } else { "http" });
        let served = Served { cluster: cluster.clone(), requests: Arc::clone(&requests), replace };
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (served, tls) = (served.clone(), tls.clone());
                thread::spawn(move || match tls {
                    None => served.answer(stream),
                    Some(tls) => served.answer(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream)),
                });
            }
        });
        Self { port, url: format!("{scheme}://127.0.0.1:{port}"), cluster, kubeconfig, requests, variables: &[] }.reached_by(json!({}))
    }

    /// Stores objects under their paths.
    pub fn with(self, objects: impl IntoIterator<Item = Value>) -> Self {
        self.cluster.store(|store| objects.into_iter().for_each(|object| store.put(&path(&object), object)));
        self
    }

    /// Gives commands their longest timeouts. On a busy machine, the development build needs them for lists of many MiB.
    pub fn with_large_lists(self) -> Self {
        Self { variables: &[("NODEROTATION_REQUEST_TIMEOUT", "2m"), ("NODEROTATION_DEADLINE", "2m")], ..self }
    }

    /// Writes the kubeconfig with these fields of its cluster.
    pub fn reached_by(self, cluster: Value) -> Self {
        self.configured(cluster, json!({"token": "t"}))
    }

    /// Writes the kubeconfig with this user.
    pub fn used_by(self, user: Value) -> Self {
        self.configured(json!({}), user)
    }

    /// Writes the kubeconfig with these fields of its cluster, and this user.
    pub fn configured(self, mut cluster: Value, user: Value) -> Self {
        cluster.as_object_mut().unwrap().entry("server").or_insert(json!(self.url));
        let config = json!({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}],
        });
        std::fs::write(&self.kubeconfig, config.to_string()).unwrap();
        self
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = noderotation(line);
        command.env("KUBECONFIG", self.kubeconfig.path()).envs(self.variables.iter().copied());
        command
    }

    pub fn run(&self, line: &str) -> Ended {
        ended(&mut self.command(line))
    }

    /// Runs a command in a terminal of 80 columns, which `script` from util-linux provides. Its log is dropped.
    pub fn run_in_terminal(&self, arguments: &str) -> Ended {
        let mut terminal = Command::new("script");
        terminal.args([
            "--quiet",
            "--return",
            "--command",
            &format!("stty cols 80 rows 50; '{PROGRAM}' {arguments} 2>/dev/null"),
            "/dev/null",
        ]);
        ended(terminal.env_clear().env("PATH", "/usr/bin:/bin").env("NO_COLOR", "1").env("KUBECONFIG", self.kubeconfig.path()))
    }

    /// The number of requests with these words in their head.
    pub fn heard(&self, words: &str) -> usize {
        self.requests.lock().unwrap().iter().filter(|(head, _)| head.contains(words)).count()
    }

    pub fn bodies(&self) -> Vec<String> {
        self.requests.lock().unwrap().iter().map(|(_, body)| body.clone()).collect()
    }

    #[track_caller]
    pub fn assert_only_the_lease_was_written(&self) {
        let log = self.cluster.log();
        assert!(log.iter().all(|request| request.starts_with("GET") || request.contains("/leases")), "{log:#?}");
    }
}

/// The part of a server that its threads keep. They outlive the test, and the kubeconfig must not.
#[derive(Clone)]
struct Served {
    cluster: ApiServer,
    requests: Arc<Mutex<Vec<(String, String)>>>,
    replace: Arc<Replace>,
}

impl Served {
    /// Answers one request, and closes the connection.
    fn answer(&self, mut stream: impl Read + Write) -> Option<()> {
        let (mut reader, mut head) = (BufReader::new(&mut stream), String::new());
        while reader.read_line(&mut head).ok()? > "\r\n".len() {}
        let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        self.requests.lock().unwrap().push((head.clone(), String::from_utf8_lossy(&body).into()));

        let mut words = head.split(' ');
        let request = http::Request::builder().method(words.next()?).uri(words.next()?).body(body.into()).ok()?;
        let (answer, body) = self.cluster.clone().answer(request).now_or_never()?.ok()?.into_parts();
        let body = String::from_utf8(body.collect_bytes().now_or_never()?.ok()?.into()).ok()?;
        let date = answer.headers["date"].to_str().ok()?;
        let mut send = |bytes: &str| stream.write_all(bytes.as_bytes()).and_then(|()| stream.flush()).ok();
        let (status, body) = match (self.replace)(&head, &body) {
            None => (answer.status.as_str(), body),
            Some(Reply::Text(status, body)) => (status, body),
            Some(Reply::Gzip) => {
                send(&format!("HTTP/1.1 200\r\ndate: {date}\r\nconnection: close\r\ncontent-encoding: gzip\r\n\r\n"))?;
                return GzEncoder::new(stream, Compression::fast()).write_all(body.as_bytes()).ok();
            }
            Some(Reply::Stall(beginning)) => return send(beginning).map(|()| drop(io::copy(&mut stream, &mut io::sink()))),
            Some(Reply::Raw(pieces, pause)) => return pieces.iter().inspect(|_| thread::sleep(pause)).try_for_each(|piece| send(piece)),
        };
        send(&format!("HTTP/1.1 {status}\r\ndate: {date}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()))
    }
}

fn path(object: &Value) -> String {
    let [version, kind, name] = [&object["apiVersion"], &object["kind"], &object["metadata"]["name"]].map(|text| text.as_str().unwrap());
    let namespace = object["metadata"]["namespace"].as_str().map(|name| format!("/namespaces/{name}")).unwrap_or_default();
    let plural = format!("{}s", kind.to_lowercase()).replace("ys", "ies");
    format!("/{}/{version}{namespace}/{plural}/{name}", if version == "v1" { "api" } else { "apis" })
}
