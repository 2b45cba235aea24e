//! A cluster on this machine, with fault injection. Nodes are containers, switches are bridges, and
//! cables are veth pairs.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::binary::agent_binary;
use crate::boot;
use crate::clock::{TIMEOUT, wait_until};
use crate::container::Container;
use crate::corosync::{self, Membership, address, node_name};
use crate::plan::Plan;
use crate::program::{Program, children};

mod cables;
mod members;

/// The number of the first machine outside the cluster (station). Its IP addresses end in 210.
const FIRST_STATION: usize = 200;
const MAX_STATIONS: usize = 40;

/// A running cluster. It is torn down on drop, and when this process ends for any reason.
#[derive(Debug)]
pub struct Rack {
    fabric: Container,
    plan: Plan,
    nodes: Vec<Node>,
    /// Machines on the same switches that are not cluster nodes.
    stations: Vec<Node>,
    /// The pulled cables, by node and link.
    cut: BTreeSet<(String, usize)>,
    /// Switches without power.
    dead: BTreeSet<usize>,
    /// Switches that forward nothing.
    mute: BTreeSet<usize>,
    /// The networks in which the cable between the two switches is cut.
    apart: BTreeSet<usize>,
}

#[derive(Debug)]
struct Node {
    name: String,
    number: usize,
    /// The node's container. `None` while the node is powered off.
    container: Option<Container>,
}

impl Rack {
    /// Builds a rack of `nodes` nodes (pve-01, pve-02 …), each with `links` network cards (eth0,
    /// eth1 …). Each card number has its own switch and is a corosync link.
    ///
    /// Returns once all nodes are in one membership and every link is connected.
    pub fn new(nodes: usize, links: usize) -> Result<Self> {
        Self::build(Plan::new(nodes, links))
    }

    /// Like `new`, for any plan.
    pub fn build(plan: Plan) -> Result<Self> {
        plan.check()?;
        let nodes = plan.nodes;
        let mut switches = String::new();
        for switch in 0..plan.switches() {
            // Writing to a String cannot fail.
            let _ = write!(
                switches,
                "link add sw{switch} type bridge\nlink set sw{switch} up\n"
            );
        }
        for link in (0..plan.links).filter(|_| plan.has_halves) {
            let other = link + plan.links;
            let _ = write!(
                switches,
                "link add up{link} type veth peer name up{link}b\nlink set up{link} master sw{link} up\n\
                 link set up{link}b master sw{other} up\n"
            );
        }
        let mut rack = Self {
            fabric: Container::fabric()?,
            plan,
            nodes: Vec::new(),
            stations: Vec::new(),
            cut: BTreeSet::new(),
            dead: BTreeSet::new(),
            mute: BTreeSet::new(),
            apart: BTreeSet::new(),
        };
        ip_batch(&rack.fabric, &switches)?;
        for number in 1..=nodes {
            rack.nodes.push(Node {
                name: node_name(number),
                number,
                container: None,
            });
        }
        for number in 1..=nodes {
            rack.start_node(&node_name(number))?;
        }
        rack.wait_for_cluster()?;
        Ok(rack)
    }

    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The nodes that have power.
    pub fn running(&self) -> impl Iterator<Item = &str> {
        let running = self.nodes.iter().filter(|node| node.container.is_some());
        running.map(|node| node.name.as_str())
    }

