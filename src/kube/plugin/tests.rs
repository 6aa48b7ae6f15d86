use std::collections::HashMap;

use super::*;

/// A plugin that is this shell script.
fn shell(script: &str) -> ExecConfig {
    let version = "client.authentication.k8s.io/v1";
    serde_json::from_value(json!({"apiVersion": version, "command": "/bin/sh", "args": ["-c", script], "interactiveMode": "Never"}))
        .unwrap()
}

async fn token(exec: ExecConfig) -> Result<String, String> {
    let mut user = AuthInfo { exec: Some(exec), ..AuthInfo::default() };
    resolve(&mut user).await.map_err(|error| error.to_string())?;
    assert!(user.exec.is_none(), "the client library must not run it again");
    Ok(user.token.unwrap().expose_secret().to_owned())
}

const TOKEN: &str = r#"{"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/v1", "status": {"token": "abc"}}"#;

#[tokio::test]
async fn a_plugin_learns_what_it_is_for_and_its_token_is_used() {
    let mut exec = shell(&format!("read x; test -z \"$x\" && test \"$A\" = b && echo '{TOKEN}'"));
    let pair = [("name", "A"), ("value", "b")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    exec.env = Some(vec![HashMap::from(pair)]);
    // `read` meets the end of the input: there is no terminal.
    assert_eq!(token(exec.clone()).await, Ok("abc".into()));
    exec.args = Some(vec!["-c".into(), "echo \"$KUBERNETES_EXEC_INFO\" >&2; exit 7".into()]);
    let info = r#"{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","spec":{"cluster":null,"interactive":false}}"#;
    assert_eq!(token(exec).await, Err(format!("the exec plugin \"/bin/sh\" returned no credentials: exit status: 7: {info}")));
}

#[tokio::test]
async fn a_certificate_is_handed_on_as_a_kubeconfig_holds_it() {
    let answer = TOKEN.replace(r#""token": "abc""#, r#""clientCertificateData": "PEM", "clientKeyData": "KEY""#);
    let mut user = AuthInfo { exec: Some(shell(&format!("echo '{answer}'"))), ..AuthInfo::default() };
    resolve(&mut user).await.unwrap();
    assert_eq!(user.client_certificate_data.as_deref(), Some("UEVN"));
    assert_eq!(user.client_key_data.unwrap().expose_secret(), "S0VZ");
    assert!(user.token.is_none());
}

#[tokio::test]
async fn an_answer_that_cannot_be_used_is_never_quoted() {
    let half = TOKEN.replace(r#""token": "abc""#, r#""clientKeyData": "secret""#);
    for answer in ["secret, of a kind", &half, &TOKEN.replace(r#""token": "abc""#, ""), ""] {
        let error = token(shell(&format!("echo '{answer}'"))).await.unwrap_err();
        assert!(error.contains("its output is not an ExecCredential") && !error.contains("secret"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_plugin_that_hangs_is_killed() {
    let (sleep, began) = (format!("sleep 600.{}", std::process::id()), tokio::time::Instant::now());
    let error = token(shell(&format!("exec {sleep}"))).await.unwrap_err();
    assert!(error.ends_with("it timed out after 15s") && began.elapsed().as_secs() == 15, "{error}");
    // The signal is sent, but the process needs a moment to end.
    let processes = || std::process::Command::new("ps").args(["-eo", "args"]).output().unwrap().stdout;
    assert!((0..500).any(|_| !String::from_utf8_lossy(&processes()).contains(&sleep)));
}

#[tokio::test]
async fn a_certificate_beside_a_plugin_wins() {
    let user = json!({"exec": shell("exit 1"), "client-certificate-data": "UEVN", "client-key-data": "S0VZ"});
    let mut user: AuthInfo = serde_json::from_value(user).unwrap();
    resolve(&mut user).await.unwrap();
    assert_eq!(user.client_certificate_data.as_deref(), Some("UEVN"));
}
