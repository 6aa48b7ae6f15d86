//! Creates the client for a cluster. `--kubeconfig`, `--context` and `$KUBECONFIG` select a kubeconfig. Without them, a
//! Pod's ServiceAccount takes precedence over `~/.kube/config`.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use http::{HeaderValue, Uri, header};
use hyper_util::{
    client::{
        legacy::{self, connect::HttpConnector},
        proxy::matcher::Matcher,
    },
    rt::TokioExecutor,
};
use kube::{
    Client, Config,
    client::{ClientBuilder, ConfigExt},
    config::{AuthInfo, KubeConfigOptions, Kubeconfig, KubeconfigError, NamedCluster},
};
use noderotation_core::api::safe_text::without_secrets;
use secrecy::{ExposeSecret, SecretString};
use tower::{BoxError, ServiceBuilder};
use tower_http::decompression::DecompressionLayer;
use wildmatch::WildMatchPattern;

use super::{
    call::chain,
    plugin::{self, PluginError},
};
use crate::tls::{self, is_loopback};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
const PROXIES: [&str; 3] = ["http", "https", "socks5"];

/// The flags that select a cluster and a user.
#[derive(Debug, Clone, Default)]
pub struct Target {
    pub kubeconfig: Option<PathBuf>,
    pub context: Option<String>,
    /// The user to impersonate (`--as`).
    pub impersonate: Option<String>,
}

/// The reason why no client could be created. The message includes all causes, and no credentials.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("no kubeconfig at {0}: set KUBECONFIG or --kubeconfig")]
    Missing(String),
    #[error("the tokenFile {0} can't be read: {1}")]
    TokenFile(String, std::io::Error),
    /// Further lines would quote the file, with its credentials.
    #[error("the kubeconfig can't be used: {}", chain(.0).lines().next().unwrap_or_default())]
    Kubeconfig(KubeconfigError),
    #[error("{}", context_error_message(.name, .known))]
    Context { name: String, known: Vec<String> },
    #[error("the server address {0} must start with https:// or http:// and include a host")]
    Server(String),
    #[error("refusing to send the kubeconfig's credentials to {0} without TLS: use https://, or a port-forward to localhost")]
    Unencrypted(String),
    #[error("the token can't be sent: it contains a line break or another control character")]
    Token,
    #[error("the proxy address must start with http://, https:// or socks5://")]
    Proxy,
    #[error(transparent)]
    Plugin(#[from] PluginError),
    #[error("failed to create a client for {server}: {}", chain(.cause.as_ref()))]
    Client { server: String, cause: Box<kube::Error> },
}

/// Returns the error message for an unknown or unset context, which lists the `known` ones.
fn context_error_message(name: &str, known: &[String]) -> String {
    let known = if known.is_empty() { "none".into() } else { known.join(", ") };
    match name {
        "" => format!("the kubeconfig has no current context: set --context; available contexts: {known}"),
        _ => format!("no context {name:?} in the kubeconfig; available contexts: {known}"),
    }
}

impl From<KubeconfigError> for ConnectError {
    fn from(error: KubeconfigError) -> Self {
        match error {
            KubeconfigError::ReadConfig(cause, path) if cause.kind() == ErrorKind::NotFound => Self::Missing(path.display().to_string()),
            KubeconfigError::FindPath => Self::Missing("~/.kube/config (the home directory is unknown)".into()),
            error => Self::Kubeconfig(error),
        }
    }
}

/// Creates a client, and returns it with its server's address for messages, and the name of its kubeconfig context.
/// There is no context if the client uses the Pod's ServiceAccount.
///
/// Sends no request yet, but may run the user's exec plugin. Needs a Tokio runtime.
pub async fn connect(target: &Target) -> Result<(Client, String, Option<String>), ConnectError> {
    tls::choose_provider();
    let (mut config, context) = configure(target).await?;
    plugin::resolve(&mut config.auth_info).await?;
    config.auth_info.token = config.auth_info.token.as_ref().and_then(|token| trimmed(token.expose_secret()));
    if let Some(user) = &target.impersonate {
        config.auth_info.impersonate = Some(user.clone());
    }
    validate_config(&config)?;
    // Only `call` knows which requests are safe to retry.
    config.default_retry = false;
    let agent = HeaderValue::from_static(concat!("noderotation/", env!("CARGO_PKG_VERSION")));
    config.headers.push((header::USER_AGENT, agent));
    let server = without_secrets(&config.cluster_url.to_string());
    let client =
        if config.proxy_url.is_some() { ClientBuilder::try_from(config).map(ClientBuilder::build) } else { client_with_nodelay(config) };
    match client {
        Ok(client) => Ok((client, server, context)),
        Err(cause) => Err(ConnectError::Client { server, cause: Box::new(cause) }),
    }
}

