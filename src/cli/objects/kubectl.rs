//! Runs `kubectl kustomize` on a directory that a stranger may have written, as in the CI job of a pull request.

use std::{
    io::{self, Read},
    path::Path,
    process::{Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use noderotation_core::api::safe_text::{one_line, without_secrets};

/// The time limit of a build. kustomize has none for a remote file.
const LIMIT: Duration = Duration::from_secs(120);
/// The number of characters that are quoted from the error of a build.
const QUOTED: usize = 400;

/// Returns what kubectl builds, or why there is no output. `folder` is absolute, so that it is taken for neither a flag nor a URL.
pub(super) fn kustomize(folder: &Path) -> Result<Vec<u8>, String> {
    let mut kubectl = Command::new("kubectl");
    // kustomize hands the `ref` of a remote base to git unchecked. Over SSH or a path, `--upload-pack` there names a program.
    kubectl.arg("kustomize").arg(folder).env("GIT_ALLOW_PROTOCOL", "https").env("GIT_TERMINAL_PROMPT", "0");
    output_within(kubectl, LIMIT)
}

/// Returns the standard output of kubectl if it succeeds in time, and otherwise why it didn't.
fn output_within(mut kubectl: Command, limit: Duration) -> Result<Vec<u8>, String> {
    let started = kubectl.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => "kubectl is not installed".into(),
        _ => format!("kubectl can't be started ({error})"),
    })?;
    let (stdout, stderr) = (read_in_background(child.stdout.take()), read_in_background(child.stderr.take()));
    let Ok(output) = stdout.recv_timeout(limit) else {
        let _has_ended = child.kill().and_then(|()| child.wait());
        return Err(format!("kubectl has not finished in {} seconds, as when the server of a remote base stalls", limit.as_secs()));
    };
    if child.wait().is_ok_and(|status| status.success()) {
        return Ok(output);
    }
    Err(format!("kubectl failed ({})", quote_error(&stderr.recv_timeout(limit).unwrap_or_default())))
}

/// Returns a channel that gets the contents of a pipe once that is closed.
fn read_in_background(pipe: Option<impl Read + Send + 'static>) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe?.read_to_end(&mut bytes).ok()?;
        sender.send(bytes).ok()
    });
    receiver
}

/// Returns the end of kubectl's error, which has the cause. The URL of a remote base may contain a token.
fn quote_error(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    // Warnings about deprecated fields come first.
    let words = text.lines().filter(|line| !line.starts_with("# Warning")).flat_map(str::split_whitespace);
    let words = Vec::from_iter(words.map(|word| if word.contains(['/', '@']) { without_secrets(word) } else { word.into() })).join(" ");
    let error = one_line(words.trim_start_matches("error: "));
    match error.char_indices().rev().nth(QUOTED) {
        Some((start, _)) => format!("…{}", &error[start..]),
        None => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_that_stalls_is_ended() {
        let mut stalling = Command::new("sleep");
        stalling.arg("3600");
        assert!(output_within(stalling, Duration::from_millis(1)).unwrap_err().starts_with("kubectl has not finished in "));
    }

    #[test]
    fn the_end_of_a_long_error_is_quoted() {
        let quoted = quote_error(format!("error: {}no such file", "accumulating resources: ".repeat(100)).as_bytes());
        assert!(quoted.starts_with('…') && quoted.ends_with("resources: no such file"), "{quoted}");
    }
}
