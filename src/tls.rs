//! Sets up the process-wide TLS provider, and builds HTTP clients for the Pushgateway, Prometheus and webhooks.

use reqwest::{Certificate, Client, ClientBuilder};

/// Installs `ring` as the process's TLS provider, unless one is installed. Without one, rustls panics on its first
/// connection.
pub(crate) fn choose_provider() {
    #[allow(deprecated, reason = "`ring` has no post-quantum key exchange, but the alternative is a much larger C library")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Builds an HTTP client that trusts the system's CAs and the built-in public ones. The container image has no CA file.
pub(crate) fn client(builder: ClientBuilder) -> reqwest::Result<Client> {
    choose_provider();
    let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().filter_map(|root| Certificate::from_der(root).ok());
    builder.tls_certs_merge(public).build()
}

/// Whether `host` is `localhost` or a loopback IP address.
pub(crate) fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}
