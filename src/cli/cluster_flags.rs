//! Repeats the flags that chose the cluster in each command on a screen. A copied command would otherwise act on the
//! current context. Messages get them only when they are printed, so Events, JSON, HTML and manifests never have them.

use std::sync::OnceLock;

/// The subcommands that use a cluster. Other words after the program's name are prose.
const OURS: [&str; 11] = ["abort", "close", "freeze", "init", "nodes", "open", "plan", "rotate", "run", "status", "unfreeze"];
const OF_KUBECTL: [&str; 8] = ["apply", "delete", "describe", "drain", "get", "label", "patch", "wait"];

static GIVEN: OnceLock<ClusterFlags> = OnceLock::new();

/// The values of the flags, each quoted for a shell.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ClusterFlags {
    pub kubeconfig: Option<String>,
    pub context: Option<String>,
    pub namespace: Option<String>,
}

impl ClusterFlags {
    pub(super) const NONE: &Self = &Self { kubeconfig: None, context: None, namespace: None };

    /// Returns the flags of this process, once it has chosen a single cluster.
    pub(super) fn given() -> &'static Self {
        GIVEN.get().unwrap_or(Self::NONE)
    }

    #[cfg(feature = "cluster")]
    pub(super) fn set_as_given(self) {
        GIVEN.get_or_init(|| self);
    }

    /// Inserts the flags after the subcommand of each command in the text, unless it has them.
    pub(super) fn add_to(&self, text: &str) -> String {
        let of_both = [(&["--kubeconfig"][..], &self.kubeconfig), (&["--context"], &self.context)];
        // For kubectl, a namespace is that of the object.
        let of_ours = [of_both[0], of_both[1], (&["--namespace", "-n"], &self.namespace)];
        let text = insert(&insert(text, "noderotation ", &OURS, &of_ours), "kubectl ", &OF_KUBECTL, &of_both);
        insert(&text, "helm ", &["install"], &[of_both[0], (&["--kube-context"], &self.context)])
    }
}

/// Inserts these flags, each given with all its names, into the commands of one program.
fn insert(text: &str, program: &str, subcommands: &[&str], flags: &[(&[&str], &Option<String>)]) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(program) {
        let (word, arguments) = after.split_at(after.find([' ', '`', '\n']).unwrap_or(after.len()));
        result.extend([before, program, word]);
        rest = arguments;
        if !subcommands.contains(&word) {
            continue;
        }
        let arguments = arguments.split(['`', '\n']).next().unwrap_or_default();
        for (names, value) in flags {
            let is_present = names.iter().any(|name| arguments.contains(&format!(" {name}")));
            if let Some(value) = value
                && !is_present
            {
                result += &format!(" {} {value}", names[0]);
            }
        }
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_gets_the_flags_that_it_lacks_and_prose_gets_none() {
        let flags = ClusterFlags { kubeconfig: None, context: Some("c".into()), namespace: Some("n".into()) };
        for (text, expected) in [
            ("`noderotation status`", "`noderotation status --context c --namespace n`"),
            ("`kubectl patch a -n shop`, or `kubectl label b`", "`kubectl patch --context c a -n shop`, or `kubectl label --context c b`"),
            ("helm install noderotation a\nkubectl wait b", "helm install --kube-context c noderotation a\nkubectl wait --context c b"),
            ("noderotation init -n n --context=c", "noderotation init -n n --context=c"),
            ("noderotation opens it: `kubectl kustomize .`", "noderotation opens it: `kubectl kustomize .`"),
        ] {
            assert_eq!(flags.add_to(text), expected);
        }
    }
}