/// Creates a client with `TCP_NODELAY`. The client library leaves Nagle's algorithm on, so the first request of every
/// connection would wait for an acknowledgement, which servers delay by 40 ms.
fn client_with_nodelay(config: Config) -> kube::Result<Client> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_LIMIT));
    let connector = config.rustls_https_connector_with_connector(connector)?;
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .layer(DecompressionLayer::new().gzip(!config.disable_compression))
        .map_err(BoxError::from)
        .service(legacy::Client::builder(TokioExecutor::new()).build(connector));
    Ok(Client::new(service, config.default_namespace))
}

/// Returns the in-cluster configuration (the Pod's ServiceAccount), if the program runs in a Pod and no kubeconfig or
/// context is selected.
pub fn of_own_pod(target: &Target) -> Option<Config> {
    let is_chosen = std::env::var_os("KUBECONFIG").is_some_and(|paths| !paths.is_empty());
    Config::incluster().ok().filter(|_| !is_chosen && target.kubeconfig.is_none() && target.context.is_none())
}

/// Loads the client configuration, including its proxy. Also returns the name of the kubeconfig context, or `None` for
/// the Pod's ServiceAccount.
async fn configure(target: &Target) -> Result<(Config, Option<String>), ConnectError> {
    let (mut config, proxy, context) = match of_own_pod(target) {
        Some(config) => (config, None, None),
        None => from_kubeconfig(target).await.map(|(config, proxy, context)| (config, proxy, Some(context)))?,
    };
    // The client library reads neither HTTP_PROXY nor ALL_PROXY.
    let proxy = proxy.or_else(|| env_proxy(&config.cluster_url, |name| std::env::var(name).ok()));
    config.proxy_url = proxy.map(|proxy| proxy.parse().map_err(|_| ConnectError::Proxy)).transpose()?;
    Ok((config, context))
}

/// Reads the kubeconfig at `path`, or else the files in `$KUBECONFIG`, or else `~/.kube/config`.
fn read_kubeconfig(path: Option<&Path>) -> Result<Kubeconfig, ConnectError> {
    match (path, std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty())) {
        (Some(path), _) => Ok(Kubeconfig::read_from(path)?),
        (None, Some(paths)) => merge_kubeconfigs(&paths),
        (None, None) => Ok(Kubeconfig::read()?),
    }
}

/// Returns the kubeconfig's contexts that match `names`, in which `*` is a wildcard. Fails if a name matches none.
pub fn contexts(kubeconfig: Option<&Path>, names: &[String]) -> Result<BTreeSet<String>, ConnectError> {
    let known = Vec::from_iter(read_kubeconfig(kubeconfig)?.contexts.into_iter().map(|context| context.name));
    let mut found = BTreeSet::new();
    for name in names {
        if !known.iter().any(|context| matches_pattern(name, context)) {
            return Err(ConnectError::Context { name: name.clone(), known });
        }
        found.extend(known.iter().filter(|context| matches_pattern(name, context)).cloned());
    }
    Ok(found)
}

/// Whether `name` matches `pattern`, in which `*` matches any text.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    // No argument can contain the wildcard for a single character.
    WildMatchPattern::<'*', '\0'>::new(pattern).matches(name)
}

