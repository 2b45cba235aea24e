//! Notifications to systemd, received on a socket of the test.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Read as _, Write as _, pipe};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use expect_test::expect;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_collector::api::serve::LISTENING_ON;
use quorate_tests::{TIMEOUT, agent_binary, collector_binary, is_agent_ready};

/// The watchdog timeout, as in `WatchdogSec=3`. A ping is due every second.
pub(crate) const WATCHDOG: Duration = Duration::from_secs(3);

/// A stand-in for systemd's notification socket.
pub(crate) struct Systemd {
    socket: UnixDatagram,
    path: PathBuf,
}

impl Systemd {
    pub(crate) fn new(dir: &Path) -> Self {
        let path = dir.join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        Self { socket, path }
    }

    /// Sets the environment variables that systemd would set.
    pub(crate) fn runs(&self, command: &mut Command) {
        command
            .env("NOTIFY_SOCKET", &self.path)
            .env("WATCHDOG_USEC", WATCHDOG.as_micros().to_string());
    }

    /// The next notification, if one arrives in time.
    fn next(&self, within: Duration) -> Option<String> {
        let within = within.max(Duration::from_millis(1));
        self.socket.set_read_timeout(Some(within)).unwrap();
        let mut bytes = [0; 4096];
        let length = self.socket.recv(&mut bytes).ok()?;
        Some(String::from_utf8(bytes[..length].to_vec()).unwrap())
    }

    /// Waits for `word`. Returns all notifications up to and including it.
    pub(crate) fn expect(&self, word: &str) -> Vec<String> {
        let (begun, mut received) = (Instant::now(), Vec::new());
        loop {
            let left = TIMEOUT.saturating_sub(begun.elapsed());
            let Some(notification) = self.next(left) else {
                panic!("{word} did not come, but {received:?}");
            };
            received.push(notification);
            if received[received.len() - 1].contains(word) {
                return received;
            }
        }
    }

    /// Returns the status that the program reports after one more full round of its main loop.
    fn current_status(&self) -> String {
        let mut received: Vec<String> = std::iter::from_fn(|| self.next(Duration::ZERO)).collect();
        received.extend(self.expect("WATCHDOG=1"));
        received.extend(self.expect("WATCHDOG=1"));
        received
            .into_iter()
            .rfind(|notification| notification.starts_with("STATUS="))
            .unwrap()
    }

    /// Returns all notifications that arrive within this time.
    pub(crate) fn receive_for(&self, during: Duration) -> Vec<String> {
        let (begun, mut received) = (Instant::now(), Vec::new());
        while begun.elapsed() < during {
            received.extend(self.next(during.saturating_sub(begun.elapsed())));
        }
        received
    }

    /// Checks that watchdog pings keep arriving in time.
    pub(crate) fn expect_pings(&self, during: Duration) {
        let begun = Instant::now();
        while begun.elapsed() < during {
            let last = Instant::now();
            self.expect("WATCHDOG=1");
            assert!(last.elapsed() < WATCHDOG, "{:?}", last.elapsed());
        }
    }

    /// Checks that watchdog pings stop.
    fn expect_silence(&self) {
        let begun = Instant::now();
        while !self.receive_for(WATCHDOG).is_empty() {
            assert!(begun.elapsed() < TIMEOUT, "it goes on");
        }
    }
}

