//! Defines the exit codes, and prints the results and errors of commands.

use std::io::{ErrorKind, Write};

use serde_json::json;

use super::{cluster_flags::ClusterFlags, screen::printable};
use crate::cluster::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// The command succeeded. This includes a pass that found the Lease held, lost a race, or had nothing to start.
    Done = 0,
    /// At least one NodePool failed (a network error, a rejected write during a rotation, or the deadline), or the
    /// output couldn't be written.
    Failed = 1,
    /// The usage or configuration is invalid. clap uses the same code.
    Usage = 2,
    /// The cluster is unreachable, or lacks something that the program needs.
    NotConnected = 3,
    /// The Lease was lost during the pass; nothing was written after that.
    LeaseLost = 4,
    /// The process received SIGINT: 128 + 2.
    Interrupted = 130,
    /// The process received SIGTERM: 128 + 15.
    Terminated = 143,
}

impl From<ExitCode> for std::process::ExitCode {
    fn from(code: ExitCode) -> Self {
        (code as u8).into()
    }
}

/// The error that ends a command early, with its exit code. [`CommandError::report`] prints it.
#[derive(Debug)]
pub(crate) struct CommandError {
    code: ExitCode,
    pub why: String,
    /// Whether the cause is that the cluster lacks the RotationPolicy CRD.
    #[cfg_attr(not(feature = "cluster"), expect(dead_code, reason = "only `status` asks"))]
    pub is_not_installed: bool,
}

impl CommandError {
    /// Prints the error to standard error, as JSON if `-o json` was given, and returns its exit code.
    pub(crate) fn report(self) -> ExitCode {
        print_to_stderr(&match wants_json() {
            true => json!({"error": self.why.replace(char::is_control, " "), "exitCode": self.code as u8}).to_string(),
            false => format!("error: {}", ClusterFlags::given().add_to(&self.why)),
        });
        self.code
    }
}

impl From<Failure> for CommandError {
    fn from(failure: Failure) -> Self {
        failure.to_string().into()
    }
}

impl From<String> for CommandError {
    fn from(why: String) -> Self {
        fail(ExitCode::Failed, &why)
    }
}

/// Writes a command's result to standard output, with control characters escaped. A closed pipe is not an error.
pub(crate) fn print(text: &str) -> ExitCode {
    write(&printable(text))
}

/// Writes GitHub Actions workflow commands to standard output, adding the `::` prefix to each.
pub(crate) fn print_workflow_commands(commands: &[String]) -> ExitCode {
    write(&String::from_iter(commands.iter().map(|command| format!("::{}\n", printable(command)))))
}

/// Writes text to standard output unchanged. Returns a failure code for any error but a closed pipe.
fn write(text: &str) -> ExitCode {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => ExitCode::Done,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::Done,
        Err(error) => {
            print_to_stderr(&format!("error: writing to standard output: {error}"));
            ExitCode::Failed
        }
    }
}

/// Writes a line to standard error, with control characters escaped.
pub(crate) fn print_to_stderr(text: &str) {
    eprintln!("{}", printable(text));
}

/// Builds the error that ends a command with this exit code and message.
pub(crate) fn fail(code: ExitCode, why: &str) -> CommandError {
    CommandError { code, why: why.into(), is_not_installed: false }
}

/// Prints the help, version or usage error that clap returned, and exits. With `-o json`, errors are printed as JSON.
pub(crate) fn exit_with_usage(error: &clap::Error) -> ! {
    if !(error.use_stderr() && wants_json()) {
        error.exit();
    }
    let text = error.to_string();
    let why = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    std::process::exit(fail(ExitCode::Usage, why).report() as i32)
}

/// Returns whether the command line contains `-o json`. This reads the raw arguments, because clap returns no values
/// for an invalid command line.
pub(crate) fn wants_json() -> bool {
    let arguments: Vec<_> = std::env::args_os().collect();
    arguments.iter().any(|word| ["-ojson", "-o=json", "--output=json"].iter().any(|flag| word == flag))
        || arguments.windows(2).any(|pair| (pair[0] == "-o" || pair[0] == "--output") && pair[1] == "json")
}
