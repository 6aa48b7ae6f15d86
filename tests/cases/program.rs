//! Runs the built program as a process, without the environment of this machine.

use std::{
    fmt,
    io::{Seek, Write},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_noderotation");

pub const POLICY: &str = r#"apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: nights}
spec:
  nodePoolSelector: {}
  maintenanceWindows: [{timezone: UTC, days: [Mon, Tue, Wed, Thu, Fri, Sat, Sun], start: "01:00", end: "05:00"}]
"#;

/// The program with these arguments. One with spaces stands in single quotes.
pub fn noderotation(line: &str) -> Command {
    let words =
        line.split('\'').enumerate().flat_map(|(index, part)| if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
    let mut command = Command::new(PROGRAM);
    command.args(words).env_clear().env("PATH", "/usr/bin:/bin").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs the program on this standard input.
pub fn fed(line: &str, input: impl AsRef<[u8]>) -> Ended {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input.as_ref()).and_then(|()| file.rewind()).unwrap();
    ended(noderotation(line).stdin(file))
}

pub fn ended(command: &mut Command) -> Ended {
    Ended::of(command.output().unwrap())
}

/// Sends a signal as soon as the program is ready for it. The program must end at once.
pub fn signalled(mut command: Command, signal: Signal, is_ready: impl Fn() -> bool) -> Ended {
    let mut child = command.spawn().unwrap();
    while !is_ready() && child.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_millis(10));
    }
    kill_process(Pid::from_child(&child), signal).unwrap();
    taking(0..5, || Ended::of(child.wait_with_output().unwrap()))
}

/// Checks a time limit of the program.
#[track_caller]
pub fn taking(seconds: std::ops::Range<u64>, run: impl FnOnce() -> Ended) -> Ended {
    let (began, ended) = (Instant::now(), run());
    assert!(seconds.contains(&began.elapsed().as_secs()), "after {:?}: {ended}", began.elapsed());
    ended
}

/// A process that has ended without a panic.
#[derive(Debug, PartialEq)]
pub struct Ended {
    pub code: i32,
    pub stdout: String,
    pub log: String,
}

impl Ended {
    fn of(output: std::process::Output) -> Self {
        let [stdout, log] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Self { code: output.status.code().unwrap(), stdout, log }.never_says("panicked")
    }

    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{self}");
        self
    }

    #[track_caller]
    pub fn prints(self, words: &str) -> Self {
        assert!(self.stdout.contains(words), "no {words:?} in stdout: {self}");
        self
    }

    #[track_caller]
    pub fn logs(self, words: &str) -> Self {
        assert!(self.log.contains(words), "no {words:?} in stderr: {self}");
        self
    }

    #[track_caller]
    pub fn never_says(self, words: &str) -> Self {
        assert!(!self.to_string().contains(words), "{words:?} in: {self}");
        self
    }

    /// It has printed nothing but an error that begins with these words.
    #[track_caller]
    pub fn fails(self, code: i32, words: &str) -> Self {
        assert!(self.stdout.is_empty() && self.log.starts_with(&format!("error: {words}")), "no error {words:?}: {self}");
        self.exits(code)
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "exit {}\n--- stdout\n{}--- stderr\n{}", self.code, self.stdout, self.log)
    }
}
