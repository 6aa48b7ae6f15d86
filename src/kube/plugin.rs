//! Gets credentials from the exec plugin of a kubeconfig user (client-go's `ExecCredential` protocol). The client
//! library would run the plugin several times, and without a timeout.

use std::{
    io::IsTerminal,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::config::{AuthInfo, ExecConfig, ExecInteractiveMode};
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use serde_json::json;
use tokio::{
    process::Command,
    sync::{Mutex, Semaphore},
};

/// The timeout of a plugin that has no terminal.
const ALONE_LIMIT: Duration = Duration::from_secs(15);
/// The timeout of a plugin that has the terminal, where a user may have to answer a prompt.
const TERMINAL_LIMIT: Duration = Duration::from_secs(60);

/// Limits concurrent plugins: `status` may query many clusters, and the AWS plugin takes a second of CPU time.
static AT_A_TIME: Semaphore = Semaphore::const_new(4);
/// Lets only one plugin at a time prompt the user.
static TERMINAL: Mutex<()> = Mutex::const_new(());
static HAS_ASKED: AtomicBool = AtomicBool::new(false);

/// Whether a plugin can use the terminal.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Terminal {
    Absent,
    Given,
    /// There is a terminal, but another plugin may need it.
    Withheld,
}

/// The plugin returned no credentials. Its standard output is never quoted, because it may contain part of them.
#[derive(Debug, thiserror::Error)]
#[error("the exec plugin {plugin:?} returned no credentials: {why}")]
pub struct PluginError {
    plugin: String,
    why: String,
}

#[derive(Deserialize)]
struct ExecCredential {
    status: Credentials,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credentials {
    token: Option<SecretString>,
    client_certificate_data: Option<String>,
    client_key_data: Option<SecretString>,
}

/// Runs the user's exec plugin, if any, and replaces it with the credentials that it returns. As in kubectl, an
/// existing token, password or certificate takes precedence.
pub(super) async fn resolve(user: &mut AuthInfo) -> Result<(), PluginError> {
    let Some(exec) = user.exec.take() else { return Ok(()) };
    if user.token.is_some() || user.token_file.is_some() || user.username.is_some() || has_certificate(user) {
        return Ok(());
    }
    let plugin = exec.command.clone().unwrap_or_default();
    let credentials = run_sharing_terminal(&exec, &plugin).await.map_err(|why| PluginError { plugin, why })?;
    user.token = credentials.token;
    // A kubeconfig holds both in base64, a plugin's answer doesn't.
    user.client_certificate_data = credentials.client_certificate_data.map(|certificate| BASE64_STANDARD.encode(certificate));
    user.client_key_data = credentials.client_key_data.map(|key| BASE64_STANDARD.encode(key.expose_secret()).into());
    Ok(())
}

/// Whether the kubeconfig user has both a client certificate and its key.
pub(super) fn has_certificate(user: &AuthInfo) -> bool {
    let has_key = user.client_key.is_some() || user.client_key_data.is_some();
    has_key && [&user.client_certificate, &user.client_certificate_data].into_iter().flatten().any(|given| !given.is_empty())
}

/// Runs an exec plugin, giving the terminal to one plugin at a time. The first one's login usually serves the others,
/// so those try without the terminal first.
async fn run_sharing_terminal(exec: &ExecConfig, plugin: &str) -> Result<Credentials, String> {
    let _place = AT_A_TIME.acquire().await;
    if exec.interactive_mode == Some(ExecInteractiveMode::Never) || !std::io::stdin().is_terminal() {
        return run(exec, plugin, Terminal::Absent).await;
    }
    let is_first = !HAS_ASKED.swap(true, Ordering::Relaxed);
    if !is_first && exec.interactive_mode != Some(ExecInteractiveMode::Always) {
        drop(TERMINAL.lock().await);
        if let Ok(credentials) = run(exec, plugin, Terminal::Withheld).await {
            return Ok(credentials);
        }
    }
    let _terminal = TERMINAL.lock().await;
    run(exec, plugin, Terminal::Given).await
}

/// Runs an exec plugin once, with a timeout, and parses the credentials from its output.
async fn run(exec: &ExecConfig, plugin: &str, terminal: Terminal) -> Result<Credentials, String> {
    let interactive = terminal == Terminal::Given;
    let spec = json!({"interactive": interactive, "cluster": exec.cluster});
    let info = json!({"apiVersion": exec.api_version, "kind": "ExecCredential", "spec": spec});
    let variables = exec.env.iter().flatten().filter_map(|pair| Some((pair.get("name")?, pair.get("value")?)));
    let (limit, stdin, stderr) = match interactive {
        true => (TERMINAL_LIMIT, Stdio::inherit(), Stdio::inherit()),
        false => (ALONE_LIMIT, Stdio::null(), Stdio::piped()),
    };
    let mut command = Command::new(plugin);
    command.args(exec.args.iter().flatten()).envs(variables).env("KUBERNETES_EXEC_INFO", info.to_string());
    if terminal == Terminal::Withheld {
        // Some plugins open /dev/tty themselves. In a background process group, they can't read the user's input.
        command.process_group(0);
    }
    let child = command.stdin(stdin).stdout(Stdio::piped()).stderr(stderr).kill_on_drop(true).spawn();
    let child = child.map_err(|error| format!("{error}; {}", exec.install_hint.as_deref().unwrap_or("is it installed?").trim()))?;
    let ended = tokio::time::timeout(limit, child.wait_with_output()).await.map_err(|_| format!("it timed out after {limit:?}"))?;
    let output = ended.map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()));
    }
    let answer = serde_saphyr::from_slice::<ExecCredential>(&output.stdout).ok().map(|answer| answer.status);
    let usable = |given: &Credentials| given.token.is_some() || given.client_certificate_data.is_some() && given.client_key_data.is_some();
    answer.filter(usable).ok_or_else(|| "its output is not an ExecCredential with a token, or with a certificate and its key".to_owned())
}

#[cfg(test)]
mod tests;
