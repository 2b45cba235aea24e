//! The environment for documented commands: three nodes, a collector machine and a spare machine.
//! Only what the containers lack is faked: `systemctl` starts and stops the unit's program,
//! and `ssh` does nothing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use quorate_collector::api::serve::{ENROLMENT_OPEN_ON, LISTENING_ON};
use quorate_tests::documents::Documented;
use quorate_tests::{
    CLUSTER_ID, Plan, Program, Rack, TIMEOUT, agent_binary, collector_binary, declaration,
    give_cluster_id, is_agent_ready, terminal_binary, wait_until,
};
use serde_json::Value;

use super::workspace;

const NODES: usize = 3;
const LINKS: usize = 2;
const TOKEN_MS: u32 = 2_000;
/// Machine names from the documents. A spare machine is the target when a collector moves.
const COLLECTOR: &str = "collector";
const OTHER: &str = "other";
const NODE: &str = "pve-01";
pub(super) const LEDGER: &str = "/var/lib/quorate/collector/collector.db";
const CONFIG: &str = "/etc/quorate/collector.toml";
/// The home directory for commands. Contains the repository's examples folder.
const HOME: &str = "/run/home";
const IDENTITY: &str = "/run/home/.config/quorate/identity.json";
/// The directory for installed programs, in every container.
const BIN: &str = "/run/documented";
const SSH: &str = "#!/bin/sh\nexit 0\n";
/// Commands that run until interrupted. They get Ctrl-C after a while and must have printed
/// something by then.
const FOLLOWS: [&str; 2] = ["quorate why --events -f", "quorate-agent run"];
const FOLLOWED_S: u32 = 8;
const HAPPENS: &str =
    "sleep 4; ip address add 192.0.2.1/32 dev lo; sleep 2; ip address del 192.0.2.1/32 dev lo";
/// The exit code of timeout(1) when it stopped the command.
const STOPPED: i32 = 124;

pub(super) struct Environment {
    rack: Rack,
    /// The programs that the units run, by machine and name.
    running: BTreeMap<(String, String), Program>,
    /// Placeholders in the documents, and their values here.
    filled_in: Vec<(String, String)>,
    /// The working directory of each machine after `cd`.
    cwd: BTreeMap<String, String>,
    site: String,
    /// The machine that currently hosts the collector.
    collector: &'static str,
}

impl Environment {
    pub(super) fn build() -> Result<Self> {
        let plan = Plan::new(NODES, LINKS).token_ms(TOKEN_MS).simulating_boot();
        let dependency = "[[dependency]]\nservice = \"collector\"\non = \"external\"\n";
        let site = format!("{}{dependency}", declaration(&plan));
        let mut rack = Rack::build(plan)?;
        give_cluster_id(&rack, CLUSTER_ID)?;
        rack.add_station(COLLECTOR)?;
        rack.add_station(OTHER)?;
        rack.wait_for_cluster()?;
        let environment = Self {
            rack,
            running: BTreeMap::new(),
            filled_in: Vec::new(),
            cwd: BTreeMap::new(),
            site,
            collector: COLLECTOR,
        };
        for place in environment.places() {
            environment.furnish(&place)?;
        }
        environment.write(COLLECTOR, CONFIG, &environment.site)?;
        environment.write(OTHER, CONFIG, &environment.site)?;
        environment.name_collector(COLLECTOR)?;
        Ok(environment)
    }

    fn places(&self) -> Vec<String> {
        let stations = [COLLECTOR, OTHER].map(str::to_owned);
        self.rack
            .nodes()
            .map(str::to_owned)
            .chain(stations)
            .collect()
    }

