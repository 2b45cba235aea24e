//! Runs the agent's predefined commands without a shell, with a clean environment and a deadline.
//! Also defines the names under which `quorate-agent capture` stores their output.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command as Process, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::file::{MAX_TEXT_BYTES, into_text, is_not_found_error};
use super::hang_guard::{StuckProcess, open_with_shared_lock};
use super::timeouts::{Resource, Timeouts};
use super::{CEPH, COROSYNC, HostError};
use crate::process::wait::poll_until;

/// First interval for polling whether a tool has exited. It usually exits right after closing its
/// pipes.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of polls for the exit of a killed tool.
const MAX_POLLS_AFTER_KILL: u32 = 10;
const CHUNK_BYTES: usize = 16 << 10;

/// A predefined command that the agent may run: its absolute path, its fixed arguments, and how to
/// find its output in a capture directory.
#[derive(Debug)]
pub(crate) struct HostCommand {
    pub(crate) path: &'static str,
    pub(crate) args: &'static [&'static str],
    /// Keywords that identify this command's output files in a capture directory. A file of this
    /// program matches if its name contains one of them, or if the list is empty. For example,
    /// `addr` matches both `ip_addr` and `ip_-j_-d_addr`.
    pub(crate) words: &'static [&'static str],
}

impl HostCommand {
    /// Returns the output's file name in a capture: program and arguments, joined with `_`.
    pub(crate) fn capture_name(&self) -> String {
        let mut name = self.program().to_owned();
        for arg in self.args {
            // The fields and matches of journalctl would make the name too long.
            if *arg == "--output-fields" {
                break;
            }
            name.push('_');
            name.push_str(&arg.replace('/', "%"));
        }
        name
    }

