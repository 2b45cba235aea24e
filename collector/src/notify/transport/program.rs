//! Runs an operator's program with a timeout and without a shell.
//!
//! The program does not inherit the collector's environment, which can contain secrets. It runs in
//! its own process group, so that killing it also kills its children.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command as Process};
use tokio::time::timeout;

use crate::notify::{ChatAnswer, ProgramCall};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to keep reading after the program exits. Another process can hold its output open.
const OUTPUT_GRACE: Duration = Duration::from_millis(500);
const MAX_OUTPUT_BYTES: usize = 4 * 1_024;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs the program with the alert on standard input, and returns its exit code and output.
pub(super) async fn deliver(
    command: &ProgramCall,
    time_limit: Duration,
) -> Result<ChatAnswer, String> {
    let mut child = Process::new(&command.program)
        .args(&command.arguments)
        .env_clear()
        .env("PATH", PATH)
        .envs(&command.environment)
        .current_dir("/")
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot start the program: {error}"))?;
    let group = ProcessGroup::new(&child);

    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let input = child.stdin.take();
    let reading = async {
        tokio::join!(
            read_output(stdout, &mut output),
            read_output(stderr, &mut errors)
        )
    };
    let ending = async {
        if let Some(mut input) = input {
            // The program does not have to read its input. Only its exit code counts.
            let _ = input.write_all(command.input.as_bytes()).await;
        }
        child.wait().await
    };

    let ended = timeout(time_limit, with_remaining_output(ending, reading)).await;
    let status = match ended {
        Ok(Ok(status)) => status,
        Ok(Err(error)) => return Err(format!("cannot wait for the program: {error}")),
        Err(_) => {
            return Err(format!(
                "the program ran longer than {} s",
                time_limit.as_secs()
            ));
        }
    };
    group.disarm();

    output.extend_from_slice(&errors);
    output.truncate(MAX_OUTPUT_BYTES);
    // Report death by a signal as shells do.
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    let status = code
        .and_then(|code| u16::try_from(code).ok())
        .unwrap_or(u16::MAX);
    Ok(ChatAnswer::new(status, String::from_utf8_lossy(&output)))
}

/// Drives `reading` until `ending` completes, and for up to `OUTPUT_GRACE` after that.
async fn with_remaining_output<T, U>(
    ending: impl Future<Output = T>,
    reading: impl Future<Output = U>,
) -> T {
    tokio::pin!(ending, reading);
    tokio::select! {
        ended = &mut ending => {
            // A timeout loses only the output of processes that outlive the program.
            let _ = timeout(OUTPUT_GRACE, &mut reading).await;
            ended
        }
        // The program closed its output but is still running.
        _ = &mut reading => ending.await,
    }
}

/// Reads the pipe to its end and stores the first `MAX_OUTPUT_BYTES`.
async fn read_output(pipe: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(mut pipe) = pipe else { return };
    let mut buffer = [0; 1_024];
    while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
        let room = MAX_OUTPUT_BYTES.saturating_sub(kept.len());
        kept.extend(buffer.iter().take(count.min(room)));
    }
}

/// Kills the program's process group when dropped, unless the program exited by itself.
#[derive(Debug)]
struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    fn new(child: &Child) -> Self {
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        Self(id.map(Pid::from_raw))
    }

    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // Ignore the error: the process group may already be gone.
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}
