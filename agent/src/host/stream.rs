//! Streams a running command's output line by line, for output that may be long.

use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsFd;
use std::process::{Child, ChildStderr, ChildStdout, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::command::{kill, spawn, wait_for_exit};
use super::file::is_not_found_error;
use crate::process::lock::locked;

/// Maximum amount of standard error that is kept.
const MAX_STDERR_BYTES: u64 = 4 << 10;
const BUFFER_BYTES: usize = 16 << 10;

/// A killed command that is still stuck on disk I/O. No new one starts until it exits.
#[derive(Debug, Clone, Default)]
pub(crate) struct StuckCommand(Arc<Mutex<Option<Child>>>);

impl StuckCommand {
    fn keep(&self, child: Child) {
        *self.child() = Some(child);
    }

    /// Returns whether the process still exists, and reaps it if it has exited.
    fn is_running(&self) -> bool {
        let mut stuck = self.child();
        if let Some(child) = stuck.as_mut()
            && !matches!(child.try_wait(), Ok(None))
        {
            *stuck = None;
        }
        stuck.is_some()
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        locked(&self.0)
    }
}

/// A running command. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct CommandStream {
    /// The child process. Always `Some` until the stream is dropped.
    child: Option<Child>,
    left_behind: StuckCommand,
    pub(crate) lines: BufReader<TimedPipe<ChildStdout>>,
    stderr: Option<TimedPipe<ChildStderr>>,
}

/// The result of a finished command.
#[derive(Debug)]
pub(crate) struct CommandEnd {
    pub(crate) is_success: bool,
    pub(crate) stderr: String,
    /// The exit code or the signal, in words.
    pub(crate) status: String,
}

impl CommandStream {
    /// Starts a command with a clean environment and without a shell. Returns `None` if it is not
    /// installed, and an error while the previous run is stuck. Reads fail after `silence` without
    /// output.
    pub(crate) fn start(
        path: &'static str,
        args: &[String],
        silence: Duration,
        left_behind: &StuckCommand,
    ) -> io::Result<Option<Self>> {
        if left_behind.is_running() {
            let why = "its previous run was killed, but still hangs on disk I/O";
            return Err(io::Error::other(why));
        }

        let mut child = match spawn(path, args, Stdio::null()) {
            Ok(child) => child,
            Err(error) if is_not_found_error(&error) => return Ok(None),
            Err(error) => return Err(error),
        };

        let (Some(stdout), stderr) = (child.stdout.take(), child.stderr.take()) else {
            if !kill(&mut child) {
                left_behind.keep(child);
            }
            return Err(io::Error::other("it was started without a pipe"));
        };

        let stdout = TimedPipe {
            pipe: stdout,
            silence,
        };
        Ok(Some(Self {
            child: Some(child),
            left_behind: left_behind.clone(),
            lines: BufReader::with_capacity(BUFFER_BYTES, stdout),
            stderr: stderr.map(|pipe| TimedPipe { pipe, silence }),
        }))
    }

    /// Returns the command's result. Call this after reading all lines.
    pub(crate) fn finish(mut self) -> io::Result<CommandEnd> {
        let mut stderr = Vec::new();
        if let Some(pipe) = self.stderr.take() {
            pipe.take(MAX_STDERR_BYTES).read_to_end(&mut stderr)?;
        }

        let status = match &mut self.child {
            Some(child) => wait_for_exit(child)?,
            None => None,
        };
        let Some(status) = status else {
            return Err(io::ErrorKind::TimedOut.into());
        };

        Ok(CommandEnd {
            is_success: status.success(),
            stderr: String::from_utf8_lossy(&stderr).trim().to_owned(),
            status: status.to_string(),
        })
    }
}

impl Drop for CommandStream {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take()
            && !kill(&mut child)
        {
            self.left_behind.keep(child);
        }
    }
}

/// A pipe with a read timeout.
#[derive(Debug)]
pub(crate) struct TimedPipe<P> {
    pipe: P,
    silence: Duration,
}

impl<P: Read + AsFd> Read for TimedPipe<P> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let timeout = PollTimeout::try_from(self.silence).unwrap_or(PollTimeout::MAX);
        let mut fds = [PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)];
        if poll(&mut fds, timeout)? == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.pipe.read(bytes)
    }
}

/// The result of [`read_line_limited`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct LineRead {
    /// The input has ended.
    pub(crate) is_last: bool,
    /// The line was discarded.
    pub(crate) is_too_long: bool,
}

/// Reads the next line without its newline. A line longer than `max_bytes` is discarded.
pub(crate) fn read_line_limited(
    lines: &mut impl BufRead,
    line: &mut Vec<u8>,
    max_bytes: usize,
) -> io::Result<LineRead> {
    line.clear();
    lines.take(max_bytes as u64 + 1).read_until(b'\n', line)?;
    let has_newline = line.pop_if(|last| *last == b'\n').is_some();

    let is_too_long = line.len() > max_bytes;
    if is_too_long {
        line.clear();
        lines.skip_until(b'\n')?;
    }
    Ok(LineRead {
        is_last: !has_newline && !is_too_long,
        is_too_long,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use expect_test::expect;

    use super::*;

    fn start(path: &'static str, args: &[&str], silence: Duration) -> Option<CommandStream> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        CommandStream::start(path, &args, silence, &StuckCommand::default()).unwrap()
    }

    #[test]
    fn command_without_output_times_out() {
        let begun = Instant::now();
        let mut stream = start("/bin/sleep", &["600"], Duration::from_millis(50)).unwrap();
        let error = stream.lines.read_line(&mut String::new()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(stream);
        assert!(begun.elapsed() < Duration::from_secs(300));
    }

    #[test]
    fn reports_exit_status_and_stderr() {
        let long = Duration::from_secs(60);
        assert!(start("/usr/bin/no-such-tool", &[], long).is_none());
        let mut stream = start("/bin/ls", &["/no/such/place"], long).unwrap();
        assert_eq!(stream.lines.read_line(&mut String::new()).unwrap(), 0);
        let ended = stream.finish().unwrap();
        assert!(!ended.is_success);
        assert!(ended.stderr.contains("No such file"), "{ended:?}");
    }

    #[test]
    fn stuck_command_prevents_a_new_run() {
        let long = Duration::from_secs(60);
        let left_behind = StuckCommand::default();
        let start = || CommandStream::start("/bin/true", &[], long, &left_behind);
        left_behind.keep(spawn("/bin/sleep", &["600"], Stdio::null()).unwrap());
        let error = start().unwrap_err();
        expect!["its previous run was killed, but still hangs on disk I/O"]
            .assert_eq(&error.to_string());
        assert!(start().is_err());
        if let Some(child) = left_behind.child().as_mut() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        assert!(start().unwrap().unwrap().finish().unwrap().is_success);
        assert!(!left_behind.is_running());
    }
}