    pub(crate) fn program(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    /// Returns the resource that this command waits for. It is never a mount: on a busy node, a
    /// tool can miss its deadline although the files that it reads answer at once.
    pub(super) fn resource(&self) -> Resource {
        match self.program() {
            CEPH => Resource::named(CEPH),
            program if program.starts_with("corosync-") => Resource::named(COROSYNC),
            _ => Resource::named(self.path),
        }
    }

    /// Returns whether the captured file `name` holds the output of this command or of a variant of
    /// it.
    pub(super) fn matches_captured_file(&self, name: &str) -> bool {
        let mut words = file_name_words(name);
        words.next() == Some(self.program())
            && (self.words.is_empty() || words.any(|word| self.words.contains(&word)))
    }
}

/// Splits a captured output's name into its words: `ip_-j_addr.json` gives `ip`, `-j`, `addr`.
pub(crate) fn file_name_words(name: &str) -> impl Iterator<Item = &str> {
    name.strip_suffix(".txt")
        .or(name.strip_suffix(".json"))
        .unwrap_or(name)
        .split(['_', ' '])
}

/// The output of a tool.
#[derive(Debug)]
pub(crate) struct ToolOutput {
    pub(super) bytes: Vec<u8>,
    /// The tool exited with code 0.
    pub(crate) is_success: bool,
    /// Standard output had not even a blank line.
    pub(crate) is_silent: bool,
}

impl ToolOutput {
    pub(crate) fn text(self) -> String {
        into_text(self.bytes)
    }
}

/// Whether the agent's lack of privileges can have caused this error, which the real daemon would not get.
pub(crate) fn is_denial(error: &str) -> bool {
    let denials = [
        "Permission denied",
        "Operation not permitted",
        "Read-only file system",
    ];
    denials.iter().any(|denial| error.contains(denial))
}

/// Runs a command. Returns `None` if it is not installed.
///
/// If standard output is empty, standard error is returned instead. The parser decides whether the
/// output is an error ("Cannot initialize QUORUM service"), regardless of the exit code.
pub(super) fn run<S: AsRef<OsStr>>(
    program: &str,
    args: &[S],
    input: Option<File>,
    resource: &Resource,
    timeouts: &Timeouts,
) -> Result<Option<ToolOutput>, HostError> {
    let Some(permit) = timeouts.lane(resource).acquire() else {
        return Err(HostError::Hangs {
            what: program.to_owned(),
            on: resource.name.clone(),
        });
    };
    let Some(slot) = timeouts.acquire_slot() else {
        return Err(HostError::Busy {
            what: program.to_owned(),
        });
    };
    permit.restart_timer();

    // The lane's file is empty. As standard input, it stays locked until the command has exited.
    let input = input.or_else(|| open_with_shared_lock(permit.lock_file()?));
    let input = input.map_or_else(Stdio::null, Stdio::from);
    let mut child = match spawn(program, args, input) {
        Ok(child) => child,
        Err(error) if is_not_found_error(&error) => return Ok(None),
        Err(error) => return Err(run_error(program, error)),
    };

    let error = match collect_output(&mut child, Instant::now() + timeouts.command_deadline()) {
        Ok(Some((output, status))) => return check_output(program, output, status).map(Some),
        Ok(None) => HostError::Deadline {
            what: program.to_owned(),
            after: timeouts.command_deadline(),
        },
        Err(error) => run_error(program, error),
    };

    let is_stuck = !kill(&mut child);
    permit.release_after_failure(is_stuck.then(|| StuckProcess::new(child, Some(slot))));
    Err(error)
}

/// Returns the output of a tool that has exited, unless it may be incomplete.
fn check_output(
    program: &str,
    output: RawOutput,
    status: ExitStatus,
) -> Result<ToolOutput, HostError> {
    if let Some(signal) = status.signal() {
        let error = io::Error::other(format!("it was killed by signal {signal}"));
        return Err(run_error(program, error));
    }

    let RawOutput { stdout, stderr } = output;
    if stdout.len() as u64 > MAX_TEXT_BYTES {
        return Err(HostError::TooLarge {
            path: program.into(),
        });
    }

    let is_silent = stdout.is_empty();
    let is_blank = stdout.trim_ascii().is_empty();
    Ok(ToolOutput {
        bytes: if is_blank { stderr } else { stdout },
        is_success: status.success(),
        is_silent,
    })
}

pub(super) fn run_error(program: &str, source: io::Error) -> HostError {
    HostError::Run {
        command: program.to_owned(),
        source,
    }
}

/// Starts a command in its own process group, so that its children can be killed with it. It runs
/// in `/`, because the caller's directory may be on a hanging file system.
pub(super) fn spawn<S: AsRef<OsStr>>(path: &str, args: &[S], input: Stdio) -> io::Result<Child> {
    Process::new(path)
        .args(args)
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("LC_ALL", "C")
        .current_dir("/")
        .process_group(0)
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
}

/// A tool's stdout and stderr, each truncated to one byte more than the size limit. The rest is
/// read and discarded, so that the tool can exit.
#[derive(Debug, Default)]
struct RawOutput {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

/// Collects a tool's output until it exits. Returns `None` on timeout. The output is complete only
/// when the pipes are closed, also by any child that inherited them.
fn collect_output(
    child: &mut Child,
    until: Instant,
) -> io::Result<Option<(RawOutput, ExitStatus)>> {
    let (mut out, mut err) = (child.stdout.take(), child.stderr.take());
    let pipes = [out.as_ref().map(AsFd::as_fd), err.as_ref().map(AsFd::as_fd)];
    for pipe in pipes.into_iter().flatten() {
        fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    }

    let mut output = RawOutput::default();
    while out.is_some() || err.is_some() {
        if Instant::now() >= until {
            return Ok(None);
        }
        let pipes = [out.as_ref().map(AsFd::as_fd), err.as_ref().map(AsFd::as_fd)];
        let open = pipes.into_iter().flatten();
        let mut fds = Vec::from_iter(open.map(|pipe| PollFd::new(pipe, PollFlags::POLLIN)));
        poll_until(&mut fds, until)?;
        read_chunk(&mut out, &mut output.stdout)?;
        read_chunk(&mut err, &mut output.stderr)?;
    }

    let mut pause = FIRST_POLL_INTERVAL;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some((output, status)));
        }
        if Instant::now() >= until {
            return Ok(None);
        }
        thread::sleep(pause);
        pause = MAX_POLL_INTERVAL.min(pause * 2);
    }
}

