//! A child process that ends with us. It is killed when its `Process` is dropped. If this process ends in another way,
//! the kernel kills it (`setpriv --pdeathsig`, because the system call itself needs unsafe code).

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use crate::error::{Attempt, Error};

/// The length of a log that is shown after a failure.
const LOG_TAIL_BYTES: usize = 4_000;

/// A running program of the control plane.
#[derive(Debug)]
pub(crate) struct Process {
    program: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `binary` with only these `arguments` and this `environment`. Its output goes to `folder/PROGRAM.log`.
    pub(crate) fn start(binary: &Path, folder: &Path, arguments: &[String], environment: &[(&str, String)]) -> Result<Process, Error> {
        let program = binary.file_name().unwrap_or_default().display().to_string();
        let log = folder.join(format!("{program}.log"));
        let output = File::options().create(true).append(true).open(&log);
        let output = output.attempt(format!("write {}", log.display()))?;
        let errors = output.try_clone().attempt(format!("write {}", log.display()))?;
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .arg(binary)
            .args(arguments)
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "GOMAXPROCS"))
            .env("HOME", folder)
            .env("TMPDIR", folder)
            .env("GOGC", "400") // memory is there, and processor time is short
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .process_group(0); // so that a Ctrl-C at the terminal reaches us alone, and we end the others in order
        let child = spawn(command).attempt(format!("start {program}"))?;
        Ok(Process { program, child, log })
    }

    /// The id of the process.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns an error with the end of the log if the process has ended.
    pub(crate) fn still_running(&mut self) -> Result<(), Error> {
        match self.child.try_wait().attempt(format!("wait for {}", self.program))? {
            Some(status) => Err(Error(format!("{} ended with {status}; the end of its log:\n{}", self.program, self.log_tail()))),
            None => Ok(()),
        }
    }

    /// Sends SIGKILL, and doesn't wait. The API server ignores gentler signals while etcd is gone.
    pub(crate) fn kill(&mut self) {
        let _already_gone = self.child.kill();
    }

    /// Sends SIGSTOP. The shell's `kill` needs no further package.
    pub(crate) fn suspend(&self) -> Result<(), Error> {
        let status = Command::new("sh").args(["-c", &format!("kill -STOP {}", self.id())]).status()?;
        if status.success() { Ok(()) } else { Err(Error(format!("{} can't be suspended: {status}", self.program))) }
    }

    /// The end of the log.
    pub(crate) fn log_tail(&self) -> String {
        let log = std::fs::read(&self.log).unwrap_or_default();
        let start = log.len().saturating_sub(LOG_TAIL_BYTES);
        String::from_utf8_lossy(&log[start..]).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        let _already_gone = self.child.wait();
    }
}

/// Waits until a program is ready, as long as it runs. The time limit is for a busy machine.
pub(crate) async fn started(
    what: &str,
    mut runs: impl FnMut() -> Result<(), Error>,
    is_ready: impl AsyncFn() -> bool,
) -> Result<(), Error> {
    let begun = Instant::now();
    while !is_ready().await {
        runs()?;
        if begun.elapsed() > Duration::from_secs(90) {
            return Err(Error(format!("{what} is not ready after {:.0?}", begun.elapsed())));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

type Order = (Command, Sender<io::Result<Child>>);

/// Starts the child from a thread that lives as long as this process. The kernel kills the child when the *thread* that
/// started it ends, and worker threads of a runtime end earlier than the process.
fn spawn(command: Command) -> Result<Child, Error> {
    static SPAWNER: OnceLock<Sender<Order>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, orders) = channel::<Order>();
        std::thread::spawn(move || {
            for (mut command, answer) in orders {
                let _caller_gave_up = answer.send(command.spawn());
            }
        });
        sender
    });
    let (answer, child) = channel();
    spawner.send((command, answer))?;
    Ok(child.recv()??)
}