/// Loads the client configuration from the kubeconfig. Returns it with the cluster's `proxy-url`, if any, and the
/// context's name.
async fn from_kubeconfig(target: &Target) -> Result<(Config, Option<String>, String), ConnectError> {
    let mut kubeconfig = read_kubeconfig(target.kubeconfig.as_deref())?;
    let name = target.context.clone().or_else(|| kubeconfig.current_context.clone()).unwrap_or_default();
    let Some(context) = kubeconfig.contexts.iter().find(|context| context.name == name) else {
        let known = kubeconfig.contexts.into_iter().map(|context| context.name).collect();
        return Err(ConnectError::Context { name, known });
    };
    let context = context.context.clone().unwrap_or_default();
    let user = kubeconfig.auth_infos.iter().find(|user| Some(&user.name) == context.user.as_ref());
    let has_certificate = user.and_then(|user| user.auth_info.as_ref()).is_some_and(plugin::has_certificate);
    let mut proxy = None;
    if let Some(NamedCluster { cluster: Some(cluster), .. }) = kubeconfig.clusters.iter_mut().find(|one| one.name == context.cluster) {
        let has_authority = cluster.certificate_authority.is_some() || cluster.certificate_authority_data.is_some();
        let has_tls = has_certificate || has_authority || cluster.insecure_skip_tls_verify == Some(true);
        cluster.server = cluster.server.as_deref().map(|server| normalize_server_url(server, has_tls));
        proxy = cluster.proxy_url.clone().filter(|proxy| !proxy.is_empty());
    }
    let options = KubeConfigOptions { context: Some(name.clone()), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    choose_token(&mut config.auth_info)?;
    Ok((config, proxy, name))
}

/// Adds the scheme that `kubectl` assumes to a server address, and removes any user name and password. Those are never
/// sent, and errors would show them.
fn normalize_server_url(server: &str, has_tls: bool) -> String {
    let (scheme, rest) = server.split_once("://").unwrap_or((if has_tls { "https" } else { "http" }, server));
    // A path may hold an @, and a password a slash.
    let first = rest.split('/').next().unwrap_or_default();
    let is_host = !first.contains('@') && first.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok());
    format!("{scheme}://{}", rest.rsplit_once('@').filter(|_| !is_host).map_or(rest, |(_, rest)| rest))
}

/// Decides between the user's `token` and `tokenFile`. As in `kubectl`, a readable file wins, and an empty token counts
/// as none.
fn choose_token(user: &mut AuthInfo) -> Result<(), ConnectError> {
    user.token = user.token.as_ref().and_then(|token| trimmed(token.expose_secret()));
    let Some(path) = user.token_file.take().filter(|path| !path.is_empty()) else { return Ok(()) };
    match std::fs::read_to_string(&path) {
        // The client library reads the file again each minute, but trims nothing.
        Ok(token) if !token.is_empty() && token == token.trim() => (user.token, user.token_file) = (None, Some(path)),
        Ok(token) => user.token = trimmed(&token).or(user.token.take()),
        Err(_) if user.token.is_some() => {}
        Err(error) => return Err(ConnectError::TokenFile(path, error)),
    }
    Ok(())
}

/// Returns the token without surrounding whitespace, or `None` if it is empty.
fn trimmed(token: &str) -> Option<SecretString> {
    Some(token.trim()).filter(|token| !token.is_empty()).map(Into::into)
}

/// Reads and merges the files listed in `$KUBECONFIG`. As in `kubectl`, some may be missing, but not all.
fn merge_kubeconfigs(paths: &OsStr) -> Result<Kubeconfig, ConnectError> {
    let (mut merged, mut missing) = (None, Vec::new());
    for path in std::env::split_paths(paths).filter(|path| !path.as_os_str().is_empty()) {
        match Kubeconfig::read_from(&path).map_err(ConnectError::from) {
            Ok(mut next) => {
                // `kubectl` writes this field into every file, also empty.
                next.current_context.take_if(|name| name.is_empty());
                merged = Some(merged.unwrap_or_else(Kubeconfig::default).merge(next)?);
            }
            Err(ConnectError::Missing(path)) => missing.push(path),
            Err(error) => return Err(error),
        }
    }
    merged.ok_or_else(|| ConnectError::Missing(missing.join(", ")))
}

/// Returns the proxy that the environment variables set for `server`, unless `NO_PROXY` or a loopback address exempts
/// it.
fn env_proxy(server: &Uri, env: impl Fn(&str) -> Option<String>) -> Option<String> {
    let either = |name: &str| env(name).or_else(|| env(&name.to_lowercase())).filter(|value| !value.is_empty());
    let of_scheme = either(if server.scheme_str() == Some("http") { "HTTP_PROXY" } else { "HTTPS_PROXY" });
    // ALL_PROXY may be meant for programs that know more kinds of proxies.
    let of_all = || either("ALL_PROXY").filter(|proxy| proxy.split_once("://").is_none_or(|(scheme, _)| PROXIES.contains(&scheme)));
    let proxy = of_scheme.or_else(of_all).filter(|_| !is_loopback(server.host().unwrap_or_default()))?;
    let rule = Matcher::builder().all("http://proxy").no(either("NO_PROXY").unwrap_or_default()).build_lossy();
    rule.intercept(server)?;
    Some(if proxy.contains("://") { proxy } else { format!("http://{proxy}") })
}