/// A program, with its standard error in a pipe of the test.
pub(crate) struct Running {
    pub(crate) child: Child,
    errors: BufReader<PipeReader>,
    writer: PipeWriter,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let (reader, writer) = pipe().unwrap();
        let child = command
            .stderr(writer.try_clone().unwrap())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let errors = BufReader::new(reader);
        Self {
            child,
            errors,
            writer,
        }
    }

    fn wait_for_line(&mut self, predicate: impl Fn(&str) -> bool) -> String {
        let mut lines = (&mut self.errors).lines().map(Result::unwrap);
        lines.find(|line| predicate(line)).unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).unwrap();
        kill(Pid::from_raw(pid), signal).unwrap();
    }

    /// Fills the unread stderr pipe, so that the next write blocks.
    fn block_stderr(&self) {
        let path = format!("/proc/self/fd/{}", self.writer.as_raw_fd());
        let mut filler: File = OpenOptions::new()
            .write(true)
            .custom_flags(nix::fcntl::OFlag::O_NONBLOCK.bits())
            .open(path)
            .unwrap();
        for size in [4096, 1] {
            while filler.write(&vec![b'x'; size]).is_ok() {}
        }
    }

    pub(crate) fn ends_well(mut self) {
        self.signal(Signal::SIGTERM);
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// An agent that runs directly on this machine.
fn agent(dir: &Path) -> Command {
    let state = dir.join("state");
    let config = dir.join("agent.toml");
    let text = format!(
        "state_dir = {state:?}\nsocket = {:?}\n[journal]\ndirectory = {:?}\n",
        dir.join("agent.sock"),
        dir.join("journal"),
    );
    write(&config, &text);
    fs::create_dir_all(&state).unwrap();
    let mut command = Command::new(agent_binary().unwrap());
    command.arg("run").arg("--config").arg(config);
    command
}

pub(crate) fn collector(dir: &Path, state: &Path, words: &[&str]) -> Command {
    let config = dir.join("collector.toml");
    let text = format!(
        "state_dir = {state:?}\nlisten = \"127.0.0.1:0\"\n[enrolment]\nlisten = \"127.0.0.1:0\"\n[http]\nlisten = \"127.0.0.1:0\"\n"
    );
    write(&config, &text);
    let mut command = Command::new(collector_binary().unwrap());
    command.args(words).arg("--config").arg(config);
    command
}

pub(crate) fn init(dir: &Path, state: &Path) {
    let made = collector(dir, state, &["init", "--address", "127.0.0.1"]).output();
    let made = made.unwrap();
    let stderr = String::from_utf8_lossy(&made.stderr);
    assert!(made.status.success(), "{stderr}");
}

#[test]
#[ignore = "needs root"]
fn agent_notifies_ready_watchdog_and_stopping() {
    let dir = tempfile::tempdir().unwrap();
    let systemd = Systemd::new(dir.path());
    let mut command = agent(dir.path());
    systemd.runs(&mut command);
    let mut running = Running::start(command);
    expect![[r#"
        READY=1
        STATUS=Reading this node for the first time
    "#]]
    .assert_eq(&systemd.expect("READY=1")[0]);
    let mut socket = UnixStream::connect(dir.path().join("agent.sock")).unwrap();
    socket.write_all(b"report\n").unwrap();
    let mut report = String::new();
    socket.read_to_string(&mut report).unwrap();
    assert!(report.contains("\"corosync\""), "{report}");
    running.wait_for_line(is_agent_ready);
    expect!["STATUS=Watching this node; not enrolled with any collector"]
        .assert_eq(systemd.current_status().trim_end());
    systemd.expect_pings(WATCHDOG);

    // A second agent on the same spool never becomes ready.
    let second_dir = tempfile::tempdir().unwrap();
    let second = Systemd::new(second_dir.path());
    let mut command = agent(dir.path());
    second.runs(&mut command);
    let mut second_running = Running::start(command);
    assert_eq!(second_running.child.wait().unwrap().code(), Some(3));
    assert_eq!(
        second.receive_for(Duration::from_millis(100)),
        Vec::<String>::new()
    );

    running.signal(Signal::SIGTERM);
    systemd.expect("STOPPING=1");
    running.ends_well();
}

#[test]
#[ignore = "needs root"]
fn blocked_agent_stops_watchdog_pings() {
    let dir = tempfile::tempdir().unwrap();
    let systemd = Systemd::new(dir.path());
    let mut command = agent(dir.path());
    systemd.runs(&mut command);
    let mut running = Running::start(command);
    running.wait_for_line(is_agent_ready);
    systemd.current_status();
    systemd.expect_pings(WATCHDOG);
    running.block_stderr();
    // Cause an error. Logging it to the full stderr pipe blocks the agent's main thread.
    write(&dir.path().join("state/enrolment"), "no directory");
    systemd.expect_silence();
}

#[test]
#[ignore = "needs root"]
fn collector_notifies_ready_reloading_and_stopping() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    init(dir.path(), &state);
    let systemd = Systemd::new(dir.path());
    let mut command = collector(dir.path(), &state, &["run"]);
    systemd.runs(&mut command);
    let mut running = Running::start(command);
    let before = systemd.expect("READY=1");
    expect!["STATUS=Reading the ledger"].assert_eq(before[0].trim_end());
    expect![[r#"
        READY=1
        STATUS=Waiting for the first node to join
    "#]]
    .assert_eq(before.last().unwrap());
    let line = running.wait_for_line(|line| line.contains(LISTENING_ON));
    let address = line.trim().rsplit(' ').next().unwrap();
    std::net::TcpStream::connect(address).unwrap();
    systemd.expect_pings(WATCHDOG);

    running.signal(Signal::SIGHUP);
    let reloading = systemd.expect("RELOADING=1");
    assert!(reloading.last().unwrap().contains("MONOTONIC_USEC="));
    expect![[r#"
        READY=1
        STATUS=Reloaded the configuration
    "#]]
    .assert_eq(systemd.expect("READY=1").last().unwrap());
    write(&dir.path().join("collector.toml"), "nonsense = 1\n");
    running.signal(Signal::SIGHUP);
    systemd.expect("RELOADING=1");
    expect![[r#"
        READY=1
        STATUS=Reload failed: see the log
    "#]]
    .assert_eq(systemd.expect("READY=1").last().unwrap());

    running.signal(Signal::SIGTERM);
    systemd.expect("STOPPING=1");
    running.ends_well();
}

#[test]
#[ignore = "needs root"]
fn failed_collector_never_reports_ready_and_blocked_one_stops_pings() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let systemd = Systemd::new(dir.path());
    let mut command = collector(dir.path(), &state, &["run"]);
    systemd.runs(&mut command);
    let mut running = Running::start(command);
    assert_eq!(running.child.wait().unwrap().code(), Some(3));
    let notification = systemd.receive_for(Duration::from_millis(100)).concat();
    assert!(!notification.contains("READY"), "{notification}");

    init(dir.path(), &state);
    let mut command = collector(dir.path(), &state, &["run"]);
    systemd.runs(&mut command);
    let running = Running::start(command);
    systemd.expect("READY=1");
    systemd.expect_pings(WATCHDOG);
    running.block_stderr();
    // Trigger a reload. Logging it to the full stderr pipe blocks the collector.
    running.signal(Signal::SIGHUP);
    systemd.expect_silence();
}
