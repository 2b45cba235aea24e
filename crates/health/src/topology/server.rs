//! Finds the switches that storage servers and routers outside the cluster depend on.
//!
//! No node can read that. It is declared, or learnt when a server fails with a switch. One that keeps
//! answering proves nothing: a switch whose ports to the nodes are shut down looks dead too.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::{Failures, PathState, Site, Switch, SwitchBasis, SwitchId, SwitchOf, Topology};
use crate::cluster::{Cluster, PortOutage, ServerReply};
use crate::element::purpose::Purpose;
use facts::name::NodeName;

/// A machine outside the cluster that a path leads to, or through.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Server {
    /// The ids of the storages that it serves.
    pub storages: BTreeSet<String>,
    /// The switches that it is declared for. Any one of them is enough.
    declared: BTreeSet<SwitchId>,
    /// The switches at which the nodes' paths to it begin.
    reached_over: BTreeSet<SwitchId>,
    /// The switches with which it stopped answering.
    failed_with: BTreeSet<SwitchId>,
}

impl Server {
    /// Whether `name` is the id of one of the server's storages, or its `address`.
    fn is_called(&self, address: IpAddr, name: &str) -> bool {
        self.storages.contains(name) || name.parse() == Ok(address)
    }

    /// Returns whether the server is still reachable after the `failed` switches go down, in
    /// addition to the `dark` ones that are down already.
    fn state_after(&self, failed: &BTreeSet<&SwitchId>, dark: &BTreeSet<&SwitchId>) -> PathState {
        let has_failed = |switch: &SwitchId| failed.contains(switch);
        let is_down = |switch: &SwitchId| failed.contains(switch) || dark.contains(switch);

        // This outweighs a declaration, because one of two cables can be dead.
        if self.failed_with.iter().any(has_failed) {
            return PathState::Down;
        }
        if self.declared.iter().any(has_failed) && self.declared.iter().all(is_down) {
            return PathState::Down;
        }
        if !self.declared.is_empty() || !self.reached_over.iter().any(has_failed) {
            return PathState::Up;
        }
        PathState::Unknown
    }
}

impl Topology {
    /// Adds the servers that fail with these switches, and those that might.
    pub fn fail_servers(&self, switches: &BTreeSet<&SwitchId>, failures: &mut Failures) {
        if switches.is_empty() {
            return;
        }

        let mut dark = BTreeSet::new();
        for (id, switch) in &self.switches {
            if self.are_all_ports_down(switch) {
                dark.insert(id);
            }
        }

        for (address, server) in &self.servers {
            match server.state_after(switches, &dark) {
                PathState::Down => failures.servers.insert(*address),
                PathState::Unknown => failures.unplaced_servers.insert(*address),
                PathState::Up => continue,
            };
        }
    }

    /// Finds a switch by the name that it has in collector.toml or LLDP, or by its chassis id.
    pub(crate) fn switch_called(&self, name: &str) -> Option<&SwitchId> {
        let mut switches = self.switches_called(name);
        let (id, _) = switches.find(|(_, switch)| switch.basis != SwitchBasis::Lacp)?;
        Some(id)
    }

    pub(crate) fn has_server(&self, name: &str) -> bool {
        let mut servers = self.servers.iter();
        servers.any(|(address, server)| server.is_called(*address, name))
    }

    fn are_all_ports_down(&self, switch: &Switch) -> bool {
        switch.ports.iter().all(|(node, port)| {
            let port = self.graph.node(node).ports.get(port);
            port.is_some_and(|port| port.state == PathState::Down)
        })
    }
}

