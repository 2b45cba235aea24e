//! A journal for a test node: Debian's systemd-journald in the node's container, and programs that
//! log to it continuously.

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::binary::own_binary;
use crate::clock::{TIMEOUT, wait_until};
use crate::container::MOUNT_SOURCE;
use crate::program::Program;
use crate::rack::Rack;

const JOURNALD: &str = "/lib/systemd/systemd-journald";
const SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/run/systemd/journal/dev-log";
const CGROUPS: &str = "/sys/fs/cgroup";
const SETTINGS: &str = "/etc/systemd/journald.conf.d";

/// A running journald; its files are gone when the node loses its power.
#[derive(Debug)]
pub struct Journal {
    _running: Program,
}

impl Journal {
    pub fn start(rack: &Rack, node: &str) -> Result<Self> {
        let settings = rack.path(node, SETTINGS)?;
        std::fs::create_dir_all(&settings)?;
        let text = "[Journal]\nStorage=volatile\nRateLimitIntervalSec=0\nRuntimeMaxFileSize=1M\n\
                    RuntimeMaxUse=400M\nRuntimeMaxFiles=1000\nForwardToSyslog=no\nReadKMsg=no\n";
        std::fs::write(settings.join("rack.conf"), text)?;
        // journald does not start without control groups.
        let mut mount = rack.command(node, "mount")?;
        let mounted = mount
            .args(["-t", "cgroup2", MOUNT_SOURCE, CGROUPS])
            .output()?;
        let stderr = String::from_utf8_lossy(&mounted.stderr);
        ensure!(mounted.status.success(), "{CGROUPS} of {node}: {stderr}");
        // The namespace hides the unit that runs the tests, whose lines the agent would ignore.
        let running = rack.start(node, "unshare", &["--cgroup", JOURNALD])?;
        let socket = rack.path(node, SOCKET)?;
        wait_until("journald to listen", TIMEOUT, || {
            Ok(socket.exists().then_some(()))
        })?;
        Ok(Self { _running: running })
    }

    /// Logs a warning as root, under the name of `program`.
    pub fn log(rack: &Rack, node: &str, program: &str, message: &str) -> Result<()> {
        let mut logger = rack.command(node, "logger")?;
        logger.args(["--socket-errors=on", "--socket", SYSLOG_SOCKET]);
        logger.args(["-p", "daemon.warning", "-t", program, "--", message]);
        ensure!(logger.status()?.success(), "logger failed on {node}");
        Ok(())
    }
}

/// Extracts the line number from a journal event's JSON. Returns `None` if the event was not logged
/// by the program named `speaker`.
pub fn spoken(json: &str, speaker: &str) -> Result<Option<u64>> {
    let entry: Value = serde_json::from_str(json)?;
    let text = |key| entry.get(key).and_then(Value::as_str);
    if text("identifier") != Some(speaker) {
        return Ok(None);
    }
    let message = text("message").context("a line without a message")?;
    let number = message.rsplit(' ').next().unwrap_or_default();
    let number = number.parse().with_context(|| message.to_owned())?;
    Ok(Some(number))
}

/// A program on a node that writes numbered lines to its journal: `NAME 1`, `NAME 2` and so on.
#[derive(Debug)]
pub struct Speaker {
    program: Program,
    name: String,
}

impl Speaker {
    /// Starts the logging program with the process name `name`. The agent reads only the lines of
    /// certain names.
    pub fn start(rack: &Rack, node: &str, name: &str) -> Result<Self> {
        Self::say(rack, node, name, &[])
    }

    /// Like `start`, but the program writes about 2,000 lines per second.
    pub fn start_hurried(rack: &Rack, node: &str, name: &str) -> Result<Self> {
        Self::say(rack, node, name, &["hurried"])
    }

    /// Like `start`, but the program writes `lines` lines within about a second, and then no more.
    pub fn start_flood(rack: &Rack, node: &str, name: &str, lines: u64) -> Result<Self> {
        Self::say(rack, node, name, &[&lines.to_string()])
    }

    fn say(rack: &Rack, node: &str, name: &str, how: &[&str]) -> Result<Self> {
        let binary = own_binary("speaker")?;
        let words = [&[name, SOCKET], how].concat();
        let program = rack.start(node, &binary.to_string_lossy(), &words)?;
        Ok(Self {
            program,
            name: name.to_owned(),
        })
    }

    /// Waits until a program started with `start_flood` has written all its lines.
    pub fn wait_for_all(&self) -> Result<()> {
        let is_all = |line: &crate::program::Line| line.text == "all written";
        let line = self.program.stdout.expect("all lines", TIMEOUT, is_all);
        line.map(drop)
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Stops the logging program and returns the number of its last line.
    pub fn stop(self) -> Result<u64> {
        self.program.signal(Signal::SIGTERM)?;
        let written = |line: &crate::program::Line| line.text.starts_with("written: ");
        let line = self
            .program
            .stdout
            .expect("how many lines", TIMEOUT, written)?;
        let number = line.text.trim_start_matches("written: ");
        number.parse().context("no number of lines")
    }
}
