//! Writes the files of `init --dir`, and builds the steps that apply them.

use std::{fs, io, io::Write, path::Path};

use noderotation_core::api::{keys::DEFAULT_NAMESPACE, safe_text::one_line};
use serde::Serialize;
use serde_json::json;

use super::{
    components::{Choice, Components},
    location::{CLONE, FILES, Location, POLICY_FILE, VALUES_FILE},
};
use crate::cli::simulate::{
    command_line::shell_words,
    step::{Detail, NextStep},
};

const CRD: &str = "crd/rotationpolicies.noderotation.io";

#[derive(Serialize)]
pub(super) struct Installation {
    #[serde(flatten)]
    pub location: Location,
    pub components: Components,
}

/// An optional part of the installation.
struct Part<'a> {
    choice: &'a Choice,
    /// Its directory below `kustomize`.
    path: &'static str,
    /// The same as values of the chart.
    values: &'static [&'static str],
    /// What it adds, including permissions.
    effect: &'static str,
}

impl Part<'_> {
    /// Returns its lines with their reason. They are comments unless it is added, so that a user can still add it.
    fn yaml(&self, indent: &str, lines: &[impl AsRef<str>]) -> String {
        let (reason, prefix) = match self.choice {
            Choice::Added(why) => (why.clone(), ""),
            Choice::LeftOut(why) => (format!("Left out. {why}"), "# "),
            Choice::Unknown(when) => (format!("Add this if {when}."), "# "),
        };
        let lines = String::from_iter(lines.iter().map(|line| format!("{indent}{prefix}{}\n", line.as_ref())));
        format!("{indent}# {reason}\n{indent}# {}\n{lines}", self.effect)
    }
}

impl Installation {
    /// Returns the monitoring overlay, and then the components.
    fn parts(&self) -> [Part<'_>; 4] {
        let Components { monitoring, eks_auto_mode, rollouts, drains } = &self.components;
        [
            Part {
                choice: monitoring,
                path: "overlays/monitoring",
                values: &["pushgateway: {enabled: true}", "monitoring: {enabled: true}"],
                effect: "It adds a Pushgateway, alerts and a dashboard, and no permission.",
            },
            Part {
                choice: eks_auto_mode,
                path: "components/eks-auto-mode",
                values: &["eksAutoMode: true"],
                effect: "It lets passes run on those system nodes, and adds no permission.",
            },
            Part {
                choice: rollouts,
                path: "components/rollouts",
                values: &["rollouts: {enabled: true}"],
                effect: "It adds a restricted permission to patch Deployments (docs/security.md).",
            },
            Part {
                choice: drains,
                path: "components/drains",
                values: &["drains: {enabled: true}"],
                effect: "It adds a restricted permission to patch Pods (docs/security.md).",
            },
        ]
    }

    /// Creates the directory and its files. `manifest` is the whole file of the policies, and `policies` has each of them.
    pub(super) fn write(&self, manifest: &str, policies: &[String]) -> Result<(), String> {
        self.location.check()?;
        let dir = &self.location.dir;
        let write_all = || -> io::Result<()> {
            fs::create_dir_all(dir)?;
            let texts = [&self.kustomization(&self.location.path_to_clone()?), manifest, &self.values(policies)];
            FILES.iter().zip(texts).try_for_each(|(name, text)| fs::File::create_new(dir.join(name))?.write_all(text.as_bytes()))
        };
        write_all().map_err(|error| format!("writing to {}: {error}", one_line(&dir.to_string_lossy())))
    }