    /// The names of all nodes, running or not.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.name.as_str())
    }

    pub fn set_mtu(&self, node: &str, link: usize, bytes: u32) -> Result<()> {
        self.check_link(link)?;
        ip_batch(
            self.container(node)?,
            &format!("link set eth{link} mtu {bytes}\n"),
        )
    }

    /// Adds an IP address to a node's network card. `address` includes the prefix length:
    /// `10.9.0.1/24`.
    pub fn add_address(&self, node: &str, link: usize, address: &str) -> Result<()> {
        self.check_link(link)?;
        ip_batch(
            self.container(node)?,
            &format!("addr add {address} dev eth{link}\n"),
        )
    }

    pub fn remove_address(&self, node: &str, link: usize, address: &str) -> Result<()> {
        self.check_link(link)?;
        ip_batch(
            self.container(node)?,
            &format!("addr del {address} dev eth{link}\n"),
        )
    }

    // Nodes.

    /// Cuts a node's power. Its processes end at once; its files in /etc and /var remain.
    pub fn stop_node(&mut self, node: &str) -> Result<()> {
        let (links, fabric) = (self.plan.links, &self.fabric);
        let found = self.nodes.iter_mut().find(|known| known.name == node);
        let found = found.with_context(|| format!("there is no node {node}"))?;
        let container = found.container.take();
        drop(container.with_context(|| format!("{node} has no power"))?);
        // The kernel removes the node's cards, but not immediately.
        for link in 0..links {
            let port = port(found.number, link);
            wait_until("the cables of a node to go", TIMEOUT, || {
                let mut show = fabric.ip();
                let shown = show.args(["link", "show", &port]).output()?;
                Ok((!shown.status.success()).then_some(()))
            })?;
        }
        Ok(())
    }

    /// Powers on a node and starts its corosync. Does not wait for the cluster.
    pub fn start_node(&mut self, node: &str) -> Result<()> {
        let found = self.node(node)?;
        ensure!(found.container.is_none(), "{node} has power");
        let (number, container) = (found.number, self.fabric.node(node)?);
        self.wire(node, number, &container)?;
        if self.plan.simulates_boot {
            boot::play(&container, &self.plan, number)?;
        }
        let conf = container.path("/etc/corosync/corosync.conf");
        std::fs::write(&conf, corosync::conf(&self.plan))
            .with_context(|| format!("{} cannot be written", conf.display()))?;
        if let Some(found) = self.nodes.iter_mut().find(|known| known.name == node) {
            found.container = Some(container);
        }
        self.start_corosync(node)
    }

    /// Makes the node's systemd report that it is shutting down. Nothing is stopped.
    pub fn begin_shutdown(&self, node: &str) -> Result<()> {
        ensure!(
            self.plan.simulates_boot,
            "nodes of this rack have no systemd"
        );
        boot::begin_shutdown(self.container(node)?)
    }

    /// Returns whether `systemctl reboot` was run since the node was powered on. The reboot never
    /// happens.
    pub fn is_reboot_requested(&self, node: &str) -> Result<bool> {
        Ok(boot::is_reboot_requested(self.container(node)?))
    }

    /// Installs a program in the node's /usr/bin. It stays until the node is powered off.
    pub fn install(&self, node: &str, program: &Path) -> Result<()> {
        ensure!(
            self.plan.simulates_boot,
            "nodes of this rack have no systemd"
        );
        boot::install(self.container(node)?, program)
    }

    /// Adds a machine outside the cluster, with a card in every network. Its cables, paths and
    /// programs are addressed by its name, like a node's.
    pub fn add_station(&mut self, name: &str) -> Result<()> {
        ensure!(self.node(name).is_err(), "there is a {name} already");
        ensure!(
            self.stations.len() < MAX_STATIONS,
            "a rack has at most {MAX_STATIONS} stations"
        );
        let number = FIRST_STATION + self.stations.len();
        let container = self.fabric.node(name)?;
        self.wire(name, number, &container)?;
        self.stations.push(Node {
            name: name.to_owned(),
            number,
            container: Some(container),
        });
        Ok(())
    }

    /// Returns a machine's IP address in the network of `link`.
    pub fn address(&self, node: &str, link: usize) -> Result<String> {
        self.check_link(link)?;
        Ok(address(self.node(node)?.number, link))
    }

    /// Gives a container a card for each link, with its cable and address.
    fn wire(&self, name: &str, number: usize, container: &Container) -> Result<()> {
        let (mut outside, mut inside) = (String::new(), String::new());
        for link in 0..self.plan.links {
            let (port, init) = (port(number, link), container.init());
            let switch = self.plan.switch_of(number, link);
            let is_lit =
                !self.dead.contains(&switch) && !self.cut.contains(&(name.to_owned(), link));
            let _ = writeln!(
                outside,
                "link add {port} type veth peer name eth{link} netns {init}\nlink set {port} master sw{switch} {}",
                if is_lit { "up" } else { "down" }
            );
            let _ = writeln!(
                inside,
                "addr add {}/24 dev eth{link}\nlink set eth{link} up",
                address(number, link)
            );
        }
        ip_batch(&self.fabric, &outside)?;
        ip_batch(container, &inside)
    }

    /// Converts a path on a node to a host path. Each node has its own /etc, /var, /run and
    /// /dev/shm.
    pub fn path(&self, node: &str, path: &str) -> Result<PathBuf> {
        Ok(self.container(node)?.path(path))
    }

    /// A command that runs on a node.
    pub fn command(&self, node: &str, program: &str) -> Result<Command> {
        Ok(self.container(node)?.command(program))
    }

    // corosync.

    /// Starts corosync in its own process group, because it raises its whole group to the highest
    /// priority.
    pub fn start_corosync(&self, node: &str) -> Result<()> {
        let started = self
            .container(node)?
            .command("corosync")
            .process_group(0)
            .output()?;
        let stderr = String::from_utf8_lossy(&started.stderr);
        ensure!(
            started.status.success(),
            "corosync on {node} did not start: {stderr}"
        );
        Ok(())
    }

    /// Asks corosync to leave the cluster (SIGTERM), and waits until it is gone.
    pub fn stop_corosync(&self, node: &str) -> Result<()> {
        self.end_corosync(node, Signal::SIGTERM)
    }

    /// Kills corosync without notifying the others (SIGKILL).
    pub fn kill_corosync(&self, node: &str) -> Result<()> {
        self.end_corosync(node, Signal::SIGKILL)
    }

    pub fn restart_corosync(&self, node: &str) -> Result<()> {
        self.stop_corosync(node)?;
        self.start_corosync(node)
    }

    /// Freezes corosync (SIGSTOP), as if it were not scheduled. Its sockets stay open but do not
    /// answer.
    pub fn freeze_corosync(&self, node: &str) -> Result<()> {
        kill(self.corosync(node)?, Signal::SIGSTOP).context("corosync cannot be stopped")
    }

    pub fn thaw_corosync(&self, node: &str) -> Result<()> {
        kill(self.corosync(node)?, Signal::SIGCONT).context("corosync cannot be continued")
    }

    fn end_corosync(&self, node: &str, signal: Signal) -> Result<()> {
        let pid = self.corosync(node)?;
        kill(pid, signal).with_context(|| format!("{signal} cannot be sent to corosync"))?;
        wait_until("corosync to end", TIMEOUT, || {
            Ok(self.running_corosync(node)?.is_none().then_some(()))
        })
    }

    /// Returns the host pid of a node's corosync.
    pub fn corosync(&self, node: &str) -> Result<Pid> {
        self.running_corosync(node)?
            .with_context(|| format!("no corosync runs on {node}"))
    }

    /// Finds corosync among the children of the node's init, since it is a daemon.
    fn running_corosync(&self, node: &str) -> Result<Option<Pid>> {
        let of_init = children(self.container(node)?.init())?;
        Ok(of_init.into_iter().find(|pid| {
            std::fs::read_to_string(format!("/proc/{pid}/comm"))
                .is_ok_and(|name| name.trim() == "corosync")
        }))
    }

    /// Returns a node's membership from corosync-quorumtool, or `None` if corosync does not answer.
    pub fn membership(&self, node: &str) -> Result<Option<Membership>> {
        Ok(Membership::parse(&self.tool_output(
            node,
            "corosync-quorumtool",
            "-s",
        )?))
    }

    /// Returns the number of links to other nodes that a node's corosync reports as connected.
    pub fn connected_links(&self, node: &str) -> Result<usize> {
        let output = self.tool_output(node, "corosync-cfgtool", "-n")?;
        Ok(output.matches(" connected mtu").count())
    }

    fn tool_output(&self, node: &str, tool: &str, arg: &str) -> Result<String> {
        // Ignore the exit code, which also reflects quorum. Only the output matters.
        let output = self.container(node)?.command(tool).arg(arg).output()?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Waits until every node with power is in one membership, with every link connected.
    pub fn wait_for_cluster(&self) -> Result<()> {
        let running: Vec<&str> = self
            .nodes
            .iter()
            .filter(|node| node.container.is_some())
            .map(|node| node.name.as_str())
            .collect();
        let mut behind = "";
        let formed = wait_until("the nodes to form a cluster", TIMEOUT, || {
            let mut rings = BTreeSet::new();
            for node in &running {
                behind = node;
                match self.membership(node)? {
                    Some(seen) if seen.nodes == running.len() => rings.insert(seen.ring),
                    _ => return Ok(None),
                };
                if self.connected_links(node)? != (running.len() - 1) * self.plan.links {
                    return Ok(None);
                }
            }
            // A node that has not yet noticed the end of its membership still reports the old ring.
            Ok((rings.len() == 1).then_some(()))
        });
        formed.with_context(|| self.log_of(behind))
    }

    /// The end of a node's corosync log, for errors.
    fn log_of(&self, node: &str) -> String {
        let path = self.path(node, "/var/log/corosync/corosync.log");
        let text = path.and_then(|path| Ok(std::fs::read_to_string(path)?));
        let text = text.unwrap_or_else(|error| format!("{error:#}"));
        let lines: Vec<&str> = text.lines().collect();
        let last = lines.iter().skip(lines.len().saturating_sub(20));
        let last: Vec<&str> = last.copied().collect();
        format!("corosync's log on {node} ends with:\n{}", last.join("\n"))
    }

    // Programs.

    /// Starts `quorate-agent ARGS` on a node.
    pub fn agent(&self, node: &str, args: &[&str]) -> Result<Program> {
        let binary = agent_binary()?;
        self.start(node, &binary.to_string_lossy(), args)
    }

    /// Starts any program on a node.
    pub fn start(&self, node: &str, program: &str, args: &[&str]) -> Result<Program> {
        Program::start(self.container(node)?, program, args)
    }

    /// Returns the host pid of a node's init, which is in the node's namespaces.
    pub fn init(&self, node: &str) -> Result<Pid> {
        Ok(self.container(node)?.init())
    }

    /// Returns the init process of the namespaces that hold the switches.
    #[must_use]
    pub fn fabric(&self) -> Pid {
        self.fabric.init()
    }

    /// Returns the interface name of the switch port that a node's `link` is plugged into.
    fn port(&self, node: &str, link: usize) -> Result<String> {
        self.check_link(link)?;
        Ok(port(self.node(node)?.number, link))
    }

    fn all(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().chain(&self.stations)
    }

    fn node(&self, name: &str) -> Result<&Node> {
        let node = self.all().find(|node| node.name == name);
        node.with_context(|| format!("there is no node {name}"))
    }

    fn container(&self, node: &str) -> Result<&Container> {
        let container = self.node(node)?.container.as_ref();
        container.with_context(|| format!("{node} has no power"))
    }

    fn check_link(&self, link: usize) -> Result<()> {
        ensure!(link < self.plan.links, "there is no link {link}");
        Ok(())
    }
}

fn port(number: usize, link: usize) -> String {
    format!("p{number}-{link}")
}

/// Runs all lines with one `ip -batch`, which stops at the first failure.
fn ip_batch(container: &Container, lines: &str) -> Result<()> {
    let mut ip = container.ip();
    let mut ip = ip
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("nsenter and ip (Debian packages util-linux, iproute2) cannot be run")?;
    if let Some(mut stdin) = ip.stdin.take() {
        stdin.write_all(lines.as_bytes())?;
    }
    let done = ip.wait_with_output()?;
    if !done.status.success() {
        bail!("ip: {}", String::from_utf8_lossy(&done.stderr).trim());
    }
    Ok(())
}
