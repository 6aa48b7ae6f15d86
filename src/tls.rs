//! The one TLS provider of the process, for the API server, the Pushgateway and Prometheus alike.

use reqwest::{Client, ClientBuilder, Url};

/// Chooses the provider, unless it is chosen. Without one, rustls panics on its first connection.
pub fn choose_provider() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// A client for this address. No client can be built where the system has no CA certificates, as in our image. For
/// `http://` it then trusts no authority.
pub fn client(url: &Url, builder: impl Fn() -> ClientBuilder) -> reqwest::Result<Client> {
    choose_provider();
    match builder().build() {
        Err(_) if url.scheme() == "http" => builder().tls_certs_only([]).build(),
        built => built,
    }
}

/// Whether a host is this machine, to which nothing needs encryption.
pub fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}
