//! Posts messages to a webhook, without retries. Its URL is a secret, so no error or log line contains any part of it.

use std::time::{Duration, Instant};

use reqwest::{Client, StatusCode, Url, header::CONTENT_TYPE, redirect::Policy};
use serde_json::Value;
use tracing::subscriber::{NoSubscriber, set_default};

use crate::tls;

/// How long one message may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between messages. Slack and Google Chat accept one message per second.
const PAUSE: Duration = Duration::from_secs(1);
/// No message is started later than this after the first, because the next pass waits for this one.
const LAST_START: Duration = Duration::from_secs(25);

pub(crate) struct Webhook(Url);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("--webhook is not a valid URL: it must start with https:// or http://")]
    Address,
    #[error("failed to create a client for the webhook: check the proxy settings")]
    Client,
    #[error("the webhook did not respond within {} seconds", TIMEOUT.as_secs())]
    Timeout,
    #[error("failed to connect to the webhook: check its address, the network, and the CA certificates")]
    Connection,
    #[error("the webhook returned {0}")]
    Refused(StatusCode),
    #[error("skipped, because earlier messages took more than {} seconds", LAST_START.as_secs())]
    Late,
}

impl Webhook {
    /// Parses the webhook's HTTP(S) URL. Trims whitespace, because the value of a Secret often ends with a line break.
    pub(crate) fn new(address: &str) -> Result<Self, Error> {
        Url::parse(address.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https")).map(Self).ok_or(Error::Address)
    }

    /// Posts the messages in order, and returns the result of each. A failed one is not retried, because it may have
    /// arrived.
    pub(crate) async fn post(&self, messages: &[Value]) -> Vec<Result<(), Error>> {
        // The libraries would log the host. The runtime has one thread, so this also silences their tasks.
        let _silence = set_default(NoSubscriber::default());
        let Ok(client) = tls::client(Client::builder().timeout(TIMEOUT).redirect(Policy::none())) else { return vec![Err(Error::Client)] };
        let post = async |message: &Value| {
            let request = client.post(self.0.clone()).header(CONTENT_TYPE, "application/json").body(message.to_string());
            match request.send().await {
                Ok(response) if response.status().is_success() => Ok(()),
                Ok(response) => Err(Error::Refused(response.status())),
                Err(error) if error.is_timeout() => Err(Error::Timeout),
                Err(_) => Err(Error::Connection),
            }
        };
        let began = Instant::now();
        let mut results = Vec::new();
        for message in messages {
            if began.elapsed() > LAST_START {
                results.push(Err(Error::Late));
                continue;
            }
            if !results.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
            results.push(post(message).await);
        }
        results
    }
}
