//! Sends the metrics of a pass to a Pushgateway, or writes them to a file. Prometheus can't scrape a process that exits
//! after a second. A lost push is harmless: the counters are stored on the NodePools, and the next pass sends them
//! again.

use std::{
    fs::File,
    io,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use noderotation_core::api::keys::PROGRAM;
use prometheus::TEXT_FORMAT;
use reqwest::{Client, Method, StatusCode, header::CONTENT_TYPE, redirect::Policy};

use super::{grouping, grouping::Grouping, metrics::Extent};
use crate::{address::Address, tls};

/// How long each of the two tries of a push may take.
pub const TIMEOUT: Duration = Duration::from_secs(5);

const REDIRECTS: usize = 3;

/// One metrics group on a Pushgateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gateway {
    group: Address,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("pushing metrics to {group}")]
    Send { group: String, source: reqwest::Error },
    /// The body is not quoted, because an error page may echo the request, with its credentials.
    #[error("pushing metrics to {group}: the Pushgateway returned {status}; see its log, or that of a proxy before it")]
    Refused { group: String, status: StatusCode },
    #[error("writing metrics to {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

impl Gateway {
    /// Creates the push target for the group with these labels on the Pushgateway at `address`, which may have a path
    /// and credentials.
    pub fn new(address: &str, labels: &[Grouping]) -> Result<Self, String> {
        let path = format!("/metrics/job/{PROGRAM}{}", grouping::path(labels)?);
        let group = Address::new(address, &path, "a Pushgateway, such as http://pushgateway.monitoring:9091")?;
        Ok(Self { group })
    }

    /// Pushes the metrics. After a complete pass they replace the group, otherwise they update it.
    pub async fn push(&self, extent: Extent, text: String) -> Result<(), Error> {
        let method = if extent == Extent::Complete { Method::PUT } else { Method::POST };
        if self.group.has_credentials() && self.group.is_unencrypted() {
            tracing::warn!("the user name and password for {} are sent unencrypted: use https://", self.group);
        }
        let failed = |source: reqwest::Error| Error::Send { group: self.group.to_string(), source: source.without_url() };
        let builder = Client::builder().timeout(TIMEOUT).connect_timeout(TIMEOUT).redirect(redirects());
        let client = tls::client(builder).map_err(failed)?;
        let send = || client.request(method.clone(), self.group.url()).header(CONTENT_TYPE, TEXT_FORMAT).body(text.clone()).send();
        let mut response = send().await;
        // A NetworkPolicy can admit the address of a new Pod some seconds late, and drops its packets until then.
        if response.as_ref().is_err_and(reqwest::Error::is_timeout) {
            response = send().await;
        }
        let status = response.map_err(failed)?.status();
        if status.is_success() {
            return Ok(());
        }
        Err(Error::Refused { group: self.group.to_string(), status })
    }
}

/// Returns a policy that follows only redirects that keep the method and body. Others turn the push into a GET, perhaps
/// of a proxy's login page, which would look like a success.
fn redirects() -> Policy {
    Policy::custom(|attempt| {
        let keeps = matches!(attempt.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
        if keeps && attempt.previous().len() <= REDIRECTS { attempt.follow() } else { attempt.stop() }
    })
}

/// Writes the metrics to a file for node-exporter's textfile collector; `-` is standard output. The file is replaced
/// atomically, so a collector never reads half of it.
pub fn write(path: &Path, text: &str) -> Result<(), Error> {
    let written = if path.as_os_str() == "-" {
        let mut stdout = io::stdout().lock();
        stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
    } else {
        replace_file(path, text)
    };
    written.map_err(|source| Error::Write { path: path.into(), source })
}

/// Replaces a file atomically, by writing a temporary file next to it and renaming that.
fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let name = path.file_name().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the path has no file name"))?;
    let mut beside = std::ffi::OsString::from(".");
    beside.push(name);
    // The textfile collector reads only `*.prom`. The process ID prevents collisions between two passes.
    beside.push(format!(".{}.tmp", std::process::id()));
    let beside = path.with_file_name(beside);
    // If this name is a link, its target must not be written.
    let _ = std::fs::remove_file(&beside);
    let written = File::create_new(&beside).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    let replaced = written.and_then(|()| std::fs::rename(&beside, path));
    if replaced.is_err() {
        // The first error is the one to report.
        let _ = std::fs::remove_file(&beside);
    }
    replaced
}

#[cfg(test)]
mod tests;
