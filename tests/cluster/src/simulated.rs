//! A real collector on the loopback interface, with the demo's simulated site. It needs no root.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::Value;
use xtask::shell;

use crate::binary::{collector_binary, fleet_binary, terminal_binary};
use crate::browser::Browser;
use crate::clock::{TIMEOUT, wait_until};
use crate::collector::connected_agents;
use crate::fault::DemoFault;
use crate::hook::Hook;
use crate::program::{LocalProgram, free_port};

const CONFIG: &str = "collector.toml";
const OPERATOR: &str = "operator.json";
const STATE: &str = "state";
/// The exit code of `quorate check` for GO.
const GO: i32 = 0;

/// The size of the simulated site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SiteSize {
    /// From 2 to 32.
    pub nodes: usize,
    /// Each node has four guests, and more if that is needed to reach this number.
    pub min_guests: usize,
}

impl SiteSize {
    pub const DEMO: Self = Self::of_nodes(8);

    #[must_use]
    pub const fn of_nodes(nodes: usize) -> Self {
        Self {
            nodes,
            min_guests: 0,
        }
    }
}

/// A running simulated cluster. Its programs end when it is dropped.
#[derive(Debug)]
pub struct SimulatedCluster {
    nodes: LocalProgram,
    _collector: LocalProgram,
    hook: Hook,
    page_port: u16,
    /// The last field, so that the programs have ended when it is removed.
    dir: tempfile::TempDir,
}

impl SimulatedCluster {
    /// Starts the healthy cluster, and waits until a reboot gets GO, which needs all nodes.
    pub fn start() -> Result<Self> {
        let cluster = Self::start_with(SiteSize::DEMO)?;
        cluster.wait_for_exit_code(&["check", "pve-03"], |code| code == GO)?;
        Ok(cluster)
    }

    /// Like `start`, as the demo shows it: with 30 days of history, a tested chat, and events that take
    /// as long as real ones.
    pub fn start_demo() -> Result<Self> {
        let cluster = Self::launch(SiteSize::DEMO, &["--delays"], |dir| {
            crate::past::write(dir, SiteSize::DEMO.nodes)
        })?;
        cluster.wait_for_exit_code(&["check", "pve-03"], |code| code == GO)?;

        // Until a receiver has accepted a message, every screen says that alerts go nowhere.
        shell::output(&mut cluster.cli_command(&["alerts", "test"])?)?;
        cluster.hook.forget();
        Ok(cluster)
    }

    /// Starts a healthy cluster of any size, and waits until all agents are connected.
    pub fn start_with(size: SiteSize) -> Result<Self> {
        Self::launch(size, &[], |_| Ok(()))
    }

    /// Starts a site that is described as those in `tests/sites` are.
    pub fn start_site(description: &str) -> Result<Self> {
        let size = SiteSize::of_nodes(site::Site::parse(description)?.nodes);
        Self::launch(size, &["--description", description], |_| Ok(()))
    }

    /// Calls `prepare` with the collector's state directory, and then starts the programs.
    fn launch(
        size: SiteSize,
        fleet_args: &[&str],
        prepare: fn(&Path) -> Result<()>,
    ) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for the collector")?;
        let (enrolment, page_port) = (format!("127.0.0.1:{}", free_port()?), free_port()?);
        let hook = Hook::listen_locally()?;
        configure(dir.path(), &enrolment, page_port, &hook)?;
        prepare(&dir.path().join(STATE))?;

        let log = fs::File::create(dir.path().join("log"))?;
        let running = LocalProgram::start(collector(dir.path(), &["run"])?.stderr(log))?;
        let count = size.nodes.to_string();
        let create = ["add", "token", "--uses", &count];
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
            .args(["--guests", &size.min_guests.to_string()])
            .args(fleet_args)
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let cluster = Self {
            nodes: LocalProgram::start(&mut fleet)?,
            _collector: running,
            hook,
            page_port,
            dir,
        };
        cluster.wait_for_agents(size.nodes)?;
        Ok(cluster)
    }

    fn wait_for_agents(&self, agents: usize) -> Result<()> {
        wait_until("all agents to connect", TIMEOUT, || {
            let output = self.cli_command(&["status", "--json"])?.output()?;
            let status = serde_json::from_slice(&output.stdout).unwrap_or_default();
            Ok((connected_agents(&status) == agents).then_some(()))
        })
    }

    /// Injects or repairs a fault.
    pub fn set(&mut self, fault: DemoFault, is_present: bool) -> Result<()> {
        self.play(fault.event(is_present))
    }

    /// Plays an event of the simulator, such as `change vlan-missing applied on pve-02`.
    pub fn play(&mut self, event: &str) -> Result<()> {
        let input = self.nodes.0.stdin.as_mut().context("no standard input")?;
        writeln!(input, "{event}").context("the simulated nodes have ended")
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

    /// Returns the chat's messages so far.
    #[must_use]
    pub fn chat(&self) -> Vec<String> {
        self.hook.chat()
    }

    /// The URL of a page, such as `/network`.
    #[must_use]
    pub fn url(&self, page: &str) -> String {
        format!("https://127.0.0.1:{}/quorate{page}", self.page_port)
    }

    pub fn login_link(&self) -> Result<String> {
        let link = shell::output(&mut self.cli_command(&["login", "--json"])?)?;
        let link: Value = serde_json::from_str(&link)?;
        let url = link.get("url").and_then(Value::as_str);
        Ok(url.context("the collector gives no login link")?.to_owned())
    }

    /// Opens a browser in which the operator is logged in.
    pub fn browser(&self) -> Result<Browser> {
        let browser = Browser::open_locally()?;
        browser.go_to(&self.login_link()?)?;
        browser.click("#login button")?;
        browser.wait_for("the start page", "!!document.getElementById('news')")?;
        Ok(browser)
    }
}

/// Writes the collector's configuration, and creates its state and an operator.
fn configure(dir: &Path, enrolment: &str, page_port: u16, hook: &Hook) -> Result<()> {
    let path = |name: &str| dir.join(name).display().to_string();
    let chat = hook.chat_receiver();
    let (state, port) = (path(STATE), free_port()?);
    let toml = format!(
        r#"state_dir = "{state}"
listen = "127.0.0.1:{port}"
[enrolment]
listen = "{enrolment}"
[http]
listen = ""
[web]
listen = "127.0.0.1:{page_port}"
[[switch]]
name = "sw-a"
servers = ["nas", "backup", "10.10.0.1"]
[[switch]]
name = "sw-b"
servers = ["nas", "backup", "10.10.0.1"]
[[dependency]]
service = "collector"
on = "external"
{chat}
[[route]]
to = ["chat"]
"#
    );
    fs::write(path(CONFIG), toml)?;
    shell::output(&mut collector(dir, &["init", "--address", "127.0.0.1"])?)?;
    let operator = path(OPERATOR);
    let add = ["add", "operator", "you", "--out", &operator];
    shell::output(&mut collector(dir, &add)?).map(drop)
}

fn collector(dir: &Path, words: &[&str]) -> Result<Command> {
    let mut collector = Command::new(collector_binary()?);
    collector.args(words).arg("--config").arg(dir.join(CONFIG));
    Ok(collector)
}
