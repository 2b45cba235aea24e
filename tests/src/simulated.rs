//! A real collector on the loopback interface, with the demo's simulated site. It needs no root.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::Value;
use xtask::shell;

use crate::binary::{collector_binary, fleet_binary, terminal_binary};
use crate::browser::Browser;
use crate::clock::{TIMEOUT, wait_until};
use crate::program::{LocalProgram, free_port};

const NODES: usize = 8;
const CONFIG: &str = "collector.toml";
const OPERATOR: &str = "operator.json";
const ALERTS: &str = "alerts";
/// The exit code of `quorate check` for GO.
const GO: i32 = 0;

/// Something that can be wrong with the demo's site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    SwitchOff,
    CablePulled,
    NodeOff,
    VlanMissing,
    MtuWrong,
    BootBroken,
}

impl Fault {
    /// Returns the simulator's event that causes the fault, or the one that repairs it.
    pub(crate) fn event(self, is_present: bool) -> &'static str {
        let [cause, repair] = match self {
            Self::SwitchOff => ["switch sw-b loses power", "switch sw-b gets power"],
            Self::CablePulled => ["cable pve-03/eno3 cut", "cable pve-03/eno3 mended"],
            Self::NodeOff => ["node pve-05 loses power", "node pve-05 gets power"],
            Self::VlanMissing => [
                "change vlan-missing applied on pve-04",
                "change vlan-missing reverted on pve-04",
            ],
            Self::MtuWrong => [
                "change storage-mtu applied on pve-06",
                "change storage-mtu reverted on pve-06",
            ],
            Self::BootBroken => [
                "upgrade of pve-07 is interrupted",
                "upgrade of pve-07 is offered",
            ],
        };
        if is_present { cause } else { repair }
    }
}

/// A running simulated cluster. Its programs end when it is dropped.
#[derive(Debug)]
pub struct SimulatedCluster {
    nodes: LocalProgram,
    _collector: LocalProgram,
    page_port: u16,
    /// The last field, so that the programs have ended when it is removed.
    dir: tempfile::TempDir,
}

impl SimulatedCluster {
    /// Starts the healthy cluster, and waits until a reboot gets GO, which needs all nodes.
    pub fn start() -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for the collector")?;
        let (enrolment, page_port) = (format!("127.0.0.1:{}", free_port()?), free_port()?);
        configure(dir.path(), &enrolment, page_port)?;
        let log = fs::File::create(dir.path().join("log"))?;
        let running = LocalProgram::start(collector(dir.path(), &["run"])?.stderr(log))?;
        let count = NODES.to_string();
        let create = ["token", "create", "--uses", &count];
        let printed = shell::output(&mut collector(dir.path(), &create)?)?;
        let mut words = printed.split(|letter: char| letter.is_whitespace() || letter == '"');
        let token = words.find(|word| word.starts_with("quorate1_"));
        wait_until("the collector to accept nodes", TIMEOUT, || {
            Ok(TcpStream::connect(&enrolment).ok())
        })?;
        let mut fleet = Command::new(fleet_binary()?);
        fleet
            .args(["--site", "--agents", &count, "--enrolment", &enrolment])
            .args(["--token", token.context("there is no token")?])
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let cluster = Self {
            nodes: LocalProgram::start(&mut fleet)?,
            _collector: running,
            page_port,
            dir,
        };
        cluster.wait_for_exit_code(&["check", "pve-03"], |code| code == GO)?;
        Ok(cluster)
    }

    /// Injects or repairs a fault.
    pub fn set(&mut self, fault: Fault, is_present: bool) -> Result<()> {
        let line = fault.event(is_present);
        let input = self.nodes.0.stdin.as_mut().context("no standard input")?;
        writeln!(input, "{line}").context("the simulated nodes have ended")
    }

    /// The file of the operator, for `QUORATE_IDENTITY`.
    #[must_use]
    pub fn operator(&self) -> PathBuf {
        self.dir.path().join(OPERATOR)
    }

    /// A `quorate` command with these arguments, run as the operator.
    pub fn cli_command(&self, words: &[&str]) -> Result<Command> {
        let mut quorate = Command::new(terminal_binary()?);
        quorate.args(words).env("QUORATE_IDENTITY", self.operator());
        Ok(quorate)
    }

    /// Runs a `quorate` command until `is_wanted` accepts its exit code.
    pub fn wait_for_exit_code(&self, words: &[&str], is_wanted: fn(i32) -> bool) -> Result<()> {
        let mut last = String::new();
        let done = wait_until(&format!("`quorate {}`", words.join(" ")), TIMEOUT, || {
            let output = self.cli_command(words)?.output()?;
            last = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            Ok(output.status.code().is_some_and(is_wanted).then_some(()))
        });
        done.with_context(|| format!("the last answer was: {last}"))
    }

    /// Waits for the first alert that `is_wanted` accepts.
    pub fn wait_for_alert(&self, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        wait_until("the alert", TIMEOUT, || {
            let text = fs::read_to_string(self.dir.path().join(ALERTS)).unwrap_or_default();
            // The last line can still be incomplete.
            let mut alerts = text
                .lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok());
            Ok(alerts.find(&is_wanted))
        })
    }

    /// The URL of a page, such as `/map`.
    #[must_use]
    pub fn url(&self, page: &str) -> String {
        format!("https://127.0.0.1:{}/quorate{page}", self.page_port)
    }

    /// Opens a browser in which the operator is logged in.
    pub fn browser(&self) -> Result<Browser> {
        let link = shell::output(&mut self.cli_command(&["login", "--json"])?)?;
        let link: Value = serde_json::from_str(&link)?;
        let url = link.get("url").and_then(Value::as_str);
        let browser = Browser::open_locally()?;
        browser.go_to(url.context("the collector gives no login link")?)?;
        browser.click("#login button")?;
        browser.wait_for("the start page", "!!document.getElementById('news')")?;
        Ok(browser)
    }
}

/// Writes the collector's configuration, and creates its state and an operator.
fn configure(dir: &Path, enrolment: &str, page_port: u16) -> Result<()> {
    let path = |name: &str| dir.join(name).display().to_string();
    let chat = path("chat");
    fs::write(&chat, format!("#!/bin/sh\ncat >> '{}'\n", path(ALERTS)))?;
    fs::set_permissions(&chat, fs::Permissions::from_mode(0o755))?;
    let (state, port) = (path("state"), free_port()?);
    let toml = format!(
        r#"state_dir = "{state}"
listen = "127.0.0.1:{port}"
[enrolment]
listen = "{enrolment}"
[http]
listen = ""
[web]
listen = "127.0.0.1:{page_port}"
[[dependency]]
service = "collector"
on = "external"
[[receiver.command]]
name = "chat"
program = "{chat}"
[[route]]
to = ["chat"]
"#
    );
    fs::write(path(CONFIG), toml)?;
    shell::output(&mut collector(dir, &["init", "--address", "127.0.0.1"])?)?;
    let operator = path(OPERATOR);
    let add = ["operator", "add", "you", "--out", &operator];
    shell::output(&mut collector(dir, &add)?).map(drop)
}

fn collector(dir: &Path, words: &[&str]) -> Result<Command> {
    let mut collector = Command::new(collector_binary()?);
    collector.args(words).arg("--config").arg(dir.join(CONFIG));
    Ok(collector)
}
