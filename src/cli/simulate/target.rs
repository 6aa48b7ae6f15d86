//! Detects whether the command line names a cluster. Environment variables don't count, because they may be set for
//! other commands.

use clap::{ArgMatches, Args, Command, Error, FromArgMatches, parser::ValueSource};

/// It adds no flag, and only looks at those of the connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct ForecastTarget {
    pub is_named: bool,
}

impl FromArgMatches for ForecastTarget {
    /// Records whether `--context`, `--kubeconfig` or `--as` was given on the command line.
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let is_on_command_line = |flag| matches.value_source(flag) == Some(ValueSource::CommandLine);
        Ok(Self { is_named: ["context", "kubeconfig", "impersonate"].into_iter().any(is_on_command_line) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|target| *self = target)
    }
}

impl Args for ForecastTarget {
    /// Returns the command unchanged, because this type adds no flag.
    fn augment_args(command: Command) -> Command {
        command
    }

    /// Returns the command unchanged, because this type adds no flag.
    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
