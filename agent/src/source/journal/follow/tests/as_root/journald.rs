//! A real systemd-journald in its own journal namespace, started directly. Needs root and
//! `/etc/machine-id`, but no running systemd.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::Pid;

use crate::source::journal::follow::JournalSettings;
use crate::testing::wait_until;

const KMSG: &str = "/dev/kmsg";

static COUNT: AtomicU32 = AtomicU32::new(0);

/// A running journald. Dropping it stops the process and removes its files.
#[derive(Debug)]
pub(super) struct Journald {
    namespace: String,
    child: Child,
    /// A directory of links to the test binary. Running it through a link sets the process name.
    programs: tempfile::TempDir,
}

impl Journald {
    pub(super) fn start() -> Self {
        Self::start_with("")
    }

    /// Like `start`, with more lines for journald.conf.
    pub(super) fn start_with(more: &str) -> Self {
        Self::start_reading(more, Path::new(KMSG))
    }

    /// Like `start`, but the test writes the kernel's log.
    pub(super) fn start_with_kernel() -> (Self, Kernel) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kmsg");
        nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
        let pipe = File::options().read(true).write(true).open(&path).unwrap();
        // Each read then returns one record, as from the kernel.
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_DIRECT)).unwrap();

        let journald = Self::start_reading("ReadKMsg=yes\n", &path);
        (
            journald,
            Kernel {
                pipe,
                lines: 0,
                _dir: dir,
            },
        )
    }

    fn start_reading(more: &str, kernel_log: &Path) -> Self {
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let namespace = format!("quorate-test-{}-{count}", std::process::id());
        let settings = conf_dir(&namespace);
        std::fs::create_dir_all(&settings).unwrap();
        // Set a retention limit, which keeps journald from exiting after 30 s without input.
        let text = "[Journal]\nStorage=volatile\nRateLimitIntervalSec=0\nRuntimeMaxFileSize=1M\n\
                    RuntimeMaxUse=400M\nRuntimeMaxFiles=1000\nForwardToSyslog=no\n\
                    MaxRetentionSec=1day\n";
        std::fs::write(settings.join("test.conf"), [text, more].concat()).unwrap();
        let mut journald = Self {
            child: spawn(&namespace, kernel_log),
            namespace,
            programs: tempfile::tempdir().unwrap(),
        };
        journald.wait_for_socket();
        journald
    }

    fn wait_for_socket(&mut self) {
        let sender = UnixDatagram::unbound().unwrap();
        wait_until(|| {
            assert_eq!(
                self.child.try_wait().unwrap(),
                None,
                "/lib/systemd/systemd-journald ended; it needs root and /etc/machine-id"
            );
            sender.connect(self.socket()).is_ok()
        });
    }

    pub(super) fn settings(&self) -> JournalSettings {
        JournalSettings {
            namespace: Some(self.namespace.clone()),
            ..JournalSettings::default()
        }
    }

    pub(super) fn namespace(&self) -> &str {
        &self.namespace
    }

    pub(super) fn socket(&self) -> PathBuf {
        Path::new("/run/systemd")
            .join(format!("journal.{}", self.namespace))
            .join("socket")
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        let dirs = self.settings().dirs();
        let entries = dirs.iter().filter_map(|dir| std::fs::read_dir(dir).ok());
        entries
            .flatten()
            .map(|entry| entry.unwrap().path())
            .collect()
    }

    /// Returns a command that runs one test of this binary as a process called `name`.
    pub(super) fn program(&self, name: &str, test: &str) -> Command {
        let path = self.programs.path().join(name);
        if !path.exists() {
            std::os::unix::fs::symlink(std::env::current_exe().unwrap(), &path).unwrap();
        }
        let mut command = Command::new(path);
        command
            .args(["--exact", test, "--nocapture", "--test-threads=1"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    /// Logs lines as the program `name` and waits until they are readable.
    pub(super) fn log_lines(&self, name: &str, lines: &[String]) {
        let mut program = self.program(
            name,
            "source::journal::follow::tests::as_root::child_writes_lines",
        );
        let status = program
            .env("QUORATE_SPEAKS_TO", self.socket())
            .env("QUORATE_SPEAKS_AS", name)
            .env("QUORATE_SPEAKS", lines.join("\n"))
            .status();
        assert!(status.unwrap().success());
        let Some(last) = lines.last() else { return };
        wait_until(|| self.holds(name, last));
    }

    pub(super) fn holds(&self, name: &str, line: &str) -> bool {
        let mut journalctl = Command::new("/usr/bin/journalctl");
        let namespace = format!("--namespace={}", self.namespace);
        let output = journalctl
            .args([namespace.as_str(), "-o", "cat", "-n", "1", "-t", name])
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap().trim() == line
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id() as i32), signal).unwrap();
    }

    /// Rotates the active journal file.
    pub(super) fn rotate(&self) {
        self.signal(Signal::SIGUSR2);
    }

    pub(super) fn stop(&mut self) {
        self.signal(Signal::SIGTERM);
        self.child.wait().unwrap();
    }

    pub(super) fn start_again(&mut self) {
        self.child = spawn(&self.namespace, Path::new(KMSG));
        self.wait_for_socket();
    }
}

impl Drop for Journald {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        for dir in self.settings().dirs() {
            let _ = std::fs::remove_dir_all(dir);
        }
        let _ = std::fs::remove_dir_all(conf_dir(&self.namespace));
        let _ = std::fs::remove_dir_all(self.socket().parent().unwrap());
    }
}

/// A pipe that a journald takes for the kernel's log.
pub(super) struct Kernel {
    pipe: File,
    lines: u64,
    _dir: tempfile::TempDir,
}

impl Kernel {
    pub(super) fn log_error(&mut self, text: &str) {
        self.log(3, text);
    }

    pub(super) fn log(&mut self, priority: u8, text: &str) {
        self.lines += 1;
        let record = format!("{priority},{},0,-;{text}\n", self.lines);
        self.pipe.write_all(record.as_bytes()).unwrap();
    }
}

fn conf_dir(namespace: &str) -> PathBuf {
    Path::new("/run/systemd").join(format!("journald@{namespace}.conf.d"))
}

fn spawn(namespace: &str, kernel_log: &Path) -> Child {
    // The cgroup namespace hides the unit that runs the tests, whose lines the agent would ignore.
    Command::new("unshare")
        .args(["--cgroup", "--mount", "sh", "-c"])
        .arg(r#"[ "$0" = /dev/kmsg ] || mount --bind "$0" /dev/kmsg; exec /lib/systemd/systemd-journald "$1""#)
        .arg(kernel_log)
        .arg(namespace)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("unshare (Debian package util-linux) is needed")
}

pub(super) fn send(sender: &UnixDatagram, name: &str, message: &str) {
    let datagram = format!("SYSLOG_IDENTIFIER={name}\nPRIORITY=6\nMESSAGE={message}\n");
    sender.send(datagram.as_bytes()).unwrap();
}

/// Waits until the parent closes this process's standard input.
pub(super) fn wait_for_end_of_input() {
    let _ = std::io::stdin().read_to_end(&mut Vec::new());
}
