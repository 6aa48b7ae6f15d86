use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

fn vector(series: Value, warnings: &[&str]) -> String {
    json!({"status": "success", "data": {"resultType": "vector", "result": series}, "warnings": warnings}).to_string()
}

/// The result in words, and the head of the request.
async fn ask(credentials: Credentials, status: &str, body: &str) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/below/", listener.local_addr().unwrap());
    let prometheus = Prometheus::new(Some(&address), credentials).unwrap();
    let answer = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap().into());
        }
        let _may_hang_up = stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n{body}").as_bytes()).await;
        head
    };
    let (result, head) = tokio::join!(prometheus.ask("up{a=\"b&c\"}", Duration::from_secs(60)), answer);
    (result.to_string(), head)
}

#[tokio::test]
async fn only_a_whole_and_empty_answer_opens_the_gate() {
    let named = json!([{"metric": {"__name__": "ALERTS", "alertname": "Out\nage", "team": "x"}}, {"metric": {"__name__": "up"}}]);
    let scalar = json!({"status": "success", "data": {"resultType": "scalar", "result": [1, "0"]}});
    let cases = [
        ("200", vector(json!([]), &[]), "has no result"),
        ("200", vector(json!([]), &["PromQL info: no counter"]), "has no result"),
        ("200", vector(named, &[]), "finds 2 series (Out age, up)"),
        ("200", vector(json!([{"metric": {}}]), &[]), "finds 1 series"),
        ("200", vector(json!([]), &["a store is down"]), "may be partial: a store is down"),
        ("200", vector(json!([]), &[]).replacen('{', r#"{"isPartial":true,"#, 1), "may be partial: isPartial is true"),
        ("200", scalar.to_string(), "it must select series"),
        ("200", "<html>Log in".into(), "HTTP 200 OK, and the response is not a query result"),
        ("400", json!({"status": "error", "error": "parse error"}).to_string(), "HTTP 400 Bad Request: parse error"),
        ("200", json!({"status": "success"}).to_string(), "not a query result"),
        ("503", vector(json!([]), &[]), "HTTP 503"),
        ("302\r\nlocation: /login", String::new(), "HTTP 302"),
        ("200", vector(json!([]), &[]) + &" ".repeat(ANSWER_BYTES), "larger than 1 MiB"),
    ];
    for (status, body, expected) in cases {
        let (result, _) = ask(Credentials::default(), status, &body).await;
        assert!(result.contains(expected), "{expected:?}: {result}");
    }
}

#[tokio::test]
async fn the_request_has_the_query_and_the_token() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "secret\n").unwrap();
    let (result, head) =
        ask(Credentials { token_file: Some(token.path().into()), ..Credentials::default() }, "401", &"x".repeat(10 * QUOTED)).await;
    assert!(head.starts_with("GET /below/api/v1/query?query=up%7Ba%3D%22b%26c%22%7D&timeout="), "{head}");
    assert!(head.contains("authorization: Bearer secret\r\n"), "{head}");
    assert!(result.contains("HTTP 401") && result.len() < 2 * QUOTED, "{result}");
}

#[tokio::test]
async fn the_request_has_the_headers_and_the_password_of_a_secret() {
    let headers = Some("X-Scope-OrgID: team-a\n\nX-Key: a:b\n".into());
    let (_, head) = ask(Credentials { headers, password: Some("p@ss/%41\n".into()), token_file: None }, "200", "").await;
    let basic = format!("authorization: Basic {}", BASE64_STANDARD.encode(":p@ss/%41"));
    for line in ["x-scope-orgid: team-a", "x-key: a:b", &basic] {
        assert!(head.contains(&format!("{line}\r\n")), "{line}: {head}");
    }
}

#[tokio::test]
async fn missing_settings_are_failures_that_show_no_password() {
    let without_address = Prometheus::default().ask("up", TIMEOUT).await;
    assert_eq!(without_address.to_string(), "can't be evaluated: no Prometheus address is configured: set --prometheus for the passes");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://user:secret@{}", listener.local_addr().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let no_token = Credentials { token_file: Some(folder.path().join("token")), ..Credentials::default() };
    let no_colon = Credentials { headers: Some("A: b\nX-Key secret".into()), ..Credentials::default() };
    for (credentials, message) in [(no_token, "reading the token in"), (no_colon, "line 2 of --prometheus-headers")] {
        let result = Prometheus::new(Some(&address), credentials).unwrap().ask("up", TIMEOUT).await.to_string();
        assert!(result.contains(message) && !result.contains("secret"), "{result}");
    }
}
