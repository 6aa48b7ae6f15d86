//! Parses the URL of a Pushgateway or of Prometheus. The URL may contain a password, which is never displayed.

use std::fmt;

use reqwest::Url;

use crate::tls;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address(Url);

impl Address {
    /// Parses an HTTP(S) address and appends `path` to its path. `expected` describes the server in the error message.
    pub(crate) fn new(address: &str, path: &str, expected: &str) -> Result<Self, String> {
        // The part before an @ may be a password: errors leave it out.
        let shown = address.rsplit_once('@').map_or(address, |(_, rest)| rest);
        let wrong = |why: &str| format!("{shown:?} is not the address of {expected}: {why}");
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
