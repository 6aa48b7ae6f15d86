//! The simplest client that fetches the lists of a pass. It reads both lists page by page over one connection, and
//! keeps only the token of the next page.

use std::path::Path;

use http_body_util::BodyExt;
use kube::{Client, api::ListParams, core::Request};
use noderotation::kube::connect::{Target, connect};

/// The token of the next page is in the last bytes of a page, so only these are read.
const TAIL: usize = 4096;

/// Lists NodePools and NodeClaims.
#[tokio::main(flavor = "current_thread")]
pub async fn list(kubeconfig: &Path) {
    // The same kind of connection as in a pass.
    let (client, ..) = connect(&Target { kubeconfig: Some(kubeconfig.into()), ..Target::default() }).await.unwrap();
    for plural in ["nodepools", "nodeclaims"] {
        let mut next = None;
        loop {
            let mut params = ListParams::default().limit(noderotation::kube::PAGE);
            params.continue_token = next;
            let request = Request::new(format!("/apis/karpenter.sh/v1/{plural}")).list(&params).unwrap();
            next = fetch(&client, request).await;
            if next.is_none() {
                break;
            }
        }
    }
}

/// Fetches a page, and returns the token of the next one.
async fn fetch(client: &Client, request: http::Request<Vec<u8>>) -> Option<String> {
    let response = client.send(request.map(kube::client::Body::from)).await.unwrap();
    assert!(response.status().is_success(), "{}", response.status());
    let mut body = response.into_body();
    let mut tail = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.unwrap().into_data() else { continue };
        tail.extend_from_slice(&data[data.len().saturating_sub(TAIL)..]);
        tail.drain(..tail.len().saturating_sub(TAIL));
    }
    let tail = String::from_utf8_lossy(&tail).into_owned();
    let (_, after) = tail.rsplit_once(r#""continue":""#)?;
    let (token, _) = after.split_once('"')?;
    Some(token.to_owned()).filter(|token| !token.is_empty())
}
