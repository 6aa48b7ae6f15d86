//! One request to the API server, with its time limit. Reads are repeated if the server fails for a moment. Writes are
//! not: after a lost answer, `execute` and `lease` read the object again, and see whose write it has.
//!
//! Every write passes [`Api::write`], which refuses it if this pass may no longer write.

use std::{
    error::Error as StdError,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use chrono::TimeDelta;
use http::{HeaderMap, Request, header};
use http_body_util::BodyExt;
use tokio::time::Instant;

use super::{
    clock::Clock,
    limits::{KEPT, Ledger, PAGE_BYTES, RECEIVED},
    stop::Stop,
};
use crate::{
    api::{
        line::one_line,
        time::{Time, format_duration},
    },
    cluster::Failure,
    view::Unread,
};

const READ_LIMIT: Duration = Duration::from_secs(15);
pub const WRITE_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of any answer. A page of NodeClaims has a tenth of it.
pub const ANSWER_BYTES: usize = 64 << 20;
const TRIES: u32 = 3;
/// The pause before a request is sent again, times the tries so far. The server's `Retry-After` wins.
const PAUSE: Duration = Duration::from_millis(200);
/// Characters of an error answer that are quoted if it is no `Status`.
const QUOTED: usize = 300;

/// A request as the crate `kube` builds it.
pub type Built = Result<Request<Vec<u8>>, kube::core::request::Error>;

#[derive(Debug, Clone)]
pub struct Terms {
    /// The namespace of the Lease and the placeholders.
    pub namespace: String,
    /// How long the pass may take. More than 2 minutes count as 2 minutes.
    pub deadline: Duration,
    /// One limit for every request instead of our own.
    pub request_timeout: Option<Duration>,
    /// Nothing is written if the API server's clock and the local one are further apart: somebody who can forge a
    /// `Date` could open a window by it.
    pub apart: TimeDelta,
    /// Tells when a signal has come.
    pub stop: Stop,
}

/// The API server, as one pass uses it.
pub struct Api {
    client: kube::Client,
    /// Learns the time from every answer.
    pub clock: Arc<Clock>,
    /// At this moment reads end, and no write begins any more.
    pub deadline: Instant,
    /// The same by the server's clock. `None`: this pass has no Lease.
    pub writable_until: Option<Time>,
    pub(super) received: Ledger,
    pub(super) kept: Ledger,
    /// Whether this pass has waited for a controller to create a Pod. It does so once.
    pub(super) has_waited: AtomicBool,
    pub terms: Terms,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("HTTP {code}: {words}")]
    Status { code: u16, words: String, retry_after: Option<Duration> },
    #[error("timed out after {0:?}")]
    Hung(Duration),
    /// There is no connection, or its answer can't be used.
    #[error("{0}")]
    Broken(String),
    #[error("the response is larger than {} MiB", .0 >> 20)]
    TooLarge(usize),
    /// A list is over one of [`super::limits`].
    #[error("{0}")]
    OverLimit(String),
    #[error("the deadline was exceeded")]
    Deadline,
    #[error("interrupted by a signal")]
    Interrupted,
    /// The server's clock and the local one are this far apart. Nothing was sent.
    #[error("the clocks differ by {}", format_duration(*.0))]
    ClocksApart(TimeDelta),
    /// The pass has no Lease, or its Lease ends soon. Nothing was sent.
    #[error("{0}")]
    NoLease(&'static str),
}

impl CallError {
    pub fn code(&self) -> Option<u16> {
        if let Self::Status { code, .. } = self { Some(*code) } else { None }
    }

    /// Whether a write that ended so may be stored all the same.
    pub fn is_unclear(&self) -> bool {
        matches!(self, Self::Status { code: 408 | 500.., .. } | Self::Hung(_) | Self::Broken(_) | Self::TooLarge(_))
    }

    /// This error, with the words for the request.
    pub fn failure(self, attempted: &str) -> Failure {
        match self {
            Self::Deadline => Failure::Deadline(attempted.into()),
            Self::Interrupted => Failure::Interrupted(attempted.into()),
            Self::ClocksApart(apart) => Failure::ClocksApart(format_duration(apart)),
            Self::NoLease(why) => Failure::LeaseLost(why.into()),
            Self::OverLimit(why) => Failure::OverLimit { attempted: attempted.into(), why },
            other => Failure::Call { attempted: attempted.into(), why: other.to_string() },
        }
    }

    /// Whether the same read may succeed a moment later. One that hung has used its time.
    fn is_momentary(&self) -> bool {
        matches!(self, Self::Status { code: 429 | 500.., .. } | Self::Broken(_))
    }
}

impl From<kube::core::request::Error> for CallError {
    fn from(error: kube::core::request::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl Api {
    /// The other pools must keep time for their writes.
    pub fn has_time_for_tenants(&self) -> Result<(), Unread> {
        let is_late = Instant::now() >= self.deadline - self.terms.deadline / 3;
        if is_late { Err(Unread::Failed("skipped, because the pass has used two thirds of --deadline".into())) } else { Ok(()) }
    }

    /// For a pass that begins now. It has no Lease yet.
    pub fn new(client: kube::Client, terms: Terms) -> Self {
        Self {
            client,
            clock: Arc::new(Clock::local()),
            deadline: after(terms.deadline),
            writable_until: None,
            received: Ledger::new(RECEIVED),
            kept: Ledger::new(KEPT),
            has_waited: AtomicBool::new(false),
            terms,
        }
    }

    /// Reads. Ends at the deadline, and at once on a signal.
    pub async fn read(&self, request: Built) -> Result<Bytes, CallError> {
        self.read_up_to(request, ANSWER_BYTES, |body| Ok(body.clone())).await
    }

    /// Reads at most so many bytes, and parses them. A body that breaks off is read again.
    pub async fn read_up_to<T>(
        &self,
        request: Built,
        bytes: usize,
        mut parse: impl FnMut(&Bytes) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let (request, mut tries) = (request?, 1);
        loop {
            self.may_go_on()?;
            let body = tokio::select! {
                biased;
                () = self.terms.stop.wait() => Err(CallError::Interrupted),
                () = tokio::time::sleep_until(self.deadline) => Err(CallError::Deadline),
                answer = self.exchange(&request, self.terms.request_timeout.unwrap_or(READ_LIMIT), bytes) => answer,
            };
            match body.and_then(|body| parse(&body)) {
                Err(error) if error.is_momentary() && self.may_repeat(&error, tries).await => tries += 1,
                answer => return answer,
            }
        }
    }

    /// Writes under the Lease. Repeats the write only if the server was too busy to look at it (429).
    pub async fn write(&self, request: Built) -> Result<Bytes, CallError> {
        let (request, mut tries) = (request?, 1);
        loop {
            match self.writable_until {
                None => return Err(CallError::NoLease("it was never acquired")),
                Some(until) if self.clock.now() >= until => return Err(CallError::NoLease("it expires in less than 10s")),
                Some(_) => {}
            }
            match self.write_without_lease(Ok(request.clone())).await {
                Err(error) if error.code() == Some(429) && self.may_repeat(&error, tries).await => tries += 1,
                answer => return answer,
            }
        }
    }

    /// Writes the Lease itself, or a wish of the operator. Waits for the answer even if a signal or the deadline comes,
    /// because the write may be stored.
    pub async fn write_without_lease(&self, request: Built) -> Result<Bytes, CallError> {
        self.may_go_on()?;
        let apart = self.clock.apart();
        if apart > self.terms.apart {
            return Err(CallError::ClocksApart(apart));
        }
        // A longer write could outlast the Lease.
        self.send(&request?, self.terms.request_timeout.unwrap_or(WRITE_LIMIT).min(WRITE_LIMIT)).await
    }

    fn may_go_on(&self) -> Result<(), CallError> {
        if self.terms.stop.requested().is_some() {
            return Err(CallError::Interrupted);
        }
        if Instant::now() >= self.deadline { Err(CallError::Deadline) } else { Ok(()) }
    }

    /// Waits before the next try; `false` if there is none.
    async fn may_repeat(&self, error: &CallError, tries: u32) -> bool {
        let asked = if let CallError::Status { retry_after, .. } = error { *retry_after } else { None };
        tries < TRIES && self.pause(asked.unwrap_or(PAUSE * tries)).await
    }

    /// Sends once, with this limit alone. Learns the time from the answer.
    pub async fn send(&self, request: &Request<Vec<u8>>, limit: Duration) -> Result<Bytes, CallError> {
        self.exchange(request, limit, ANSWER_BYTES).await
    }

    async fn exchange(&self, request: &Request<Vec<u8>>, limit: Duration, bytes: usize) -> Result<Bytes, CallError> {
        let answer = async {
            let response = self.client.send(request.clone().map(kube::client::Body::from)).await.map_err(|error| broken(&error))?;
            let (head, body) = response.into_parts();
            // A proxy on the way may answer 5xx, with a clock of its own.
            let date = head.headers.get(header::DATE).filter(|_| !head.status.is_server_error());
            if let Some(date) = date.and_then(|date| date.to_str().ok()) {
                self.clock.hear(date);
            }
            let body = collect(body, bytes).await?;
            if head.status.is_success() { Ok(body) } else { Err(refusal(head.status.as_u16(), &head.headers, &body)) }
        };
        tokio::time::timeout(limit, answer).await.unwrap_or(Err(CallError::Hung(limit)))
    }

    /// Waits; `false` if a signal comes meanwhile, or at once if the deadline is nearer.
    pub async fn pause(&self, pause: Duration) -> bool {
        if pause >= self.deadline.saturating_duration_since(Instant::now()) {
            return false;
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => true,
            () = self.terms.stop.wait() => false,
        }
    }
}

async fn collect(mut body: kube::client::Body, limit: usize) -> Result<Bytes, CallError> {
    const SMALL: usize = 64 << 10;
    let mut whole = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(|error| broken(&error))?.into_data().unwrap_or_default();
        if whole.len() + data.len() > limit {
            return Err(CallError::TooLarge(limit));
        }
        // Growing step by step would copy a page several times. Unused capacity takes no memory.
        if whole.len() + data.len() > SMALL {
            whole.reserve_exact(PAGE_BYTES.saturating_sub(whole.len()));
        }
        whole.extend_from_slice(&data);
    }
    Ok(whole.into())
}

/// An error with all its causes, each said once.
pub fn chain(error: &dyn StdError) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source()).map(ToString::to_string);
    causes.fold(error.to_string(), |words, cause| if words.contains(&cause) { words } else { format!("{words}: {cause}") })
}

/// The moment after this span; a year from now at most.
pub fn after(span: Duration) -> Instant {
    const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
    Instant::now() + span.min(YEAR)
}

fn broken(error: &kube::Error) -> CallError {
    let words = match error {
        // The wrapper only says that there is an error.
        kube::Error::Service(cause) => chain(cause.as_ref()),
        other => chain(other),
    };
    let hint = if words.contains("certificate") {
        "; check that certificate-authority in the kubeconfig signed the server's certificate, and that the local clock is correct"
    } else {
        ""
    };
    CallError::Broken(format!("{words}{hint}"))
}

/// An error answer: a `Status` object, or any text.
fn refusal(code: u16, headers: &HeaderMap, body: &[u8]) -> CallError {
    let status = serde_json::from_slice::<kube::core::Status>(body).ok();
    let words = status.map(|status| status.message).filter(|message| !message.is_empty());
    let words = words.unwrap_or_else(|| String::from_utf8_lossy(body).trim().chars().take(QUOTED).collect());
    let seconds = headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.trim().parse().ok());
    CallError::Status { code, words: one_line(&words).into_owned(), retry_after: seconds.map(Duration::from_secs) }
}
