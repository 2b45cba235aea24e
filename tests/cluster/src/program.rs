//! A program running on a node, with its output readable line by line.

use std::io::{BufRead as _, BufReader, Read};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::clock::{TIMEOUT, wait_until};
use crate::container::Container;

/// The number of non-matching output lines to include in an error message.
const SHOWN: usize = 20;

/// A running program; it is killed when this is dropped.
#[derive(Debug)]
pub struct Program {
    pub stdout: Lines,
    pub stderr: Lines,
    /// The `nsenter` process that runs the program in its container and waits for it.
    holder: Child,
    pid: Pid,
    started: Instant,
}

impl Program {
    pub(crate) fn start(container: &Container, program: &str, args: &[&str]) -> Result<Self> {
        let mut command = container.command(program);
        command.args(args);
        Self::spawn(&mut command).with_context(|| format!("cannot run {program} in its node"))
    }

    fn spawn(command: &mut Command) -> Result<Self> {
        let started = Instant::now();
        let mut holder = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let stdout = holder.stdout.take().context("no standard output")?;
        let stderr = holder.stderr.take().context("no standard error")?;
        let (stdout, stderr) = (Lines::of(stdout), Lines::of(stderr));
        let of = Pid::from_raw(i32::try_from(holder.id())?);
        let pid = wait_until("a program to be started", TIMEOUT, || {
            if let Some(status) = holder.try_wait()? {
                bail!("it ended at once ({status}): {}", stderr.rest());
            }
            Ok(children(of)?.first().copied())
        })?;
        Ok(Self {
            stdout,
            stderr,
            holder,
            pid,
            started,
        })
    }

    /// Waits for the next JSON line on standard output that matches `predicate`.
    pub fn expect_line(&self, what: &str, predicate: impl Fn(&Value) -> bool) -> Result<Line> {
        let line = self.stdout.expect(what, TIMEOUT, |line| {
            line.json().is_some_and(|json| predicate(&json))
        });
        line.with_context(|| format!("standard error: {}", self.stderr.rest()))
    }

    /// Returns the pid as seen from the host.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Returns the time just before the program was started.
    #[must_use]
    pub fn started(&self) -> Instant {
        self.started
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill(self.pid, signal)
            .with_context(|| format!("{signal} cannot be sent to {}", self.pid))?;
        if signal == Signal::SIGCONT {
            // nsenter stops when its child stops, but does not continue with it.
            let holder = Pid::from_raw(i32::try_from(self.holder.id())?);
            kill(holder, signal).context("nsenter cannot be continued")?;
        }
        Ok(())
    }

    /// Waits for the program to exit.
    pub fn wait(mut self) -> Result<ExitStatus> {
        wait_until("a program to end", TIMEOUT, || {
            Ok(self.holder.try_wait()?)
        })
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Kill only if `nsenter` still runs. After it was reaped, the pid could have been reused.
        if matches!(self.holder.try_wait(), Ok(None)) {
            let _ = kill(self.pid, Signal::SIGKILL);
            let _ = self.holder.kill();
            let _ = self.holder.wait();
        }
    }
}

/// A program that runs outside any container; it is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct LocalProgram(pub(crate) Child);

impl LocalProgram {
    pub(crate) fn start(command: &mut Command) -> Result<Self> {
        let child = command.spawn();
        Ok(Self(child.with_context(|| {
            format!("cannot run {}", command.get_program().display())
        })?))
    }
}

impl Drop for LocalProgram {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a port of the loopback interface that is unused now.
pub(crate) fn free_port() -> Result<u16> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?
        .local_addr()?
        .port())
}

/// Returns the children of a process.
pub fn children(of: Pid) -> Result<Vec<Pid>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").context("/proc cannot be listed")? {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        // Skip processes that have exited meanwhile.
        let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else {
            continue;
        };
        // The name in parentheses can contain anything, including spaces and parentheses.
        let parent = stat
            .rsplit(')')
            .next()
            .and_then(|rest| rest.split_whitespace().nth(1))
            .and_then(|parent| parent.parse().ok());
        if parent == Some(of.as_raw()) {
            found.push(Pid::from_raw(pid));
        }
    }
    Ok(found)
}

/// A line and its arrival time.
#[derive(Debug, Clone)]
pub struct Line {
    pub arrived: Instant,
    pub text: String,
}

impl Line {
    #[must_use]
    pub fn json(&self) -> Option<Value> {
        serde_json::from_str(&self.text).ok()
    }
}

/// The lines of one output stream, read by a dedicated thread.
#[derive(Debug)]
pub struct Lines {
    lines: Receiver<Line>,
}

impl Lines {
    fn of(output: impl Read + Send + 'static) -> Self {
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in BufReader::new(output).split(b'\n') {
                let Ok(line) = line else { break };
                let line = Line {
                    arrived: Instant::now(),
                    text: String::from_utf8_lossy(&line).into_owned(),
                };
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Self { lines }
    }

    /// Waits for the next line that matches `predicate`, and discards those before it.
    pub fn expect(
        &self,
        what: &str,
        limit: Duration,
        predicate: impl Fn(&Line) -> bool,
    ) -> Result<Line> {
        let begun = Instant::now();
        let mut passed: Vec<String> = Vec::new();
        loop {
            let left = limit.saturating_sub(begun.elapsed());
            let why = match self.lines.recv_timeout(left) {
                Ok(line) if predicate(&line) => return Ok(line),
                Ok(line) => {
                    passed.push(line.text);
                    continue;
                }
                Err(RecvTimeoutError::Timeout) => {
                    format!("no line within {} s said", limit.as_secs())
                }
                Err(RecvTimeoutError::Disconnected) => "the program ended without saying".into(),
            };
            let last = passed.split_off(passed.len().saturating_sub(SHOWN));
            bail!("{why}: {what}; the last lines were:\n{}", last.join("\n"));
        }
    }

    /// Returns the lines that have arrived but were not consumed.
    #[must_use]
    pub fn rest(&self) -> String {
        let lines: Vec<String> = self.lines.try_iter().map(|line| line.text).collect();
        lines.join("\n")
    }
}
