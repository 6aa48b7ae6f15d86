//! Confirms and applies the changes of commands such as `freeze`: shows the change, asks the user, and writes an
//! annotation. The next passes act on that annotation.

use std::io::IsTerminal;

use clap::Args;
use noderotation_core::{
    api::meta::Meta,
    effect::{Kind, Target},
};

use super::{
    cluster_flags::ClusterFlags,
    connection::{ClusterAccessArgs, Connection},
    exit::{CommandError, ExitCode, fail, print, print_to_stderr},
    screen::printable,
};
use crate::kube::{operator::Written, session::Session};

/// How often a write is attempted. Karpenter and passes update NodePools and NodeClaims constantly, so conflicts are
/// routine.
const TRIES: usize = 5;

/// The flags shared by all commands that ask for confirmation.
#[derive(Debug, Args)]
pub(super) struct ConfirmArgs {
    /// Apply the change without asking for confirmation
    #[arg(short, long)]
    yes: bool,

    #[command(flatten)]
    access: ClusterAccessArgs,
}

impl ConfirmArgs {
    /// Connects to the cluster, runs `command`, and prints the result message that it returns.
    pub(super) fn run(&self, command: impl AsyncFnOnce(&Connection) -> Result<String, CommandError>) -> ExitCode {
        self.access.run(async |connection| Ok(print(&(ClusterFlags::given().add_to(&command(connection).await?) + "\n"))))
    }

    /// Asks the user to confirm `change`, then sets an annotation on the NodePool or NodeClaim. A value of `None`
    /// removes it.
    ///
    /// Fails if the user declines, if the object no longer exists, or if another client has changed the annotation.
    pub(super) async fn confirm_and_annotate(
        &self,
        connection: &Connection,
        change: &str,
        object: (Kind, &Meta),
        annotation: (&str, Option<&str>),
    ) -> Result<Session, CommandError> {
        self.confirm(connection, change)?;
        annotate(connection, object, &[annotation]).await
    }

    /// Prints the cluster's name and the change, and asks the user to confirm it unless `--yes` is set.
    ///
    /// Fails if the user declines, or if there is no terminal. The name comes from the connection, so no caller can omit it.
    pub(super) fn confirm(&self, connection: &Connection, change: &str) -> Result<(), CommandError> {
        let cluster = printable(&connection.cluster_label());
        print_to_stderr(&format!("Cluster: {cluster}\n{}", ClusterFlags::given().add_to(change)));
        if self.yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            return Err(fail(ExitCode::Usage, "nothing was changed: confirmation requires a terminal. Use --yes to skip it"));
        }
        eprint!("Apply this change to cluster {cluster}? [y/N] ");
        let mut answer = String::new();
        let read = std::io::stdin().read_line(&mut answer);
        if read.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
            return Ok(());
        }
        Err(fail(ExitCode::Failed, "nothing was changed: you did not confirm"))
    }
}

/// Sets or removes annotations on a NodePool or NodeClaim in one patch, and returns the API session that wrote them.
///
/// A conflict is retried only while the object's UID, deletion timestamp and these annotations are still as in `shown`.
pub(super) async fn annotate(
    connection: &Connection,
    (kind, shown): (Kind, &Meta),
    annotations: &[(&str, Option<&str>)],
) -> Result<Session, CommandError> {
    // Open a new session: the first one may have timed out while the prompt was waiting.
    let session = connection.session().await?;
    let target = Target { kind, namespace: String::new(), name: shown.name.clone() };
    let values = |object: &Meta| Vec::from_iter(annotations.iter().map(|(key, _)| object.annotation(key).map(str::to_owned)));
    let facts = |object: &Meta| (object.uid.clone(), object.deletion_timestamp, values(object));
    let mut seen = shown.clone();
    for _ in 0..TRIES {
        match session.annotate_all(&target, &seen, annotations).await? {
            Written::Landed => return Ok(session),
            Written::Gone => return Err(with_nothing_changed(format!("{target} no longer exists")).into()),
            Written::Changed => {}
        }
        let view = session.load_as_stored().await?;
        let fresh = match kind {
            Kind::NodePool => view.pools.get(&shown.name).map(|pool| &pool.metadata),
            _ => view.claims.get(&shown.name).map(|claim| &claim.metadata),
        };
        match fresh.filter(|fresh| facts(fresh) == facts(shown)) {
            Some(fresh) => seen = fresh.clone(),
            None => break,
        }
    }
    Err(format!("{target} was modified in the meantime, so nothing was changed. Run the command again").into())
}

/// Appends "nothing was changed" to an error message.
pub(super) fn with_nothing_changed(why: String) -> String {
    why + "; nothing was changed"
}