    fn furnish(&self, place: &str) -> Result<()> {
        let bin = self.rack.path(place, BIN)?;
        fs::create_dir_all(&bin)?;
        for program in [terminal_binary()?, agent_binary()?, collector_binary()?] {
            let name = program.file_name().context("a program has a name")?;
            std::os::unix::fs::symlink(&program, bin.join(name))?;
        }
        self.write(place, &format!("{BIN}/ssh"), SSH)?;
        fs::set_permissions(bin.join("ssh"), fs::Permissions::from_mode(0o755))?;
        fs::create_dir_all(self.rack.path(place, "/run/root")?)?;
        let home = self.rack.path(place, HOME)?;
        fs::create_dir_all(&home)?;
        std::os::unix::fs::symlink(workspace().join("facts"), home.join("facts"))?;
        // Create this directory, which always exists on Proxmox VE.
        fs::create_dir_all(self.rack.path(place, "/etc/pve/priv")?)?;
        Ok(())
    }

    fn write(&self, place: &str, path: &str, text: &str) -> Result<()> {
        let path = self.rack.path(place, path)?;
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir)?;
        }
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Makes the documented host name of the collector resolve to this machine everywhere.
    fn name_collector(&self, station: &str) -> Result<()> {
        let address = self.rack.address(station, 0)?;
        for place in self.places() {
            let hosts =
                format!("127.0.0.1 localhost\n{address} quorate.example collector.example\n");
            self.write(&place, "/etc/hosts", &hosts)?;
        }
        Ok(())
    }

    /// Replaces `words` with `here` in later commands.
    pub(super) fn fill_in(&mut self, words: &str, here: &str) {
        self.filled_in.push((words.to_owned(), here.to_owned()));
    }

    /// Runs Python code in which `c` is a connection to the collector's SQLite database.
    pub(super) fn ledger(&self, program: &str) -> Result<String> {
        let mut python = self.rack.command(COLLECTOR, "python3")?;
        let open = format!("import sqlite3; c = sqlite3.connect('{LEDGER}'); ");
        let output = python.args(["-c", &(open + program)]).output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) fn run_all(&mut self, all: &[Documented]) -> Result<()> {
        all.iter().try_for_each(|documented| self.run(documented))
    }

    pub(super) fn run(&mut self, documented: &Documented) -> Result<()> {
        println!("{documented}");
        let command = self.here(&documented.command);
        for place in self.whose(documented) {
            self.one(&place, &command)
                .with_context(|| format!("{documented}, on {place}"))?;
        }
        Ok(())
    }

    fn here(&self, command: &str) -> String {
        let mut here = command
            .replace("target/release/", "")
            .replace("/root/", "/run/root/");
        for (words, with) in &self.filled_in {
            here = here.replace(words, with);
        }
        here
    }

    /// Returns the machines on which this documented command is to run.
    fn whose(&self, documented: &Documented) -> Vec<String> {
        let of = |program: &str| documented.command.contains(program);
        let place = match documented.place.as_str() {
            "every node" => return self.rack.nodes().map(str::to_owned).collect(),
            "one node" => NODE,
            "root@pve-03:~" => "pve-03",
            "" if documented.is_root
                && (of("quorate-agent") || of("/run/quorate") || of("hostname")) =>
            {
                NODE
            }
            "" | COLLECTOR => self.collector,
            named => named,
        };
        vec![place.to_owned()]
    }

    fn one(&mut self, place: &str, command: &str) -> Result<()> {
        if let Some((first, rest)) = command.split_once(" && ")
            && first.starts_with("systemctl ")
        {
            self.one(place, first)?;
            return self.one(place, rest);
        }
        if let Some(words) = command.strip_prefix("systemctl ") {
            return words
                .split("; systemctl ")
                .try_for_each(|words| self.systemctl(place, words));
        }
        if let Some(dir) = command.strip_prefix("cd ") {
            self.cwd.insert(place.to_owned(), dir.to_owned());
            return Ok(());
        }
        let output = if follows(command) {
            // Cause an event for the command to print, because a healthy cluster produces none.
            let mut happens = self.rack.command(NODE, "sh")?;
            let mut happens = happens.args(["-c", HAPPENS]).spawn()?;
            let output = self.shell(place, command);
            happens.wait()?;
            output?
        } else {
            self.shell(place, command)?
        };
        let code = output.status.code();
        let printed = String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat())
            .into_owned();
        let is_fine = if command.starts_with("quorate check") {
            // Any verdict counts as success.
            matches!(code, Some(0..=2))
        } else if follows(command) {
            matches!(code, Some(0 | STOPPED)) && !output.stdout.is_empty()
        } else {
            code == Some(0)
        };
        ensure!(is_fine, "exit code {code:?}:\n{printed}");
        self.remember_output(place, command, &printed)
    }

    fn shell(&self, place: &str, command: &str) -> Result<Output> {
        let line = if follows(command) {
            format!("timeout -s INT {FOLLOWED_S} {command}")
        } else {
            command.to_owned()
        };
        let mut shell = self.rack.command(place, "sh")?;
        let path = std::env::var("PATH").unwrap_or_default();
        let cwd = self.cwd.get(place).map_or(HOME, String::as_str);
        shell
            .args(["-c", &format!("cd {cwd} && {line}")])
            .env("PATH", format!("{BIN}:{path}"))
            .env("HOME", HOME)
            .env_remove("QUORATE_IDENTITY");
        shell.output().context("sh cannot be run")
    }

    /// Remembers output that a person would copy into later commands.
    fn remember_output(&mut self, place: &str, command: &str, output: &str) -> Result<()> {
        if command.starts_with("quorate-collector init") {
            let mut words = output.split_whitespace();
            let token = words.find(|word| word.starts_with("quorate1_"));
            let token = token.context("init printed no token")?.to_owned();
            self.filled_in
                .retain(|(words, _)| !words.starts_with("quorate1_"));
            self.fill_in("quorate1_…", &token);
        }
        if place != OTHER && command.starts_with("quorate-collector backup") {
            let backup = "/run/root/quorate.tar";
            fs::copy(
                self.rack.path(place, backup)?,
                self.rack.path(OTHER, backup)?,
            )?;
        }
        if command.starts_with("quorate-collector restore") {
            // As documented, the new machine takes over the name, and the old one is stopped.
            self.systemctl(COLLECTOR, "stop quorate-collector")?;
            self.collector = OTHER;
            self.name_collector(OTHER)?;
        }
        Ok(())
    }

    fn systemctl(&mut self, place: &str, words: &str) -> Result<()> {
        let (verb, unit) = words.rsplit_once(' ').context("systemctl of nothing")?;
        let key = (place.to_owned(), unit.to_owned());
        let running = self.running.remove(&key);
        match verb {
            "stop" | "restart" => {
                if let Some(program) = running {
                    program.signal(Signal::SIGTERM)?;
                    program.wait()?;
                }
                if verb == "stop" {
                    return Ok(());
                }
            }
            "start" | "enable --now" => {
                if let Some(program) = running {
                    self.running.insert(key, program);
                    return Ok(());
                }
            }
            _ => bail!("nobody plays systemctl {verb}"),
        }
        match unit {
            "quorate-collector" | "quorate-agent" => {
                let program = self.start(place, unit)?;
                self.running.insert(key, program);
            }
            _ => bail!("there is no unit {unit}"),
        }
        Ok(())
    }

    fn start(&self, place: &str, unit: &str) -> Result<Program> {
        let program = self.rack.start(place, &format!("{BIN}/{unit}"), &["run"])?;
        let is_ready = |line: &quorate_tests::Line| {
            // For the first collector, wait until its enrolment port is open too. The test runs the
            // next command sooner than a person would.
            let listens = if self.running.is_empty() {
                ENROLMENT_OPEN_ON
            } else {
                LISTENING_ON
            };
            is_agent_ready(&line.text) || line.text.contains(listens)
        };
        program.stderr.expect("ready", TIMEOUT, is_ready)?;
        Ok(program)
    }

    /// Runs the collector for a few seconds, and returns its log.
    pub(super) fn brief_start(&self) -> Result<String> {
        const TIMED_OUT: i32 = 124;
        let output = self.shell(COLLECTOR, "timeout 5 quorate-collector run")?;
        ensure!(
            output.status.code() == Some(TIMED_OUT),
            "it ended: {output:?}"
        );
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Starts the agent on every node, as `quorate-agent join` does under systemd.
    pub(super) fn start_agents(&mut self) -> Result<()> {
        let nodes: Vec<String> = self.rack.nodes().map(str::to_owned).collect();
        for node in nodes {
            self.systemctl(&node, "start quorate-agent")?;
        }
        Ok(())
    }

    /// Waits until root on a node sees all nodes.
    pub(super) fn wait_for_all(&self) -> Result<()> {
        let mut last = String::new();
        let all = wait_until("all nodes to connect", TIMEOUT, || {
            let output = self.shell(NODE, "quorate status --json")?;
            last = String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat())
                .into_owned();
            let Ok(status) = serde_json::from_slice::<Value>(&output.stdout) else {
                return Ok(None);
            };
            let nodes = status
                .pointer("/clusters/0/nodes")
                .and_then(Value::as_array);
            let states = nodes
                .into_iter()
                .flatten()
                .filter_map(|node| node.get("agent_state"));
            Ok((states.filter(|it| *it == "connected").count() == NODES).then_some(()))
        });
        all.with_context(|| last)
    }

    /// Creates an operator identity on the collector's machine.
    pub(super) fn make_operator(&self, name: &str) -> Result<()> {
        let dir = Path::new(IDENTITY)
            .parent()
            .context("it lies in a folder")?;
        let add = format!(
            "mkdir -p {} && quorate-collector add operator {name} --out {IDENTITY}",
            dir.display()
        );
        let output = self.shell(COLLECTOR, &add)?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    /// Adds a receiver with this name that accepts every alert.
    pub(super) fn have_a_receiver(&self, name: &str) -> Result<()> {
        let add = format!(
            "quorate alerts add command name={name} program=/usr/bin/tee arguments=/run/alerts"
        );
        let refused = self.shell(NODE, &add)?;
        let advice = String::from_utf8_lossy(&refused.stderr);
        ensure!(
            advice.contains("ssh -t root@quorate.example"),
            "{refused:?}"
        );

        let output = self.shell(COLLECTOR, &add)?;
        ensure!(output.status.success(), "{output:?}");

        // A program counts as tested only once the service itself has run it.
        self.wait_for_alerts(&format!("Alerts go nowhere: {name} untested"))?;
        let output = self.shell(COLLECTOR, "quorate alerts test")?;
        ensure!(output.status.success(), "{output:?}");
        self.wait_for_alerts(&format!("Alerts: {name} ok"))
    }

    fn wait_for_alerts(&self, headline: &str) -> Result<()> {
        wait_until(headline, TIMEOUT, || {
            let listed = self.shell(NODE, "quorate alerts")?.stdout;
            Ok(listed.starts_with(headline.as_bytes()).then_some(()))
        })
    }

    /// Pulls a cable to open a problem. Its number replaces the example number in later commands.
    pub(super) fn have_a_problem(&mut self) -> Result<()> {
        self.rack.cut_cable("pve-02", 1)?;
        let number = wait_until("a problem", TIMEOUT, || {
            let output = self.shell(NODE, "quorate status --json")?;
            let answer: Value = serde_json::from_slice(&output.stdout)?;
            let first = answer.pointer("/clusters/0/problems/0/number");
            Ok(first.and_then(Value::as_u64))
        })?;
        self.fill_in("mute 12", &format!("mute {number}"));
        Ok(())
    }
}

fn follows(command: &str) -> bool {
    FOLLOWS.iter().any(|begin| command.starts_with(begin))
}
