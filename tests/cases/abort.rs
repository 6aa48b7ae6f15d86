//! An abort beside a pass.

use std::{
    process::Command,
    sync::{Arc, Mutex},
};

use chrono::TimeDelta;
use noderotation::{api::time::to_annotation, clock::wall};
use serde_json::json;

use crate::{
    program::{POLICY, ended},
    reading::{POOLS, change, node, pool},
    server::Server,
};

const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/web-1";

#[test]
fn it_succeeds_if_a_pass_obeys_its_request_first() {
    let pass: Arc<Mutex<Option<Command>>> = Arc::default();
    let waiting = Arc::clone(&pass);
    let server = Server::start(move |head, _| {
        let pass = waiting.lock().unwrap().take_if(|_| head.starts_with("PATCH"));
        ended(&mut pass?).exits(0).logs("aborted by the operator");
        None
    });
    let server = server.with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap()]).with(node("web-1", wall() - TimeDelta::days(29)));
    let anchor = json!({"noderotation.io/active-rotation": "web-1"});
    let attempt = json!({"noderotation.io/state": "pending", "noderotation.io/started-at": to_annotation(wall())});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": anchor}}));
    change(&server, CLAIM, json!({"metadata": {"annotations": attempt}}));
    *pass.lock().unwrap() = Some(server.command("run"));

    server.run("abort web --yes").exits(0).prints("The rotation on NodePool web is ended and undone.");
    assert!(pass.lock().unwrap().is_none());
    server.run("abort web --yes").exits(1).logs("no rotation is in flight");
}