/// Reads one chunk from a pipe, and drops the pipe if it is closed. Reading only one chunk keeps a
/// tool that writes forever from starving the other pipe or the deadline check.
fn read_chunk(pipe: &mut Option<impl io::Read>, bytes: &mut Vec<u8>) -> io::Result<()> {
    let Some(open) = pipe else { return Ok(()) };
    let mut chunk = [0; CHUNK_BYTES];
    match open.read(&mut chunk) {
        Ok(0) => *pipe = None,
        Ok(count) => {
            let room = (MAX_TEXT_BYTES as usize + 1).saturating_sub(bytes.len());
            bytes.extend(chunk.iter().take(count.min(room)));
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Waits briefly for a tool that has closed its pipes. Returns `None` if it does not exit.
pub(super) fn wait_for_exit(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    for _ in 0..MAX_POLLS_AFTER_KILL {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        thread::sleep(MAX_POLL_INTERVAL);
    }
    Ok(None)
}

/// Kills a tool and its process group, then polls briefly for its exit. Returns `false` if it is
/// still there: it is stuck in the kernel, and waiting for it would hang too.
pub(super) fn kill(child: &mut Child) -> bool {
    // Ignore errors: the processes may have exited already.
    if let Ok(group) = i32::try_from(child.id()) {
        let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
    }
    let _ = child.kill();

    !matches!(wait_for_exit(child), Ok(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDR: HostCommand = HostCommand {
        path: "/usr/sbin/ip",
        args: &["-j", "-d", "addr"],
        words: &["addr", "address"],
    };

    #[test]
    fn captured_file_name_is_matched_by_program_and_keyword() {
        assert_eq!(ADDR.capture_name(), "ip_-j_-d_addr");
        for name in [
            "ip_-j_-d_addr",
            "ip_addr",
            "ip_-d_-s_addr_show",
            "ip_-j_addr.json",
            "ip addr",
        ] {
            assert!(ADDR.matches_captured_file(name), "{name}");
        }
        for name in ["ip_-j_-d_link", "ipaddr", "bridge_addr", "ip"] {
            assert!(!ADDR.matches_captured_file(name), "{name}");
        }
    }

    fn ask(path: &'static str, args: &'static [&str], timeouts: &Timeouts) -> Asked {
        let command = HostCommand {
            path,
            args,
            words: &[],
        };
        let output = run(
            command.path,
            command.args,
            None,
            &Resource::named(path),
            timeouts,
        )?;
        Ok(output.map(|output| output.bytes))
    }

    type Asked = Result<Option<Vec<u8>>, HostError>;

    fn one_minute_timeouts() -> Timeouts {
        Timeouts::new(Duration::from_secs(60))
    }

    #[test]
    fn missing_command_returns_none() {
        let missing = ask("/usr/sbin/no-such-tool", &[], &one_minute_timeouts());
        assert!(missing.unwrap().is_none());
    }

    #[test]
    fn stderr_is_used_if_stdout_is_empty() {
        let output = ask("/bin/ls", &["/no/such/place"], &one_minute_timeouts());
        let output = String::from_utf8(output.unwrap().unwrap()).unwrap();
        assert!(output.contains("No such file or directory"), "{output}");
    }

    #[test]
    fn output_is_read_in_full_up_to_the_size_and_time_limits() {
        let long = ask("/usr/bin/seq", &["200000"], &one_minute_timeouts());
        assert!(long.unwrap().unwrap().ends_with(b"\n200000\n"));
        let endless = ask(
            "/usr/bin/head",
            &["-c", "40M", "/dev/zero"],
            &one_minute_timeouts(),
        );
        assert!(matches!(endless, Err(HostError::TooLarge { .. })));
        let never = ask(
            "/usr/bin/yes",
            &[],
            &Timeouts::new(Duration::from_millis(300)),
        );
        assert!(matches!(never, Err(HostError::Deadline { .. })));
    }

    #[test]
    fn runs_with_clean_environment_in_root_directory() {
        let environment = ask("/usr/bin/env", &[], &one_minute_timeouts())
            .unwrap()
            .unwrap();
        let environment = String::from_utf8(environment).unwrap();
        let mut lines: Vec<&str> = environment.lines().collect();
        lines.sort_unstable();
        assert_eq!(
            lines,
            ["LC_ALL=C", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"],
            "{environment}"
        );
        let dir = ask("/bin/pwd", &[], &one_minute_timeouts())
            .unwrap()
            .unwrap();
        assert_eq!(dir, b"/\n");
    }

    #[test]
    fn orphan_process_that_keeps_the_pipes_open_is_killed() {
        // The shell ends at once; the sleep that it leaves behind holds the pipes.
        const ORPHAN: &[&str] = &["-c", "echo half; sleep 4711 & exit 0"];
        let timeouts = Timeouts::new(Duration::from_millis(500));
        let began = Instant::now();
        let asked = ask("/bin/sh", ORPHAN, &timeouts);
        assert!(
            matches!(asked, Err(HostError::Deadline { .. })),
            "{asked:?}"
        );
        assert!(began.elapsed() < Duration::from_secs(60));
        while is_running(&["sleep", "4711"]) {
            assert!(began.elapsed() < Duration::from_secs(60));
            thread::sleep(MAX_POLL_INTERVAL);
        }
        // The timed-out command must not block the next one.
        assert!(
            ask("/bin/sh", &["-c", "echo whole"], &timeouts)
                .unwrap()
                .is_some()
        );
    }

    fn is_running(arguments: &[&str]) -> bool {
        let arguments = arguments.join("\0") + "\0";
        let processes = std::fs::read_dir("/proc").unwrap();
        processes.flatten().any(|process| {
            std::fs::read(process.path().join("cmdline"))
                .is_ok_and(|found| found == arguments.as_bytes())
        })
    }
}
