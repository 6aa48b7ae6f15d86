//! Consent of the operator: a command shows the change, asks, and writes an annotation. The next passes obey it.

use std::io::IsTerminal;

use clap::Args;

use super::{
    ExitCode,
    exit::{Ended, fail, print, say},
    reach::{ReachArgs, Reached},
    screen::printable,
};
use crate::{
    api::meta::Meta,
    effect::{Kind, Target},
    kube::{operator::Written, session::Session},
};

/// Karpenter and passes write NodePools and NodeClaims all the time: a conflict says little.
const TRIES: usize = 5;

/// The flags of all commands that steer passes.
#[derive(Debug, Args)]
pub struct ConsentArgs {
    /// Apply the change without asking for confirmation
    #[arg(short, long)]
    yes: bool,

    #[command(flatten)]
    reach: ReachArgs,
}

impl ConsentArgs {
    /// Runs a command, and prints the sentence that it ends with.
    pub fn run(&self, command: impl AsyncFnOnce(&Reached) -> Result<String, Ended>) -> ExitCode {
        self.reach.run(async |reached| Ok(print(&(command(reached).await? + "\n"))))
    }

    /// Shows the change, asks, and sets an annotation (`None` removes it) of the NodePool or NodeClaim that was shown.
    /// Ends if the answer is no, if the object is gone, or if somebody else has changed this annotation meanwhile.
    pub async fn write(
        &self,
        reached: &Reached,
        change: &str,
        object: (Kind, &Meta),
        annotation: (&str, Option<&str>),
    ) -> Result<Session, Ended> {
        self.ask(reached, change)?;
        write_without_asking(reached, object, annotation).await
    }

    /// Prints the cluster's name and the change, and asks the user to confirm it unless `--yes` is set.
    ///
    /// Fails if the user declines, or if there is no terminal. The name comes from the connection, so no caller can omit it.
    pub fn ask(&self, reached: &Reached, change: &str) -> Result<(), Ended> {
        let cluster = printable(&reached.cluster_label());
        say(&format!("Cluster: {cluster}\n{change}"));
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

pub async fn write_without_asking(
    reached: &Reached,
    (kind, shown): (Kind, &Meta),
    (key, value): (&str, Option<&str>),
) -> Result<Session, Ended> {
    // A session of its own: the first one may have run out of time while the operator was thinking.
    let session = reached.session().await?;
    let target = Target { kind, namespace: String::new(), name: shown.name.clone() };
    let facts = |object: &Meta| (object.uid.clone(), object.deletion_timestamp, object.annotation(key).map(str::to_owned));
    let mut seen = shown.clone();
    for _ in 0..TRIES {
        match session.annotate(&target, &seen, key, value).await? {
            Written::Landed => return Ok(session),
            Written::Gone => return Err(unchanged(format!("{target} no longer exists")).into()),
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

pub fn unchanged(why: String) -> String {
    why + "; nothing was changed"
}