    fn kustomization(&self, clone: &Path) -> String {
        let entry = |path: &str| [format!("- {}", json!(clone.join("kustomize").join(path).to_string_lossy()))];
        let [monitoring, components @ ..] = self.parts();
        let mut resources = monitoring.yaml("  ", &entry(monitoring.path));
        if monitoring.choice.is_added() {
            resources +=
                "# Your Prometheus may only select objects with this label.\n# labels: [{pairs: {release: kube-prometheus-stack}}]\n";
        } else {
            resources += &format!("  # That overlay includes the base, so it takes the place of this line.\n  {}\n", entry("base")[0]);
        }
        let components = String::from_iter(components.iter().map(|part| part.yaml("  ", &entry(part.path))));
        let (repository, tag) = (json!(self.location.image.repository), json!(self.location.image.tag));
        format!(
            "# Installs noderotation. {POLICY_FILE} is applied separately, because its CRD must be established first.\n\
             apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources:\n{resources}components:\n{components}\
             images:\n  - name: noderotation\n    newName: {repository}\n    newTag: {tag}\n"
        )
    }

    fn values(&self, policies: &[String]) -> String {
        let mut text = format!("# Installs the same with Helm, including the policies.\nimage: {}\n", json!(self.location.image));
        text.extend(self.parts().iter().map(|part| part.yaml("", part.values)));
        if self.components.monitoring.is_added() {
            text += "# Your Prometheus may only select objects with this label.\n# additionalLabels: {release: kube-prometheus-stack}\n";
        }
        text += "policies:\n";
        // The text of each `spec` is taken over, to keep its comments.
        for (name, spec) in policies.iter().filter_map(|policy| policy.split_once("\n  name: ")?.1.split_once("\nspec:\n")) {
            text += &format!("  {name}:\n");
            text.extend(spec.lines().map(|line| format!("  {line}\n")));
        }
        text
    }

    /// Returns the steps for what `init` can't see, which come before the installation.
    pub(super) fn open_choices(&self) -> Vec<NextStep> {
        let files = format!("{} or {}", self.path_of(FILES[0]), self.path_of(VALUES_FILE));
        let unknown = self.parts().into_iter().filter_map(|part| match part.choice {
            Choice::Unknown(when) => Some(Detail::Text(format!("Add {} if {when}.", part.path))),
            Choice::Added(_) | Choice::LeftOut(_) => None,
        });
        let unknown = Vec::from_iter(unknown);
        let undecided = (!unknown.is_empty())
            .then(|| NextStep::required(format!("Uncomment what you need in {files}. The input doesn't show it.")).with(unknown));
        let alerts = match self.components.monitoring {
            Choice::Added(_) => Some(NextStep::required(format!(
                "If your Prometheus selects its rules by a label, as that of kube-prometheus-stack does, set that in {files}, or no alert \
                 fires. Also let it reach the Pushgateway if it doesn't run in the namespace `monitoring` (docs/monitoring.md)."
            ))),
            Choice::LeftOut(_) => Some(NextStep::optional("Set up alerts (docs/monitoring.md). This installation has none.")),
            Choice::Unknown(_) => None,
        };
        undecided.into_iter().chain(alerts).collect()
    }

    /// Returns the commands that install noderotation and apply the policies.
    pub(super) fn commands(&self) -> [Detail; 3] {
        let word = |name: &str| shell_words([self.path_of(name).as_str()]);
        let kustomize = [
            format!("kubectl apply --server-side -k {}", word("")),
            // The next command fails on a CRD without conditions.
            format!("kubectl wait --for='jsonpath={{.status.conditions[0].type}}' {CRD}"),
            format!("kubectl wait --for=condition=Established {CRD}"),
            format!("kubectl apply -f {}", word(POLICY_FILE)),
        ];
        let release = format!("noderotation {CLONE}/charts/noderotation --namespace {DEFAULT_NAMESPACE} --create-namespace");
        let helm = format!("helm install {release} --values {}", word(VALUES_FILE));
        [Detail::Command(kustomize.join("\n")), Detail::Text("Or, with Helm:".into()), Detail::Command(helm)]
    }

    fn path_of(&self, name: &str) -> String {
        one_line(&self.location.dir.join(name).to_string_lossy()).into()
    }
}

/// Returns the last step of an installation.
pub(super) fn verify() -> NextStep {
    let commands = "kubectl wait --for=condition=Ready rotationpolicies --all --timeout=5m\nnoderotation plan";
    NextStep::required("Wait for the first pass, and check that no node will expire.").with([Detail::Command(commands.into())])
}
