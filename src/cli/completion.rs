//! Implements `completion`: prints a shell's completion script, and answers the completion requests of kubectl.

use std::ffi::OsString;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use noderotation_core::api::keys::PROGRAM;

use super::{Cli, exit::ExitCode};

const EXAMPLES: &str = "\
Examples:
  # Enable completion in bash. Add this line to ~/.bashrc
  source <(noderotation completion bash)

  # For the kubectl plugin. Make the file executable, and move it into your PATH
  noderotation completion kubectl >kubectl_complete-noderotation";

/// The completion script for the kubectl plugin. kubectl expects one line per word, then a directive: 4 disables file
/// completion.
const FOR_KUBECTL: &str = r#"#!/bin/sh
COMPLETE=fish kubectl-noderotation -- kubectl-noderotation "$@" && echo :4
"#;

/// Print a shell completion script
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CompletionArgs {
    /// Your shell, or kubectl for the kubectl plugin
    #[arg(value_name = "SHELL", value_parser = ["bash", "elvish", "fish", "kubectl", "powershell", "zsh"])]
    shell: String,
}

/// Prints the completion script for the selected shell, or for the kubectl plugin.
pub(super) fn run(args: CompletionArgs) -> ExitCode {
    let Ok(shell) = args.shell.parse::<Shell>() else { return super::exit::print(FOR_KUBECTL) };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), PROGRAM, &mut script);
    super::exit::print(&String::from_utf8_lossy(&script))
}

/// A completion request: the words after the program's name, up to the one being completed.
///
/// The kubectl script sends it as `COMPLETE=SHELL noderotation -- noderotation WORD…`.
#[derive(Debug)]
pub(super) struct CompletionRequest(Vec<String>);

impl CompletionRequest {
    /// Returns the completion request in the process's arguments, or `None` for an ordinary invocation.
    pub(super) fn from_arguments(arguments: &[OsString]) -> Option<Self> {
        let is_asked = std::env::var_os("COMPLETE").is_some() && arguments.get(1)? == "--";
        is_asked.then(|| Self(arguments.iter().skip(3).map(|word| word.to_string_lossy().into()).collect()))
    }

    /// Prints the commands or long flags that complete the last word, one per line.
    pub(super) fn print_matches(self) -> ExitCode {
        let program = Cli::command();
        let mut words: Vec<String> = match &self.0[..] {
            [] | [_] => program.get_subcommands().map(|command| command.get_name().into()).collect(),
            [command, .., last] => {
                let command = program.find_subcommand(command).filter(|_| last.starts_with('-'));
                command
                    .into_iter()
                    .flat_map(clap::Command::get_arguments)
                    .filter_map(|flag| Some(format!("--{}", flag.get_long()?)))
                    .collect()
            }
        };
        words.retain(|word| self.0.last().is_none_or(|begun| word.starts_with(begun)));
        super::exit::print(&words.into_iter().map(|word| word + "\n").collect::<String>())
    }
}
