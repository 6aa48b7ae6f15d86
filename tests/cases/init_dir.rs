//! `init --dir` writes an installation, or nothing.

use std::{fs, os::unix::fs::symlink};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    program::{Ended, ended, noderotation},
    reading::pool,
};

/// A working directory with the clone.
fn workplace() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    symlink(env!("CARGO_MANIFEST_DIR"), folder.path().join("noderotation")).unwrap();
    folder
}

fn init(folder: &TempDir, objects: &Value, flags: &str) -> Ended {
    fs::write(folder.path().join("fleet.json"), objects.to_string()).unwrap();
    ended(noderotation(&format!("init --window 'daily 01:00-05:00' --nodes 1 -f fleet.json --image a/b:123 {flags}")).current_dir(folder))
}

fn read(folder: &TempDir, path: &str) -> Value {
    serde_yaml_ng::from_str(&fs::read_to_string(folder.path().join(path)).unwrap()).unwrap()
}

#[test]
fn the_files_refer_to_the_clone_and_the_steps_name_what_files_do_not_show() {
    let folder = workplace();
    for (dir, clone) in [(".", "noderotation"), ("my clusters/prod", "../../noderotation")] {
        let written = init(&folder, &pool("web"), &format!("--dir '{dir}'")).exits(0);
        assert_eq!(written.stdout, "");
        written.logs("Add overlays/monitoring if the cluster has").logs("Add components/rollouts if");
        let [kustomization, policy, values] =
            ["kustomization", "policies", "values"].map(|name| read(&folder, &format!("{dir}/{name}.yaml")));
        assert_eq!(kustomization["resources"], json!([format!("{clone}/kustomize/base")]));
        assert_eq!(kustomization["images"], json!([{"name": "noderotation", "newName": "a/b", "newTag": "123"}]));
        assert_eq!(values, json!({"image": {"repository": "a/b", "tag": "123"}, "policies": {"by-placeholder": policy["spec"]}}));
    }
    init(&folder, &pool("web"), "--dir 'a b'").logs("kubectl apply -f 'a b/policies.yaml'");
}

#[test]
fn a_protected_service_gets_the_drains_component_and_a_protected_job_does_not() {
    for (restart, choice) in [("Always", "added"), ("Never", "left-out")] {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "db", "controller": true});
        let metadata = json!({"name": "db-0", "annotations": {"karpenter.sh/do-not-disrupt": "true"}, "ownerReferences": [owner]});
        let spec = json!({"nodeName": "a", "restartPolicy": restart, "containers": []});
        let items = json!([pool("web"), {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}]);
        let folder = workplace();
        let answer = init(&folder, &json!({"apiVersion": "v1", "kind": "List", "items": items}), "--dir . -o json").exits(0).stdout;
        assert_eq!(answer.parse::<Value>().unwrap()["installation"]["components"]["drains"]["choice"], choice);
        assert_eq!(read(&folder, "values.yaml")["drains"]["enabled"] == true, choice == "added");
        assert_eq!(read(&folder, "kustomization.yaml")["components"].to_string().contains("components/drains"), choice == "added");
    }
}

#[test]
fn a_short_lived_nodepool_keeps_the_files_from_being_written_only_if_it_is_the_only_one() {
    let (folder, mut ci) = (workplace(), pool("ci"));
    ci["spec"]["template"]["spec"]["expireAfter"] = "24h".into();
    init(&folder, &ci, "--dir alone").exits(1).logs("It has written no files");
    let both = json!({"apiVersion": "v1", "kind": "List", "items": [pool("web"), ci]});
    init(&folder, &both, "--dir both").exits(0).logs("Yes, except for the nodes that are left to Karpenter (ci)");
    let policy = read(&folder, "both/policies.yaml");
    assert_eq!(policy["spec"]["nodePoolSelector"]["matchExpressions"][0]["operator"], "NotIn");
    assert_eq!(read(&folder, "both/values.yaml")["policies"]["by-placeholder"], policy["spec"]);
}

#[test]
fn nothing_is_written_over_a_file_without_the_clone_or_if_the_answer_is_no() {
    let folder = workplace();
    fs::write(folder.path().join("values.yaml"), "mine").unwrap();
    init(&folder, &pool("web"), "--dir .").exits(2).logs("./values.yaml already exists");
    assert!(read(&folder, "values.yaml") == "mine" && !folder.path().join("kustomization.yaml").exists());

    let mut unready = pool("web");
    unready["status"] = json!({"conditions": [{"type": "Ready", "status": "False"}]});
    init(&folder, &unready, "--dir no").exits(1).logs("It has written no files").never_says("kubectl apply");
    fs::remove_file(folder.path().join("noderotation")).unwrap();
    init(&folder, &pool("web"), "--dir no").exits(2).logs("name your clone of the repository noderotation");
    assert!(!folder.path().join("no").exists());
}