/// Returns the servers on the nodes' paths, each with the switches that it is declared for or has
/// failed with.
pub(super) fn find(
    topology: &Topology,
    cluster: &Cluster,
    site: &Site,
) -> BTreeMap<IpAddr, Server> {
    let mut servers = servers_on_paths(topology);

    for declared in &site.switches {
        let Some(switch) = topology.switch_called(&declared.name) else {
            continue;
        };
        for (address, server) in &mut servers {
            let mut names = declared.servers.iter();
            if names.any(|name| server.is_called(*address, name)) {
                server.declared.insert(switch.clone());
            }
        }
    }

    for (id, switch) in &topology.switches {
        let Some(outage) = SwitchOutage::latest(cluster, switch) else {
            continue;
        };
        for (address, server) in &mut servers {
            if outage.has_silenced(topology, *address) {
                server.failed_with.insert(id.clone());
            }
        }
    }
    servers
}

/// Returns the servers and routers on all paths, each with its storages and the switches at which
/// those paths begin.
fn servers_on_paths(topology: &Topology) -> BTreeMap<IpAddr, Server> {
    let mut servers: BTreeMap<IpAddr, Server> = BTreeMap::new();
    for (name, node) in topology.graph.current() {
        for need in &node.needs {
            for path in &need.paths {
                for address in &path.servers {
                    let server = servers.entry(*address).or_default();
                    if let Purpose::Storage(id) = &need.purpose
                        && path.destination == Some(*address)
                    {
                        server.storages.insert(id.clone());
                    }
                    for port in &path.stack.ports {
                        if let SwitchOf::Known(switch) = topology.switch_of(name, &port.name) {
                            server.reached_over.insert(switch.clone());
                        }
                    }
                }
            }
        }
    }
    servers
}

/// A time in which no port of a switch had a link.
struct SwitchOutage<'a> {
    cluster: &'a Cluster,
    ports: Vec<(&'a NodeName, &'a PortOutage)>,
    /// When the last port had been down for long enough to trust the tests.
    settled_ms: u64,
}

impl<'a> SwitchOutage<'a> {
    /// Combines the latest outages of all ports of a switch. `None` unless each port had one, and
    /// they belong to several nodes.
    fn latest(cluster: &'a Cluster, switch: &'a Switch) -> Option<Self> {
        // The ports of a single node cannot tell a dead switch from a pulled cable.
        if switch.ports.first()?.0 == switch.ports.last()?.0 {
            return None;
        }

        let mut ports = Vec::new();
        for (node, port) in &switch.ports {
            ports.push((node, cluster.past(node).outages.get(port)?));
        }
        let from_ms = ports.iter().map(|(_, outage)| outage.from_ms).max()?;
        Some(Self {
            cluster,
            ports,
            settled_ms: from_ms.saturating_add(PortOutage::SETTLED_MS),
        })
    }

    /// Whether the server stopped answering during this outage, according to all nodes that had
    /// another port towards it.
    fn has_silenced(&self, topology: &Topology, address: IpAddr) -> bool {
        let mut is_silent = false;
        for (node, outage) in &self.ports {
            if !self.had_other_port(topology, node, address) {
                continue;
            }

            match outage.servers.get(&address) {
                Some(ServerReply::Answered) => return false,
                Some(ServerReply::Silent(at_ms) | ServerReply::Recovered(at_ms)) => {
                    is_silent |= self.was_down_at(*at_ms);
                }
                Some(ServerReply::Awaited) | None => {}
            }
        }
        is_silent
    }

    /// Whether the outage had settled at this time, and all ports were still down.
    fn was_down_at(&self, at_ms: u64) -> bool {
        at_ms >= self.settled_ms && self.ports.iter().all(|(_, outage)| outage.covers(at_ms))
    }

    /// Whether one of the node's ports towards the server has kept its link since before the tests.
    fn had_other_port(&self, topology: &Topology, name: &NodeName, address: IpAddr) -> bool {
        let outages = &self.cluster.past(name).outages;
        let needs = topology.graph.needs_of(name).iter();
        needs
            .flat_map(|need| &need.paths)
            .filter(|path| path.servers.contains(&address))
            .flat_map(|path| &path.stack.ports)
            .any(|port| match outages.get(&port.name) {
                Some(outage) => outage.until_ms.is_some_and(|ms| ms < self.settled_ms),
                None => port.state == PathState::Up,
            })
    }
}
