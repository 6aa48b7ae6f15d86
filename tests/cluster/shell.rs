//! Runs the program and scripts as processes.

use std::{
    path::Path,
    process::{Output, Stdio},
};

use control_plane::ControlPlane;
use serde_json::Value;
use tokio::process::Command;

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_noderotation");

/// The program without arguments. Another build shows how a test ends with an earlier version.
pub fn program_under_test() -> Command {
    Command::new(std::env::var_os("PROGRAM_UNDER_TEST").unwrap_or(PROGRAM.into()))
}

/// The program with these words as its arguments.
pub fn program(kubeconfig: &Path, words: &str) -> Command {
    let mut command = program_under_test();
    command.args(words.split(' ')).env("KUBECONFIG", kubeconfig);
    command.env("NODEROTATION_CADENCE", "2s"); // a test can override it with the flag
    command.env("NO_COLOR", "1").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// Runs a script in a folder, as an administrator would. It finds `kubectl`, and all in the subfolder `programs`.
pub fn bash(plane: &ControlPlane, folder: &Path, script: &str) -> Pass {
    Pass::of(bash_command(plane, folder, script).output().unwrap())
}

pub fn bash_command(plane: &ControlPlane, folder: &Path, script: &str) -> std::process::Command {
    let kubectl = plane.kubectl();
    let tools = Path::new(kubectl.get_program()).parent().unwrap().display();
    let mut bash = std::process::Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", script]).current_dir(folder);
    bash.envs(kubectl.get_envs().filter_map(|(name, value)| Some((name, value?))));
    bash.env("PATH", format!("{}/programs:{tools}:/usr/bin:/bin", folder.display()));
    bash
}

pub trait Finish {
    async fn finish(&mut self) -> Pass;
}

impl Finish for Command {
    async fn finish(&mut self) -> Pass {
        Pass::of(self.output().await.unwrap())
    }
}

/// The result of a pass, or of any other command.
#[derive(Debug)]
pub struct Pass {
    pub code: Option<i32>,
    pub log: String,
    pub stdout: String,
}

impl Pass {
    #[track_caller]
    pub fn succeeded(self) -> Self {
        assert_eq!(self.code, Some(0), "{}", self.said());
        self
    }

    /// Whether it failed because the API server was slow, as it is on a busy machine.
    pub fn was_late(&self) -> bool {
        let signs = [
            "timed out after",
            "deadline was exceeded",
            "deadline of the pass was exceeded",
            "it expires in less than",
            "two thirds of --deadline",
        ];
        self.code != Some(0) && signs.iter().any(|words| self.log.contains(words))
    }

    /// Both outputs.
    pub fn said(&self) -> String {
        format!("{}{}", self.log, self.stdout)
    }

    #[track_caller]
    pub fn assert_step(&self, pool: &str, action: &str, words: &str) {
        let summary = self.summary(pool);
        assert!(summary["action"] == action && summary["message"].as_str().unwrap().contains(words), "not {action}, {words:?}: {summary}");
    }

    /// The lines of the log. Each must be a JSON object.
    pub fn lines(&self) -> Vec<Value> {
        self.log.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
    }

    /// The log line with the summary of a pool.
    pub fn summary(&self, pool: &str) -> Value {
        let lines = self.lines();
        let mut of_pool = lines.into_iter().filter(|line| line["nodepool"] == pool && line["action"].is_string());
        let summary = of_pool.next().unwrap_or_else(|| panic!("no summary of {pool}:\n{}", self.log));
        assert!(of_pool.next().is_none(), "several summaries of {pool}:\n{}", self.log);
        summary
    }

    /// The result of a process that has ended.
    pub fn of(output: Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self { code: output.status.code(), log: text(&output.stderr), stdout: text(&output.stdout) }
    }
}
