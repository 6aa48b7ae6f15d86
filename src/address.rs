//! Parses the URL of a Pushgateway or of Prometheus. The URL may contain a password, which is never displayed.

use std::fmt;

use noderotation_core::api::safe_text::without_secrets;
use reqwest::Url;

use crate::tls;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address(Url);

impl Address {
    /// Parses an HTTP(S) address and appends `path` to its path. `expected` describes the server in the error message.
    pub(crate) fn new(address: &str, path: &str, expected: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("{:?} is not the address of {expected}: {why}", without_secrets(address));
        // The parser would take a part of the password for the host, and send the rest to it.
        if has_at_after_host(address) {
            return Err(wrong("in a user name or password, write / as %2F, \\ as %5C, ? as %3F and # as %23. Elsewhere, write @ as %40"));
        }
        let mut url = Url::parse(address).map_err(|error| wrong(&error.to_string()))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(wrong("it must start with http:// or https://"));
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err(wrong("it must not contain a query (?) or a fragment (#)"));
        }
        url.set_path(&format!("{}{path}", url.path().trim_end_matches('/')));
        Ok(Self(url))
    }

    /// Returns the full URL, including its credentials.
    pub(crate) fn url(&self) -> Url {
        self.0.clone()
    }

    pub(crate) fn has_credentials(&self) -> bool {
        !self.0.username().is_empty() || self.0.password().is_some()
    }

    /// Whether requests travel over the network in plain text: the scheme is `http` and the host is not a loopback
    /// host.
    pub(crate) fn is_unencrypted(&self) -> bool {
        self.0.scheme() == "http" && !tls::is_loopback(self.0.host_str().unwrap_or_default())
    }
}

/// Formats the address without its user name and password.
impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut url = self.url();
        // Both succeed on every http address.
        let _ = url.set_username("");
        let _ = url.set_password(None);
        url.fmt(formatter)
    }
}

/// Whether an `@` follows one of the characters that end the host of a URL.
fn has_at_after_host(address: &str) -> bool {
    let after_scheme = address.split_once(':').map_or(address, |(_, rest)| rest).trim_start_matches(['/', '\\']);
    after_scheme.rsplit_once('@').is_some_and(|(before, _)| before.contains(['/', '\\', '?', '#']))
}
