//! How commands end: their output, the exit codes, and errors as sentences.

use std::io::{ErrorKind, Write};

use serde_json::json;

use super::screen::printable;
use crate::cluster::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Everything was done. Also if another run holds the Lease, if a race was lost, or if nothing may start.
    Done = 0,
    /// At least one pool failed (transport, a refusal after the anchor, the deadline), or the output couldn't be
    /// written.
    Failed = 1,
    /// Bad usage or configuration; clap's own code for it.
    Usage = 2,
    /// No connection, or the cluster lacks something that the program needs.
    NotConnected = 3,
    /// The Lease was lost during the pass; nothing was written after that.
    LeaseLost = 4,
    /// Ended by SIGINT: 128 + 2.
    Interrupted = 130,
    /// Ended by SIGTERM: 128 + 15.
    Terminated = 143,
}

impl From<ExitCode> for std::process::ExitCode {
    fn from(code: ExitCode) -> Self {
        (code as u8).into()
    }
}

/// Why a command ends early. [`Ended::tell`] prints it.
#[derive(Debug)]
pub struct Ended {
    code: ExitCode,
    pub why: String,
    #[cfg_attr(not(feature = "cluster"), expect(dead_code, reason = "only `status` asks"))]
    pub is_not_installed: bool,
}

impl Ended {
    /// Prints the reason to standard error.
    pub fn tell(self) -> ExitCode {
        say(&match wants_json() {
            true => json!({"error": self.why.replace(char::is_control, " "), "exitCode": self.code as u8}).to_string(),
            false => format!("error: {}", self.why),
        });
        self.code
    }
}

impl From<Failure> for Ended {
    fn from(failure: Failure) -> Self {
        failure.to_string().into()
    }
}

impl From<String> for Ended {
    fn from(why: String) -> Self {
        fail(ExitCode::Failed, &why)
    }
}

/// Writes a command's result to standard output. A reader that goes away early is no error.
pub fn print(text: &str) -> ExitCode {
    write(&printable(text))
}

/// The same for workflow commands of GitHub Actions, each without the `::` with which it begins.
pub fn print_commands(commands: &[String]) -> ExitCode {
    write(&String::from_iter(commands.iter().map(|command| format!("::{}\n", printable(command)))))
}

fn write(text: &str) -> ExitCode {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => ExitCode::Done,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::Done,
        Err(error) => {
            say(&format!("error: writing to standard output: {error}"));
            ExitCode::Failed
        }
    }
}

/// Writes text and a line break to standard error.
pub fn say(text: &str) {
    eprintln!("{}", printable(text));
}

/// Ends a command with this code, for this reason.
pub fn fail(code: ExitCode, why: &str) -> Ended {
    Ended { code, why: why.into(), is_not_installed: false }
}

/// Ends the process with the help, the version, or the mistake in the command line.
pub fn usage(error: &clap::Error) -> ! {
    if !(error.use_stderr() && wants_json()) {
        error.exit();
    }
    let text = error.to_string();
    let why = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    std::process::exit(fail(ExitCode::Usage, why).tell() as i32)
}

/// Whether the command line has `-o json`. It is read here, because clap gives nothing of a line with a mistake.
pub fn wants_json() -> bool {
    let words: Vec<_> = std::env::args_os().collect();
    words.iter().any(|word| ["-ojson", "-o=json", "--output=json"].iter().any(|flag| word == flag))
        || words.windows(2).any(|pair| (pair[0] == "-o" || pair[0] == "--output") && pair[1] == "json")
}
