//! Sends single requests to the API server, each with a timeout. Reads are retried after transient errors. Writes are
//! not: after a lost response, `execute` and `lease` read the object again to see whether the write was stored.
//!
//! Every write passes [`Api::write`], which refuses it if this pass may no longer write.

use serde::Deserialize;
use std::{
    error::Error as StdError,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use chrono::TimeDelta;
use http::{HeaderMap, Request, StatusCode, header};
use http_body_util::BodyExt;
use noderotation_core::{
    api::{
        safe_text::one_line,
        time::{Time, format_duration},
    },
    rotation::decide::Allowance,
    view::Unread,
};
use tokio::time::Instant;

use super::{
    clock::Clock,
    limits::{Exceeded, KEPT, Ledger, PAGE_BYTES, RECEIVED, RESERVED, SPENT},
    stop::Stop,
};
use crate::cluster::Failure;

const READ_LIMIT: Duration = Duration::from_secs(15);
pub(crate) const WRITE_LIMIT: Duration = Duration::from_secs(10);
/// The maximum size of a response, in bytes. A page of NodeClaims is about a tenth of it.
pub(crate) const ANSWER_BYTES: usize = 64 << 20;
const TRIES: u32 = 3;
/// The delay before a retry, multiplied by the number of attempts so far. The server's `Retry-After` takes precedence.
const PAUSE: Duration = Duration::from_millis(200);
/// How many characters of an error response are quoted if it is not a `Status` object.
const QUOTED: usize = 300;

/// The result of building a request with the crate `kube`.
pub(crate) type Built = Result<Request<Vec<u8>>, kube::core::request::Error>;

/// The settings of a session: its namespace, time limits and signal handler.
#[derive(Debug, Clone)]
pub struct SessionSettings {
    /// The namespace of the Lease and the placeholders.
    pub namespace: String,
    /// The maximum duration of the pass. Values above 2 minutes are capped.
    pub deadline: Duration,
    /// A timeout for every request that replaces the defaults.
    pub request_timeout: Option<Duration>,
    /// The maximum skew between the API server's clock and the local one. Beyond it nothing is written, because a
    /// forged `Date` header could open a window.
    pub apart: TimeDelta,
    /// Reports SIGINT and SIGTERM.
    pub stop: Stop,
}

/// The API server client of one pass, with its clock, deadline and size limits.
pub(crate) struct Api {
    client: kube::Client,
    /// The API server's clock, updated from the `Date` header of every response.
    pub clock: Arc<Clock>,
    /// The moment at which reads are canceled and no further write starts.
    pub deadline: Instant,
    /// The server time until which the Lease allows writes. `None` if this pass does not hold the Lease.
    pub writable_until: Option<Time>,
    /// The bytes received for lists of tenant-controlled objects.
    pub(super) received: Ledger,
    /// The estimated memory retained from those lists.
    pub(super) kept: Ledger,
    /// Whether this pass has waited for a controller to create a Pod. It does so once.
    pub(super) has_waited: AtomicBool,
    /// Why the local volumes can't be listed, once that was tried.
    pub(super) volumes_unlisted: OnceLock<Option<String>>,
    /// Whether `--rollouts` can only have come from the Lease, so that the caller may lack its permissions.
    pub(super) are_rollouts_implicit: bool,
    pub settings: SessionSettings,
}

/// The reason why one request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The server returned an error status. `words` is its message.
    #[error("HTTP {code}: {words}")]
    Status { code: u16, words: String, retry_after: Option<Duration> },
    /// The request timed out.
    #[error("timed out after {0:?}")]
    Hung(Duration),
    /// The connection failed, or the response can't be used.
    #[error("{0}")]
    Broken(String),
    #[error("the response is larger than {} MiB", .0 >> 20)]
    TooLarge(usize),
    /// A list exceeds one of [`super::limits`].
    #[error("{0}")]
    OverLimit(String),
    #[error("the deadline was exceeded")]
    Deadline,
    #[error("interrupted by a signal")]
    Interrupted,
    /// The server's clock and the local clock differ by this much. Nothing was sent.
    #[error("the clocks differ by {}", format_duration(*.0))]
    ClocksApart(TimeDelta),
    /// The pass does not hold the Lease, or the Lease is about to expire. Nothing was sent.
    #[error("{0}")]
    NoLease(&'static str),
    /// The lists of the pass together exceed one of [`super::limits`].
    #[error("{0}")]
    LimitOfPass(String),
}

impl CallError {
    /// Returns the HTTP status code, if the server responded with an error status.
    pub(crate) fn code(&self) -> Option<u16> {
        if let Self::Status { code, .. } = self { Some(*code) } else { None }
    }

    /// Whether a write that failed with this error may have been stored anyway.
    pub(crate) fn is_unclear(&self) -> bool {
        matches!(self, Self::Status { code: 408 | 500.., .. } | Self::Hung(_) | Self::Broken(_) | Self::TooLarge(_))
    }

    /// Converts this error to a [`Failure`]. `attempted` describes the request, such as "get Node a".
    pub(crate) fn failure(self, attempted: &str) -> Failure {
        match self {
            Self::Deadline => Failure::Deadline(attempted.into()),
            Self::Interrupted => Failure::Interrupted(attempted.into()),
            Self::ClocksApart(apart) => Failure::ClocksApart(format_duration(apart)),
            Self::NoLease(why) => Failure::LeaseLost(why.into()),
            Self::OverLimit(why) => Failure::OverLimit { attempted: attempted.into(), why },
            Self::LimitOfPass(why) => Failure::LimitOfPass(why),
            denied @ Self::Status { code: 403, .. } => Failure::Forbidden { attempted: attempted.into(), why: denied.to_string() },
            other => Failure::Call { attempted: attempted.into(), why: other.to_string() },
        }
    }

    /// Whether retrying the read may succeed. A timeout is not retried, because it has used up its time.
    fn is_transient(&self) -> bool {
        matches!(self, Self::Status { code: 429 | 500.., .. } | Self::Broken(_))
    }
}

impl From<kube::core::request::Error> for CallError {
    fn from(error: kube::core::request::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<Exceeded> for CallError {
    fn from(exceeded: Exceeded) -> Self {
        match exceeded {
            Exceeded::List(why) => Self::OverLimit(why),
            Exceeded::Pass(why) => Self::LimitOfPass(why),
        }
    }
}

impl Api {
    /// Fails once two thirds of the deadline have passed. Reads of tenants' objects, such as Pods, then stop, to leave
    /// time for writes.
    pub(crate) fn has_time_for_tenants(&self) -> Result<(), Unread> {
        if self.time_used() >= 1.0 { Err(Unread::Postponed(self.describe_time_limit())) } else { Ok(()) }
    }

    /// Whether this process has taken the Lease, as opposed to a command that only reads.
    pub(super) fn is_of_pass(&self) -> bool {
        self.writable_until.is_some()
    }

    /// Returns the fraction that has passed of the time for reading tenants' objects.
    fn time_used(&self) -> f64 {
        let left = self.deadline.saturating_duration_since(Instant::now());
        self.settings.deadline.saturating_sub(left).div_duration_f64(self.time_limit())
    }

    fn time_limit(&self) -> Duration {
        self.settings.deadline / 3 * 2
    }

    fn describe_time_limit(&self) -> String {
        format!("the limit of {:.0?} for reading was reached", self.time_limit())
    }

    /// Returns how much is left of the tightest limit on reading tenants' objects.
    pub(super) fn allowance(&self) -> Allowance {
        let limits = [
            (self.time_used(), self.describe_time_limit()),
            (self.received.used(), self.received.describe()),
            (self.kept.used(), self.kept.describe()),
        ];
        match limits.into_iter().max_by(|(one, _), (other, _)| one.total_cmp(other)) {
            Some((SPENT.., limit)) => Allowance::Spent(limit),
            Some((RESERVED.., _)) => Allowance::Reserve,
            Some(_) | None => Allowance::Plenty,
        }
    }

    /// Creates the API access for a pass that starts now and does not hold the Lease yet.
    pub(crate) fn new(client: kube::Client, settings: SessionSettings) -> Self {
        Self {
            client,
            clock: Arc::new(Clock::local()),
            deadline: after(settings.deadline),
            writable_until: None,
            received: Ledger::new(RECEIVED),
            kept: Ledger::new(KEPT),
            has_waited: AtomicBool::new(false),
            volumes_unlisted: OnceLock::new(),
            are_rollouts_implicit: false,
            settings,
        }
    }

    /// Sends a read request, with retries, and returns the response body. Fails at the deadline or on a signal.
    pub(crate) async fn read(&self, request: Built) -> Result<Bytes, CallError> {
        self.read_up_to(request, ANSWER_BYTES, |body| Ok(body.clone())).await
    }

    /// Sends a read request and parses its response, which may have at most `bytes` bytes. Retries transient errors and
    /// truncated responses.
    pub(crate) async fn read_up_to<T>(
        &self,
        request: Built,
        bytes: usize,
        mut parse: impl FnMut(&Bytes) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let (request, mut tries) = (request?, 1);
        loop {
            self.check_signal_and_deadline()?;
            let body = tokio::select! {
                biased;
                () = self.settings.stop.wait() => Err(CallError::Interrupted),
                () = tokio::time::sleep_until(self.deadline) => Err(CallError::Deadline),
                answer = self.exchange(&request, self.settings.request_timeout.unwrap_or(READ_LIMIT), bytes) => answer,
            };
            match body.and_then(|body| parse(&body)) {
                Err(error) if error.is_transient() && self.wait_before_retry(&error, tries).await => tries += 1,
                answer => return answer,
            }
        }
    }

    /// Sends a write request, but only while the pass holds the Lease. Retries only if the server was too busy (429).
    pub(crate) async fn write(&self, request: Built) -> Result<Bytes, CallError> {
        let (request, mut tries) = (request?, 1);
        loop {
            match self.writable_until {
                None => return Err(CallError::NoLease("it was never acquired")),
                Some(until) if self.clock.now() >= until => return Err(CallError::NoLease("it expires in less than 10s")),
                Some(_) => {}
            }
            match self.write_without_lease(Ok(request.clone())).await {
                Err(error) if error.code() == Some(429) && self.wait_before_retry(&error, tries).await => tries += 1,
                answer => return answer,
            }
        }
    }

    /// Sends a write that needs no Lease: to the Lease itself, or an annotation that a user's command sets. Once sent,
    /// it is awaited despite a signal or the deadline, because it may be stored.
    pub(crate) async fn write_without_lease(&self, request: Built) -> Result<Bytes, CallError> {
        self.check_signal_and_deadline()?;
        let apart = self.clock.skew();
        if apart > self.settings.apart {
            return Err(CallError::ClocksApart(apart));
        }
        // A longer write could outlast the Lease.
        self.send(&request?, self.settings.request_timeout.unwrap_or(WRITE_LIMIT).min(WRITE_LIMIT)).await
    }

    /// Fails if a signal was received or the deadline has passed.
    fn check_signal_and_deadline(&self) -> Result<(), CallError> {
        if self.settings.stop.requested().is_some() {
            return Err(CallError::Interrupted);
        }
        if Instant::now() >= self.deadline { Err(CallError::Deadline) } else { Ok(()) }
    }

    /// Waits before the next attempt. Returns `false` if no attempts or no time are left, or if a signal arrives.
    async fn wait_before_retry(&self, error: &CallError, tries: u32) -> bool {
        let asked = if let CallError::Status { retry_after, .. } = error { *retry_after } else { None };
        tries < TRIES && self.pause(asked.unwrap_or(PAUSE * tries)).await
    }

    /// Sends a request once, with the timeout `limit`, ignoring the deadline and signals. Returns the response body.
    pub(crate) async fn send(&self, request: &Request<Vec<u8>>, limit: Duration) -> Result<Bytes, CallError> {
        self.exchange(request, limit, ANSWER_BYTES).await
    }

    /// Sends a request once and returns a response body of at most `bytes` bytes. Updates the clock from the `Date`
    /// header.
    async fn exchange(&self, request: &Request<Vec<u8>>, limit: Duration, bytes: usize) -> Result<Bytes, CallError> {
        let answer = async {
            let response =
                self.client.send(request.clone().map(kube::client::Body::from)).await.map_err(|error| transport_error(&error))?;
            let (head, body) = response.into_parts();
            // A 5xx response may come from a proxy, which has its own clock.
            let date = head.headers.get(header::DATE).filter(|_| !head.status.is_server_error());
            if let Some(date) = date.and_then(|date| date.to_str().ok()) {
                self.clock.update_from_date_header(date);
            }
            let body = collect(body, bytes).await?;
            if head.status.is_success() { Ok(body) } else { Err(status_error(head.status.as_u16(), &head.headers, &body)) }
        };
        tokio::time::timeout(limit, answer).await.unwrap_or(Err(CallError::Hung(limit)))
    }

    /// Sleeps for `pause`. Returns `false` if a signal interrupts it, or immediately if the deadline would pass first.
    pub(crate) async fn pause(&self, pause: Duration) -> bool {
        if pause >= self.deadline.saturating_duration_since(Instant::now()) {
            return false;
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => true,
            () = self.settings.stop.wait() => false,
        }
    }
}

/// Reads a whole response body into memory. Fails if it is larger than `limit` bytes.
async fn collect(mut body: kube::client::Body, limit: usize) -> Result<Bytes, CallError> {
    const SMALL: usize = 64 << 10;
    let mut whole = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(|error| transport_error(&error))?.into_data().unwrap_or_default();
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

/// Formats an error with all its causes, omitting causes that the message already contains.
pub(crate) fn chain(error: &dyn StdError) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source()).map(ToString::to_string);
    causes.fold(error.to_string(), |message, cause| if message.contains(&cause) { message } else { format!("{message}: {cause}") })
}

/// Returns the instant that is `span` from now, capped at one year.
pub(crate) fn after(span: Duration) -> Instant {
    const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
    Instant::now() + span.min(YEAR)
}

/// Converts a transport error into [`CallError::Broken`], with a hint if it concerns a certificate.
fn transport_error(error: &kube::Error) -> CallError {
    let message = match error {
        // The wrapper only says that there is an error.
        kube::Error::Service(cause) => chain(cause.as_ref()),
        other => chain(other),
    };
    let hint = if message.contains("certificate") {
        "; check that certificate-authority in the kubeconfig signed the server's certificate, and that the local clock is correct"
    } else {
        ""
    };
    CallError::Broken(format!("{message}{hint}"))
}

/// The object with which the API server explains an error.
#[derive(Deserialize)]
#[serde(tag = "kind")]
enum Explanation {
    Status { message: String },
}

/// Converts an HTTP error response to a [`CallError`], with the API server's message. The page of a proxy is not quoted,
/// because it may echo the request, with its token. Only the API server sends an `Audit-Id`.
fn status_error(code: u16, headers: &HeaderMap, body: &[u8]) -> CallError {
    let text = match serde_json::from_slice(body) {
        Ok(Explanation::Status { message }) if !message.is_empty() => message,
        _ if headers.contains_key("audit-id") => String::from_utf8_lossy(body).trim().chars().take(QUOTED).collect(),
        _ => StatusCode::from_u16(code).ok().and_then(|status| status.canonical_reason()).unwrap_or("no message").into(),
    };
    let seconds = headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.trim().parse().ok());
    CallError::Status { code, words: one_line(&text).into_owned(), retry_after: seconds.map(Duration::from_secs) }
}
