//! Runs a policy's `pauseWhile` query against Prometheus. Only a complete, valid response counts as empty. Anything
//! else blocks rotations.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use noderotation_core::api::{
    query::QueryResult,
    safe_text::{list_first, one_line},
};
use reqwest::{
    Client, RequestBuilder, StatusCode,
    header::{HeaderMap, HeaderName, HeaderValue},
    redirect::Policy,
};
use serde::{Deserialize, de::IgnoredAny};

use super::call::chain;
use crate::{address::Address, tls};

/// How long a query may take.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES: usize = 1 << 20;
/// The maximum number of alert or metric names in a result.
const NAMED: usize = 3;
/// How many characters of the server's message are kept.
const QUOTED: usize = 300;

/// The address and credentials of Prometheus. A policy only has the query, so it can't choose the server that gets the
/// token.
#[derive(Debug, Clone, Default)]
pub struct Prometheus {
    address: Option<Address>,
    credentials: Credentials,
}

#[derive(Debug, Clone, Default)]
pub struct Credentials {
    pub token_file: Option<PathBuf>,
    /// The password of the user in the address.
    pub password: Option<String>,
    /// Additional HTTP headers, one `Name: value` per line.
    pub headers: Option<String>,
}

#[derive(Deserialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum QueryResponse {
    Success {
        data: Data,
        #[serde(default)]
        warnings: Vec<String>,
        /// VictoriaMetrics reports partial results in this field.
        #[serde(default, rename = "isPartial")]
        is_partial: bool,
    },
    Error {
        error: String,
    },
}

#[derive(Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum Data {
    #[serde(alias = "matrix")]
    Vector(Vec<QuerySeries>),
    #[serde(alias = "string")]
    Scalar(IgnoredAny),
}

#[derive(Deserialize)]
struct QuerySeries {
    metric: BTreeMap<String, String>,
}

impl Prometheus {
    pub fn new(address: Option<&str>, credentials: Credentials) -> Result<Self, String> {
        let read = |address| Address::new(address, "/api/v1/query", "Prometheus, such as http://prometheus.monitoring:9090");
        Ok(Self { address: address.map(read).transpose()?, credentials })
    }

    /// Runs an instant query with the timeout `limit`. Any error is returned as [`QueryResult::Failed`].
    pub async fn ask(&self, query: &str, limit: Duration) -> QueryResult {
        let Some(address) = &self.address else {
            return QueryResult::Failed { why: "no Prometheus address is configured: set --prometheus for the passes".into() };
        };
        let answer = tokio::time::timeout(limit, self.get(address, query, limit)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("timed out after {limit:.1?}")));
        let result = answer.and_then(|(status, body)| parse_response(status, &body));
        result.unwrap_or_else(|why| QueryResult::Failed { why: format!("{address}: {}", excerpt(&why)) })
    }

    /// Sends the query with the credentials, and returns the HTTP status and the response body.
    async fn get(&self, address: &Address, query: &str, limit: Duration) -> Result<(StatusCode, Vec<u8>), String> {
        let failed = |error: reqwest::Error| chain(&error.without_url());
        if (address.has_credentials() || self.credentials.token_file.is_some()) && address.is_unencrypted() {
            tracing::warn!("the credentials for {address} are sent unencrypted: use https://");
        }
        let mut url = address.url();
        // Lets the server stop evaluating once the client has timed out.
        url.query_pairs_mut().append_pair("query", query).append_pair("timeout", &(limit.as_secs() + 1).to_string());
        if let Some(password) = &self.credentials.password {
            // It succeeds on every http address. A `%` would be read as an escape.
            let _ = url.set_password(Some(&password.trim_end_matches(['\r', '\n']).replace('%', "%25")));
        }
        // A redirect mostly leads to a login page.
        let request = tls::client(Client::builder().redirect(Policy::none())).map_err(failed)?.get(url);
        let mut response = self.credentials.add_to(request)?.send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(failed)? {
            if body.len() + piece.len() > ANSWER_BYTES {
                return Err(format!("the response is larger than {} MiB: wrap the query in count()", ANSWER_BYTES >> 20));
            }
            body.extend_from_slice(&piece);
        }
        Ok((response.status(), body))
    }
}

impl Credentials {
    /// Adds the bearer token and the additional headers to a request. Errors never quote them. A malformed Secret
    /// pauses rotations, but fails no pass.
    fn add_to(&self, mut request: RequestBuilder) -> Result<RequestBuilder, String> {
        if let Some(file) = &self.token_file {
            let token = std::fs::read_to_string(file).map_err(|error| format!("reading the token in {}: {error}", file.display()))?;
            request = request.bearer_auth(token.trim());
        }
        let lines = self.headers.iter().flat_map(|text| text.lines()).zip(1..).filter(|(line, _)| !line.trim().is_empty());
        let headers = lines.map(|(line, number)| header(line).ok_or(format!("line {number} of --prometheus-headers is not `Name: value`")));
        Ok(request.headers(headers.collect::<Result<HeaderMap, _>>()?))
    }
}

/// Parses a `Name: value` line as an HTTP header.
fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.trim().parse().ok()?, value.trim().parse().ok()?))
}

/// Interprets a query response as empty or as having series. Fails on errors, scalars, and empty results that may be
/// partial.
fn parse_response(status: StatusCode, body: &[u8]) -> Result<QueryResult, String> {
    let (data, warnings) = match serde_json::from_slice(body) {
        Ok(QueryResponse::Success { data, mut warnings, is_partial }) if status.is_success() => {
            warnings.extend(is_partial.then(|| "isPartial is true".into()));
            (data, warnings)
        }
        Ok(QueryResponse::Error { error }) => return Err(format!("HTTP {status}: {error}")),
        // An error page may echo the request, with its credentials.
        Ok(QueryResponse::Success { .. }) | Err(_) => return Err(format!("HTTP {status}, and the response is not a query result")),
    };
    let Data::Vector(series) = data else {
        return Err("the query returns a scalar or string, which is never empty: it must select series".into());
    };
    if !series.is_empty() {
        let names: BTreeSet<&str> = series.iter().filter_map(QuerySeries::name).collect();
        return Ok(QueryResult::Found { series: series.len(), names: excerpt(&list_first(names, NAMED)) });
    }
    // Thanos and remote reads return a warning if a store is down. Warnings about the PromQL itself don't mean missing
    // data.
    match warnings.iter().find(|warning| !warning.starts_with("PromQL ")) {
        Some(warning) => Err(format!("the result is empty, but may be partial: {warning}")),
        None => Ok(QueryResult::Empty),
    }
}

impl QuerySeries {
    /// Returns the alert name, or else the metric name. Other labels are kept out of Events, which more people may read
    /// than Prometheus.
    fn name(&self) -> Option<&str> {
        ["alertname", "__name__"].into_iter().find_map(|label| self.metric.get(label)).map(String::as_str)
    }
}

/// Returns the first [`QUOTED`] characters of a message, as a single line.
fn excerpt(message: &str) -> String {
    one_line(&message.chars().take(QUOTED).collect::<String>()).into_owned()
}

#[cfg(test)]
mod tests;
