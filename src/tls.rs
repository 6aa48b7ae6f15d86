//! The one TLS provider of the process, for the API server, the Pushgateway and Prometheus alike.

/// Chooses the provider, unless it is chosen. Without one, rustls panics on its first connection.
pub fn choose_provider() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Whether a host is this machine, to which nothing needs encryption.
pub fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}
