use control_plane::memory::{ApiServer, Fault, refuse};
use serde_json::json;

use super::*;
use crate::kube::tests::{api, server, times};

/// The NodeClaims `a` to `e` on three pages. The first requests have these faults.
fn five(faults: Vec<Fault>) -> ApiServer {
    let fake = ('a'..='e')
        .fold(server(), |fake, name| fake.with(&format!("{NODECLAIMS}/{name}"), json!({"metadata": {"name": name}, "unknown": 1})));
    fake.store(|store| store.page = 2);
    faults.into_iter().for_each(|fault| fake.fault("GET", fault));
    fake
}

/// The names of all NodeClaims in one word, or the failure.
async fn listed(faults: Vec<Fault>) -> String {
    match List::new("NodeClaim", NODECLAIMS).read(&api(five(faults).client()), json::direct::<NodeClaim>).await {
        Ok(Listed { items, unreadable }) => {
            items.into_iter().map(|claim| claim.metadata.name).chain(unreadable.into_iter().map(|one| one.why)).collect()
        }
        Err(failure) => failure.to_string(),
    }
}

fn first_page() -> Fault {
    Fault::First(Box::new(|_| {}))
}

#[tokio::test(start_paused = true)]
async fn a_page_that_breaks_off_is_read_again_and_no_part_of_it_counts() {
    let page = r#"{"kind":"NodeClaimList","items":[{"metadata":{"name":"c"}} , {"spec":{"expireAfter":3}}], "metadata":{"continue":""}}"#;
    for part in (1..page.len()).map(|length| &page[..length]) {
        let cut = || Fault::Answer(200, part.into());
        assert_eq!(listed(vec![first_page(), cut()]).await, "abcde", "{part}");
        assert_eq!(listed(vec![first_page(), cut(), cut(), cut()]).await, "list NodeClaims: the response is truncated", "{part}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_no_list_is_reported_without_its_text() {
    let cases = [
        ("<html>Sign in</html>", "expected value at line 1 column 1"),
        ("{}", "missing field `items` at line 1 column 2"),
        (r#"{"items":{}}"#, "invalid type: map, expected a sequence at line 1 column 9"),
    ];
    for (body, message) in cases {
        assert_eq!(
            listed(times(3, || Fault::Answer(200, body.into()))).await,
            format!("list NodeClaims: the response can't be parsed: {message}; a proxy may have sent it")
        );
    }
}

#[tokio::test]
async fn an_expired_continuation_begins_the_list_again_but_not_for_ever() {
    let expired = || refuse(410, "too old");
    let one_has_gone = Fault::First(Box::new(|store| drop(store.objects.pop_first())));
    assert_eq!(listed(vec![first_page(), expired(), one_has_gone]).await, "bcde");
    assert_eq!(listed(times(3, expired)).await, "abcde");
    assert_eq!(listed(times(4, expired)).await, "list NodeClaims: HTTP 410: too old");
}

#[tokio::test]
async fn an_object_that_cannot_be_read_harms_only_itself() {
    let fake = five(Vec::new())
        .with(
            &format!("{NODECLAIMS}/f"),
            json!({"metadata": {"name": "f", "labels": {keys::NODEPOOL_LABEL: "web"}}, "spec": {"expireAfter": 3}}),
        )
        .with(&format!("{NODEPOOLS}/web"), json!({"metadata": {"name": "web"}, "spec": {"replicas": "many"}}));
    let view = load(&api(fake.client())).await.unwrap();
    assert_eq!(String::from_iter(view.claims.into_inner().into_keys()), "abcde");
    let actual = view.unreadable.iter().map(|one| (one.kind, &*one.name, one.pool.as_deref(), one.why.split(" at line").next().unwrap()));
    let expected = [
        ("NodePool", "web", Some("web"), "spec.replicas: invalid type: string \"many\", expected i64"),
        ("NodeClaim", "f", Some("web"), "spec.expireAfter: invalid type: integer `3`, expected a string"),
    ];
    assert_eq!(Vec::from_iter(actual), expected);
}

#[tokio::test(start_paused = true)]
async fn a_list_that_fails_a_little_is_read_and_one_that_is_refused_is_named() {
    for fault in [refuse(503, "starting"), Fault::LoseRequest, Fault::Throttle(0)] {
        assert_eq!(listed(vec![fault]).await, "abcde");
    }
    assert_eq!(
        listed(vec![refuse(403, "no")]).await,
        "no permission to list nodeclaims.karpenter.sh/v1: check the RBAC rules of this user (API server: no)"
    );
    let nodes = List::new("Node", NODES).read(&api(five(vec![refuse(403, "no")]).client()), json::direct::<Node>).await;
    assert_eq!(nodes.unwrap_err().to_string(), "list Nodes: HTTP 403: no");
}

#[tokio::test(start_paused = true)]
async fn of_several_lists_that_are_refused_the_same_one_is_named_whichever_answer_comes_first() {
    for first in [NODEPOOLS, NODECLAIMS, POLICIES] {
        let refused = tower::service_fn(move |request: http::Request<kube::client::Body>| async move {
            let wait = if request.uri().path() == first { 0 } else { 1 };
            tokio::time::sleep(std::time::Duration::from_secs(wait)).await;
            let answer = http::Response::builder()
                .status(404)
                .header("audit-id", "1")
                .body(kube::client::Body::from(b"404 page not found".to_vec()));
            Ok::<_, std::io::Error>(answer.unwrap())
        });
        let api = api(kube::Client::new(refused, "default"));
        let message =
            "the API server does not serve nodepools.karpenter.sh/v1: is Karpenter v1 installed? (API server: 404 page not found)";
        assert_eq!(load(&api).await.unwrap_err(), Failure::Preflight(message.into()), "{first} answers first");
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_page_is_asked_for_before_the_items_of_this_one_are_read() {
    let fake = five(Vec::new());
    let asked = List::new("NodeClaim", NODECLAIMS).read(&api(fake.client()), |_| Ok(fake.log().len())).await;
    assert_eq!(asked.unwrap().items, [2, 0, 1, 0, 0], "new requests before each item");
}
