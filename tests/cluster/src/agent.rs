//! Controls the agent on a node of the test cluster: enrols, starts, kills and restarts it.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use serde_json::Value;

use crate::binary::agent_binary;
use crate::clock::TIMEOUT;
use crate::collector::Collector;
use crate::journal::Journal;
use crate::program::Program;
use crate::rack::Rack;

const SOCKET: &str = "/run/quorate/agent.sock";
const CONFIG: &str = "/etc/quorate/agent.toml";
const PVE: &str = "/etc/pve";

/// Installs one Proxmox VE cluster CA, with `uuid` in its subject, on all test nodes. Each node
/// also gets a key certified by that CA.
pub fn give_cluster_id(rack: &Rack, uuid: &str) -> Result<()> {
    let each = rack.nodes().map(|node| rack.path(node, PVE));
    let each = each.collect::<Result<Vec<_>>>()?;
    let [first, others @ ..] = each.as_slice() else {
        return Ok(());
    };
    std::fs::create_dir_all(first)?;
    write_pve_keys(first, rack.nodes(), uuid)?;
    for pve in others {
        std::fs::create_dir_all(pve)?;
        let mut copy = Command::new("cp");
        copy.arg("-R")
            .args(["pve-root-ca.pem", "nodes"].map(|name| first.join(name)));
        ensure!(
            copy.arg(pve).status()?.success(),
            "cannot write {}",
            pve.display()
        );
    }
    Ok(())
}

/// Writes the identity files that Proxmox VE has below `/etc/pve`: the CA, and a certificate and
/// key for each node.
pub fn write_pve_keys<'a>(
    pve: &Path,
    nodes: impl Iterator<Item = &'a str>,
    uuid: &str,
) -> Result<()> {
    let mut params = CertificateParams::new(Vec::new())?;
    let name = &mut params.distinguished_name;
    name.push(DnType::CommonName, "Proxmox Virtual Environment");
    name.push(DnType::OrganizationalUnitName, uuid);
    name.push(DnType::OrganizationName, "PVE Cluster Manager CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate()?;
    std::fs::write(pve.join("pve-root-ca.pem"), params.self_signed(&key)?.pem())?;
    let issuer = Issuer::new(params, key);
    for node in nodes {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new([node.to_owned()])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let own = pve.join("nodes").join(node);
        std::fs::create_dir_all(&own)?;
        let certificate = params.signed_by(&key, &issuer)?;
        std::fs::write(own.join("pve-ssl.pem"), certificate.pem())?;
        std::fs::write(own.join("pve-ssl.key"), key.serialize_pem())?;
    }
    Ok(())
}

/// The agent of one node.
#[derive(Debug)]
pub struct Agent {
    node: String,
    running: Option<Program>,
}

impl Agent {
    /// Enrols an agent without starting it. `enrolment` is the address of the collector's enrolment
    /// listener.
    pub fn join(rack: &Rack, node: &str, enrolment: &str, token: &str) -> Result<Self> {
        let agent = Self {
            node: node.to_owned(),
            running: None,
        };
        agent.join_also(rack, enrolment, token)?;
        Ok(agent)
    }

    /// Enrols and starts an agent on every node, each with its own journal.
    pub fn on_every_node(rack: &Rack, collector: &Collector) -> Result<Vec<(Journal, Self)>> {
        let invitation = collector.token(rack, &[])?;
        let mut agents = Vec::new();
        for node in rack.nodes() {
            let journal = Journal::start(rack, node)?;
            let mut agent = Self::join(rack, node, &invitation.enrolment, &invitation.token)?;
            agent.start(rack)?;
            agents.push((journal, agent));
        }
        Ok(agents)
    }

    /// Builds `quorate-agent join` for this `program`, with the token on its standard input.
    pub fn join_command(
        rack: &Rack,
        node: &str,
        program: &str,
        enrolment: &str,
        token: &str,
    ) -> Result<Command> {
        let (input, mut writer) = std::io::pipe()?;
        writeln!(writer, "{token}")?;
        let mut join = rack.command(node, program)?;
        join.args(["join", enrolment]).stdin(input);
        Ok(join)
    }

    /// Enrols this agent with an additional collector.
    pub fn join_also(&self, rack: &Rack, enrolment: &str, token: &str) -> Result<()> {
        let joined = Self::join_command(
            rack,
            &self.node,
            &agent_binary()?.to_string_lossy(),
            enrolment,
            token,
        )?
        .output()?;
        let stderr = String::from_utf8_lossy(&joined.stderr);
        ensure!(
            joined.status.success(),
            "{} did not join: {stderr}",
            self.node
        );
        Ok(())
    }

    /// Writes the agent's agent.toml, which applies from the next start.
    pub fn configure(&self, rack: &Rack, toml: &str) -> Result<()> {
        let path = rack.path(&self.node, CONFIG)?;
        if let Some(dir) = path.parent() {
            std::fs::create_dir_all(dir)?;
        }
        std::fs::write(&path, toml).with_context(|| format!("cannot write {}", path.display()))
    }

    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Starts an agent that has joined no collector.
    pub fn without_collector(rack: &Rack, node: &str) -> Result<Self> {
        let mut agent = Self {
            node: node.to_owned(),
            running: None,
        };
        agent.start(rack)?;
        Ok(agent)
    }

    /// Starts the agent and waits until it has read every source once.
    pub fn start(&mut self, rack: &Rack) -> Result<()> {
        self.start_program(rack, &agent_binary()?)
    }

    /// Like `start`, with another build of the agent.
    pub fn start_program(&mut self, rack: &Rack, binary: &Path) -> Result<()> {
        let program = rack.start(&self.node, &binary.to_string_lossy(), &["run"])?;
        let is_ready = |line: &crate::program::Line| is_agent_ready(&line.text);
        program.stderr.expect("ready", TIMEOUT, is_ready)?;
        self.running = Some(program);
        Ok(())
    }

    /// Kills the agent with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        let Some(program) = self.running.take() else {
            bail!("the agent of {} does not run", self.node);
        };
        program.signal(Signal::SIGKILL)?;
        program.wait()?;
        Ok(())
    }

    /// Drops the handle of an agent process that died when its node was powered off.
    pub fn lost(&mut self) {
        self.running = None;
    }

    /// Returns the running process.
    pub fn program(&self) -> Result<&Program> {
        let running = self.running.as_ref();
        running.with_context(|| format!("the agent of {} does not run", self.node))
    }

    /// Returns the agent's current report, from its socket.
    pub fn report(&self, rack: &Rack) -> Result<Value> {
        let mut socket = UnixStream::connect(rack.path(&self.node, SOCKET)?)
            .with_context(|| format!("the agent of {} does not listen", self.node))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        writeln!(socket, "report")?;
        let mut answer = String::new();
        socket.read_to_string(&mut answer)?;
        Ok(serde_json::from_str(&answer)?)
    }
}

/// Returns whether this log line says that the agent has read all its data sources once. The line
/// is recognised by a duration like `12.3 ms`, which no other line has.
#[must_use]
pub fn is_agent_ready(line: &str) -> bool {
    line.split_once(" ms")
        .is_some_and(|(before, _)| matches!(before.as_bytes(), [.., b'.', b'0'..=b'9']))
}
