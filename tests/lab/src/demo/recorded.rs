//! A real collector with three nodes that replay recorded reports, for users who cannot create
//! network namespaces.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_tests::{TIMEOUT, collector_binary, fleet_binary, terminal_binary, wait_until};
use serde_json::Value;

use super::DemoCluster;
use super::playground::{self, Breakable, Toggle};
use super::screen::Screen;

const NODES: &str = "3";

/// A child process that is killed on drop.
struct RunningProgram(Child);

impl Drop for RunningProgram {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct RecordedCluster {
    dir: tempfile::TempDir,
    enrolment: String,
    _collector: RunningProgram,
}

impl DemoCluster for RecordedCluster {
    fn ask(&self, words: &[&str]) -> Result<Command> {
        let mut quorate = Command::new(terminal_binary()?);
        quorate
            .args(words)
            .env("QUORATE_IDENTITY", self.file("operator.json"));
        Ok(quorate)
    }

    fn shell(&self) -> Result<Command> {
        let mut shell = Command::new("bash");
        shell.args(["--norc", "-i"]);
        shell.env("QUORATE_IDENTITY", self.file("operator.json"));
        Ok(shell)
    }
}

/// A recorded cluster can only be queried, not broken.
impl Breakable for RecordedCluster {
    fn toggles(&self) -> &[Toggle] {
        &[]
    }

    fn toggle(&mut self, key: &str) -> Result<()> {
        bail!("there is no {key}")
    }
}

impl RecordedCluster {
    /// The alerts that the simulated chat received, in order.
    fn received_messages(&self) -> Result<Vec<Value>> {
        let text = fs::read_to_string(self.file("told")).unwrap_or_default();
        let lines = text.lines().map(|line| Ok(serde_json::from_str(line)?));
        lines.collect()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Starts the simulated nodes, which run until the returned value is dropped.
    fn nodes(&self, more: &[&str]) -> Result<RunningProgram> {
        let mut fleet = Command::new(fleet_binary()?);
        fleet
            .args(["--agents", NODES, "--per-cluster", NODES, "--identities"])
            .arg(self.file("nodes"))
            .args(more)
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut fleet = RunningProgram(fleet.spawn().context("cannot run the recorded nodes")?);
        let output = fleet.0.stdout.take().context("no standard output")?;
        let mut lines = BufReader::new(output).lines();
        let all = lines.find(|line| {
            line.as_ref()
                .is_ok_and(|line| line.contains("\"all_answered\""))
        });
        ensure!(
            all.is_some(),
            "the recorded nodes did not reach the collector"
        );
        Ok(fleet)
    }
}

pub(super) fn play(screen: &Screen) -> Result<()> {
    let mut scene = set()?;
    let token = command(&scene, &["token", "create", "--uses", NODES])?;
    let token = token
        .split(|ch: char| ch.is_whitespace() || ch == '"')
        .find(|word| word.starts_with("quorate1_"))
        .context("there is no token")?;
    wait_until("the collector to take nodes", TIMEOUT, || {
        Ok(TcpStream::connect(&scene.enrolment).ok())
    })?;
    let nodes = scene.nodes(&["--enrolment", &scene.enrolment, "--token", token])?;
    screen.narrate("Three recorded nodes, and a collector:");
    screen.show(&scene, &["status"])?;
    screen.invite(&scene)?;
    screen.narrate("What would happen if something failed?");
    screen.show(&scene, &["risks"])?;
    screen.narrate("May a node be rebooted now? What was recorded says less than a living node, and what is not known is never a GO:");
    screen.show(&scene, &["check", "pve-03"])?;

    screen.narrate("Now cables are pulled out of bonds. The chat hears:");
    drop(nodes);
    let pulled = scene.nodes(&["--pull-cables"])?;
    let alert = wait_until("the message", TIMEOUT, || {
        Ok(scene.received_messages()?.first().cloned())
    })?;
    screen.chat(&alert);
    screen.show(&scene, &["incidents"])?;

    screen.narrate("They are in again. When all has been well for half a minute, it is over:");
    drop(pulled);
    let _nodes = scene.nodes(&[])?;
    let over = wait_until("the end", TIMEOUT, || {
        let is_end = |one: &&Value| one.get("kind").and_then(Value::as_str) == Some("over");
        Ok(scene.received_messages()?.iter().find(is_end).cloned())
    })?;
    screen.chat(&over);
    screen.show(&scene, &["status"])?;
    playground::play(screen, &mut scene)?;
    screen.narrate("Everything that was started ends with this program.");
    Ok(())
}

fn set() -> Result<RecordedCluster> {
    let dir = tempfile::tempdir().context("a directory for the collector")?;
    let path = |name: &str| dir.path().join(name);
    let (listen, enrolment, page) = (free_port()?, free_port()?, free_port()?);
    let chat = path("chat");
    fs::write(
        &chat,
        format!("#!/bin/sh\ncat >> '{}'\n", path("told").display()),
    )?;
    fs::set_permissions(&chat, fs::Permissions::from_mode(0o755))?;
    fs::create_dir(path("nodes"))?;
    let toml = format!(
        "state_dir = \"{}\"\nlisten = \"{listen}\"\n[enrolment]\nlisten = \"{enrolment}\"\n[http]\nlisten = \"\"\n\
         [web]\nlisten = \"{page}\"\n\
         [[receiver.command]]\nname = \"chat\"\nprogram = \"{}\"\n[[route]]\nto = [\"chat\"]\nrules = [\"bond-*\"]\n",
        path("state").display(),
        chat.display()
    );
    fs::write(path("collector.toml"), toml)?;
    run(dir.path(), &["init", "--address", "127.0.0.1"])?;
    let operator = path("operator.json");
    run(
        dir.path(),
        &[
            "operator",
            "add",
            "you",
            "--out",
            &operator.to_string_lossy(),
        ],
    )?;
    let mut collector = collector(dir.path(), &["run"])?;
    let log = fs::File::create(path("log"))?;
    let collector = RunningProgram(collector.stderr(log).spawn()?);
    Ok(RecordedCluster {
        enrolment,
        _collector: collector,
        dir,
    })
}

fn command(scene: &RecordedCluster, words: &[&str]) -> Result<String> {
    run(scene.dir.path(), words)
}

/// Runs a collector subcommand and returns its output.
fn run(dir: &Path, words: &[&str]) -> Result<String> {
    xtask::shell::output(&mut collector(dir, words)?)
}

fn collector(dir: &Path, words: &[&str]) -> Result<Command> {
    let mut collector = Command::new(collector_binary()?);
    collector
        .args(words)
        .arg("--config")
        .arg(dir.join("collector.toml"));
    Ok(collector)
}

/// A local address with an unused port.
fn free_port() -> Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