/// Rejects a configuration that would send credentials over the network without TLS, or on which the client library
/// would panic or print a password.
fn validate_config(config: &Config) -> Result<(), ConnectError> {
    let (server, AuthInfo { token, token_file, username, password, auth_provider, .. }) = (&config.cluster_url, &config.auth_info);
    let (host, shown) = (server.host().unwrap_or_default(), without_secrets(&server.to_string()));
    if !matches!(server.scheme_str(), Some("http" | "https")) || host.is_empty() {
        return Err(ConnectError::Server(shown));
    }
    if config.proxy_url.as_ref().is_some_and(|proxy| !PROXIES.contains(&proxy.scheme_str().unwrap_or_default())) {
        return Err(ConnectError::Proxy);
    }
    if token.as_ref().is_some_and(|token| HeaderValue::from_str(token.expose_secret()).is_err()) {
        return Err(ConnectError::Token);
    }
    if config.accept_invalid_certs {
        tracing::warn!("insecure-skip-tls-verify is set: traffic to {shown} can be intercepted and modified");
    }
    let has_credentials = token.is_some() || token_file.is_some() || username.is_some() || password.is_some() || auth_provider.is_some();
    let is_local = is_loopback(host) && config.proxy_url.as_ref().is_none_or(|proxy| is_loopback(proxy.host().unwrap_or_default()));
    if has_credentials && server.scheme_str() == Some("http") && !is_local {
        return Err(ConnectError::Unencrypted(shown));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_of_the_servers_scheme_comes_first_unless_the_server_is_exempt() {
        let proxy = |server: &str, variables: &str| {
            env_proxy(&server.parse().unwrap(), |name| {
                variables.split(' ').find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.into()))
            })
        };
        let (secure, both) = ("HTTPS_PROXY=proxy:3128 no_proxy=.internal,10.0.0.0/8", "http_proxy=plain ALL_PROXY=socks5://all");
        assert_eq!(proxy("https://api:6443", secure).unwrap(), "http://proxy:3128");
        for host in ["api.internal", "10.1.2.3", "127.0.0.1", "localhost", "[::1]"] {
            assert_eq!(proxy(&format!("https://{host}:6443"), secure), None, "{host}");
        }
        assert_eq!(proxy("http://api", secure), None);
        assert_eq!(proxy("http://api", both).unwrap(), "http://plain");
        assert_eq!(proxy("https://api", both).unwrap(), "socks5://all");
        assert_eq!(proxy("https://api", "ALL_PROXY=socks4://all"), None);
    }

    #[tokio::test]
    async fn a_missing_file_in_a_list_is_skipped_and_an_unknown_context_names_the_known_ones() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let contexts = |names: [&str; 2]| names.map(|name| format!("{{name: {name}, context: {{cluster: c, user: u}}}}")).join(", ");
        std::fs::write(path("one"), format!("current-context: ''\ncontexts: [{}]", contexts(["blue", "green"]))).unwrap();
        std::fs::write(path("two"), format!("current-context: red\ncontexts: [{}]", contexts(["green", "red"]))).unwrap();
        let read = |names: &[&str]| merge_kubeconfigs(&std::env::join_paths(names.iter().map(|name| path(name))).unwrap());
        let all = read(&["gone", "one", "two"]).unwrap();
        assert_eq!(all.contexts.iter().map(|context| context.name.as_str()).collect::<Vec<_>>(), ["blue", "green", "red"]);
        assert_eq!(all.current_context.as_deref(), Some("red"));
        let why = read(&["gone", "lost"]).unwrap_err().to_string();
        assert_eq!(why, format!("no kubeconfig at {}, {}: set KUBECONFIG or --kubeconfig", path("gone").display(), path("lost").display()));
        let target_in = |file: &str, context: Option<&str>| Target {
            kubeconfig: Some(path(file)),
            context: context.map(Into::into),
            ..Target::default()
        };
        let text = async |target: Target| from_kubeconfig(&target).await.unwrap_err().to_string();
        assert_eq!(text(target_in("one", Some("red"))).await, "no context \"red\" in the kubeconfig; available contexts: blue, green");
        assert_eq!(
            text(target_in("one", None)).await,
            "the kubeconfig has no current context: set --context; available contexts: blue, green"
        );
        std::fs::write(path("broken"), "users:\n- user:\n    token: secret\n   name: [").unwrap();
        let broken = text(target_in("broken", None)).await;
        assert!(broken.contains("line 4") && !broken.contains("secret"), "{broken}");
        std::fs::write(path("none"), "kind: Config").unwrap();
        assert_eq!(text(target_in("none", Some("red"))).await, "no context \"red\" in the kubeconfig; available contexts: none");
    }

    #[tokio::test]
    async fn a_client_reports_the_context_that_it_uses() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let contexts = "[{name: blue, context: {cluster: c}}, {name: green, context: {cluster: c}}]";
        let clusters = "[{name: c, cluster: {server: 'http://cluster.invalid'}}]";
        std::fs::write(&file, format!("current-context: blue\ncontexts: {contexts}\nclusters: {clusters}")).unwrap();
        for (flag, used) in [(None, "blue"), (Some("green"), "green")] {
            let target = Target { kubeconfig: Some(file.path().into()), context: flag.map(Into::into), ..Target::default() };
            assert_eq!(configure(&target).await.unwrap().1.as_deref(), Some(used));
        }
    }

    #[test]
    fn credentials_go_over_tls_or_to_this_machine_and_into_no_error() {
        let evaluated = |server, user, proxy: Option<_>| {
            let mut config = Config::new(Uri::from_static(server));
            (config.auth_info, config.proxy_url) = (serde_saphyr::from_str(user).unwrap(), proxy.map(Uri::from_static));
            validate_config(&config)
        };
        let (token, oidc) = ("token: t", "auth-provider: {name: oidc, config: {id-token: t}}");
        for (server, user) in [("https://api", token), ("http://127.0.0.1:8001", token), ("http://api", "{}")] {
            evaluated(server, user, None).unwrap();
        }
        for (server, user, proxy) in
            [("http://api", token, None), ("http://api", oidc, None), ("http://localhost", token, Some("http://proxy"))]
        {
            assert!(matches!(evaluated(server, user, proxy), Err(ConnectError::Unencrypted(_))), "{server}, {user}");
        }
        let why = evaluated("https://api", "{}", Some("socks4://me:secret@proxy")).unwrap_err();
        assert_eq!(why.to_string(), "the proxy address must start with http://, https:// or socks5://");
    }

    #[test]
    fn an_address_gets_a_scheme_and_loses_its_password() {
        assert_eq!(normalize_server_url("api:8080", false), "http://api:8080");
        for server in ["api:6443", "https://me:secret@api:6443", "me:se/cr@et@api:6443"] {
            assert_eq!(normalize_server_url(server, true), "https://api:6443");
        }
        assert_eq!(normalize_server_url("https://api:6443/me@blue", false), "https://api:6443/me@blue");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn no_request_waits_for_the_acknowledgement_of_another() {
        use std::{
            net::{TcpListener, TcpStream},
            os::fd::OwnedFd,
        };

        use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

        tls::choose_provider();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = client_with_nodelay(Config::new(format!("http://{server}").parse().unwrap())).unwrap();
        // Nobody answers: the connection stays.
        let asked = tokio::spawn(async move { client.apiserver_version().await });
        let this = pidfd_open(getpid(), PidfdFlags::empty()).unwrap();
        let stream = || {
            let numbers = std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
            let files = numbers.filter_map(|number| pidfd_getfd(&this, number, PidfdGetfdFlags::empty()).ok());
            files.map(|file: OwnedFd| TcpStream::from(file)).find(|stream| stream.peer_addr().is_ok_and(|peer| peer == server))
        };
        let mut nodelay = false;
        for _ in 0..500 {
            nodelay = stream().is_some_and(|stream| stream.nodelay().unwrap());
            if nodelay {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        asked.abort();
        assert!(nodelay, "TCP_NODELAY is not set");
    }
}
