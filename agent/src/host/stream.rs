//! Streams a running command's output line by line, for output that may be long.

use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsFd;
use std::process::{Child, ChildStderr, ChildStdout};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::command::{end, spawn};
use super::file::is_absence;

/// Maximum amount of standard error that is kept.
const MAX_COMPLAINT_BYTES: u64 = 4 << 10;
const BUFFER_BYTES: usize = 16 << 10;

/// A killed command that is still stuck on disk I/O. No new one starts until it exits.
#[derive(Debug, Clone, Default)]
pub(crate) struct StuckCommand(Arc<Mutex<Option<Child>>>);

impl StuckCommand {
    fn keep(&self, child: Child) {
        *self.place() = Some(child);
    }

    /// Returns whether the process still exists, and reaps it if it has exited.
    fn is_running(&self) -> bool {
        let mut place = self.place();
        let is_running = |child: &mut Child| matches!(child.try_wait(), Ok(None));
        if !place.as_mut().is_some_and(is_running) {
            *place = None;
        }
        place.is_some()
    }

    fn place(&self) -> MutexGuard<'_, Option<Child>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running command. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct CommandStream {
    /// The child process. Always `Some` until the stream is dropped.
    child: Option<Child>,
    left_behind: StuckCommand,
    pub(crate) lines: BufReader<TimedPipe<ChildStdout>>,
    complaints: Option<TimedPipe<ChildStderr>>,
}

/// The result of a finished command.
#[derive(Debug)]
pub(crate) struct CommandEnd {
    pub(crate) well: bool,
    /// The command's standard error.
    pub(crate) complaint: String,
    /// The exit code or the signal, in words.
    pub(crate) how: String,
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
        let mut child = match spawn(path, args) {
            Ok(child) => child,
            Err(error) if is_absence(&error) => return Ok(None),
            Err(error) => return Err(error),
        };
        let pipes = (child.stdout.take(), child.stderr.take());
        let (Some(out), complaints) = pipes else {
            if end(&mut child) {
                left_behind.keep(child);
            }
            return Err(io::Error::other("it was started without a pipe"));
        };
        let timed = |pipe| TimedPipe { pipe, silence };
        Ok(Some(Self {
            child: Some(child),
            left_behind: left_behind.clone(),
            lines: BufReader::with_capacity(BUFFER_BYTES, timed(out)),
            complaints: complaints.map(|pipe| TimedPipe { pipe, silence }),
        }))
    }

    /// Returns the command's result. Call this after reading all lines.
    pub(crate) fn ended(mut self) -> io::Result<CommandEnd> {
        let mut complaint = Vec::new();
        if let Some(pipe) = self.complaints.take() {
            pipe.take(MAX_COMPLAINT_BYTES).read_to_end(&mut complaint)?;
        }
        let status = match &mut self.child {
            Some(child) => super::command::ended(child)?,
            None => None,
        };
        let Some(status) = status else {
            return Err(io::ErrorKind::TimedOut.into());
        };
        Ok(CommandEnd {
            well: status.success(),
            complaint: String::from_utf8_lossy(&complaint).trim().to_owned(),
            how: status.to_string(),
        })
    }
}

impl Drop for CommandStream {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take()
            && end(&mut child)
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
        let mut waited_for = [PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)];
        if poll(&mut waited_for, timeout)? == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.pipe.read(bytes)
    }
}

/// Reads the next line without its newline. A line longer than `max_bytes` is discarded. Returns
/// whether the input ended, and whether the line was within the limit.
pub(crate) fn take_line(
    lines: &mut impl BufRead,
    line: &mut Vec<u8>,
    max_bytes: usize,
) -> io::Result<(bool, bool)> {
    line.clear();
    let mut whole = true;
    loop {
        let buffer = match lines.fill_buf() {
            Ok(buffer) => buffer,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        if buffer.is_empty() {
            return Ok((true, whole));
        }
        let mut pieces = buffer.splitn(2, |byte| *byte == b'\n');
        let piece = pieces.next().unwrap_or_default();
        let line_ends = pieces.next().is_some();
        if whole && line.len() + piece.len() <= max_bytes {
            line.extend_from_slice(piece);
        } else {
            whole = false;
            line.clear();
        }
        let used = piece.len() + usize::from(line_ends);
        lines.consume(used);
        if line_ends {
            return Ok((false, whole));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufRead as _;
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
        let ended = stream.ended().unwrap();
        assert!(!ended.well);
        assert!(ended.complaint.contains("No such file"), "{ended:?}");
    }

    #[test]
    fn stuck_command_prevents_a_new_run() {
        let long = Duration::from_secs(60);
        let left_behind = StuckCommand::default();
        let start = || CommandStream::start("/bin/true", &[], long, &left_behind);
        left_behind.keep(spawn("/bin/sleep", &["600".to_owned()]).unwrap());
        let error = start().unwrap_err();
        expect!["its previous run was killed, but still hangs on disk I/O"]
            .assert_eq(&error.to_string());
        assert!(start().is_err());
        if let Some(child) = left_behind.place().as_mut() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        assert!(start().unwrap().unwrap().ended().unwrap().well);
        assert!(!left_behind.is_running());
    }
}
