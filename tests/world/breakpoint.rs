//! Holds a pass before one of its requests.

use std::sync::{Arc, Mutex};

use http::Request;
use kube::client::Body;
use tokio::sync::watch;

use crate::{invariants::Invariants, judges::history::History};

const DRY: &[u8] = br#""dryRun":["All"]"#;

/// The breakpoint of one pass.
#[derive(Clone)]
pub struct Breakpoint {
    before: usize,
    seen: Arc<Mutex<Vec<String>>>,
    reached: watch::Sender<bool>,
    open: watch::Sender<bool>,
}

impl Breakpoint {
    /// Holds the request with this number, counted from 0, and all later ones.
    pub fn before(number: usize) -> Self {
        let flag = || watch::Sender::new(false);
        Self { before: number, seen: Arc::default(), reached: flag(), open: flag() }
    }

    /// Holds none.
    pub fn never() -> Self {
        Self::before(usize::MAX)
    }

    /// A client whose requests go through it, and are judged.
    pub fn client(&self, invariants: &Invariants) -> kube::Client {
        self.client_of(invariants, invariants.record(History::begin_pass))
    }

    /// The same for the pass that has this number in the history.
    pub fn client_of(&self, invariants: &Invariants, pass: usize) -> kube::Client {
        let shared = (self.clone(), invariants.clone());
        let held = move |request: Request<Body>| {
            let (breakpoint, invariants) = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect_bytes().await?;
                // A DELETE has its options in the body.
                let dry = if body.windows(DRY.len()).any(|part| part == DRY) { " dryRun=All" } else { "" };
                let line = format!("{} {}{dry}", head.method, head.uri);
                breakpoint.meet(line.clone()).await;
                if is_write(&line) {
                    invariants.record(History::watch);
                }
                let answer = invariants.server.clone().answer(Request::from_parts(head, Body::from(body))).await;
                if is_write(&line) {
                    invariants.record(|history, cluster| history.wrote(pass, cluster));
                }
                invariants.judge(&line);
                answer
            }
        };
        kube::Client::new(tower::service_fn(held), "default")
    }

    async fn meet(&self, line: String) {
        let number = {
            let mut seen = self.seen.lock().unwrap();
            seen.push(line);
            seen.len() - 1
        };
        if number >= self.before {
            self.reached.send_replace(true);
            wait(&self.open).await;
        }
    }

    /// The pass is over.
    pub fn end(&self) {
        self.reached.send_replace(true);
    }

    /// Waits until the pass is held, or over.
    pub async fn reached(&self) {
        wait(&self.reached).await;
    }

    /// Lets it go on.
    pub fn open(&self) {
        self.open.send_replace(true);
    }

    /// The requests so far.
    pub fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

async fn wait(flag: &watch::Sender<bool>) {
    flag.subscribe().wait_for(|flag| *flag).await.unwrap();
}

/// Numbers of the requests that write, but for Leases, Events, the status of policies and dry runs.
pub fn writes(seen: &[String]) -> Vec<usize> {
    seen.iter().enumerate().filter(|(_, line)| is_write(line)).map(|(number, _)| number).collect()
}

fn is_write(line: &str) -> bool {
    ["POST", "PATCH", "DELETE"].iter().any(|method| line.starts_with(method))
        && !["/leases", "/events", "/rotationpolicies", "dryRun=All"].iter().any(|other| line.contains(other))
}
