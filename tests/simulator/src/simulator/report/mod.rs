//! Turns the state of the site into the facts that a node's agent reports.

mod corosync;
mod network;
mod proxmox;
mod system;

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::parse;
use facts::proxmox::ha_config::Datacenter;
use facts::proxmox::storage::StorageConfig;
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::Reading;
use facts::report::{Fact, Family, NodeReport};

pub(super) use self::network::{ECHO_LATENCY_US, ECHO_PARTNERS};
use super::Simulator;
use super::machine::{Daemon, FIRST_CONFIG_VERSION, Machine};
use crate::description::{Node, Site};

/// The files that all nodes share, parsed once.
#[derive(Debug, Clone)]
pub(super) struct ClusterFiles {
    cluster_name: String,
    pub(super) corosync_conf: CorosyncConf,
    pub(super) datacenter: Datacenter,
    storages: Vec<StorageConfig>,
    pub(super) collector: IpAddr,
    pub(super) qnetd: Option<IpAddr>,
    /// The addresses of all that the nodes need outside themselves.
    pub(super) servers: BTreeSet<IpAddr>,
}

impl ClusterFiles {
    pub(super) fn new(site: &Site, cluster_name: &str) -> Result<Self> {
        let collector = site.collector_address().parse()?;
        let mut servers = BTreeSet::from([collector]);
        let storage_servers = site.storages.values().map(|storage| &storage.server);
        for server in storage_servers.chain(&site.gateway).chain(&site.qnetd) {
            servers.insert(server.parse()?);
        }

        let corosync_conf = site.corosync_conf(cluster_name, FIRST_CONFIG_VERSION, "");
        Ok(Self {
            cluster_name: cluster_name.to_owned(),
            corosync_conf: parse::corosync_conf::parse(&corosync_conf)?.value,
            datacenter: parse::ha_config::parse_datacenter(site.datacenter_cfg())?.value,
            storages: parse::storage::parse(&site.storage_cfg())?.value,
            collector,
            qnetd: site.qnetd.as_deref().map(str::parse).transpose()?,
            servers,
        })
    }
}

/// The agent of one node, which reads its sources.
struct Sources<'a> {
    simulator: &'a Simulator,
    site: &'a Site,
    node: Node,
    machine: &'a Machine,
}

impl Simulator {
    /// Returns the report of each node, in the order of their numbers.
    pub fn reports(&self) -> Result<Vec<NodeReport>> {
        self.site.nodes().map(|node| self.report(node)).collect()
    }

    /// Returns what the node's agent would send if it read all of its sources now.
    pub fn report(&self, node: Node) -> Result<NodeReport> {
        let mut report = NodeReport::never_heard();
        for family in Family::ALL {
            report.replace(self.read(node, *family)?);
        }
        Ok(report)
    }

    /// Returns what the node's agent would send if it read one source now.
    pub fn read(&self, node: Node, family: Family) -> Result<Fact> {
        let sources = Sources {
            simulator: self,
            site: &self.site,
            node,
            machine: self.machine(node)?,
        };
        Ok(sources.read(family)?.to_send())
    }
}

impl Sources<'_> {
    // There is no default, so a new family of facts does not compile until it is simulated.
    fn read(&self, family: Family) -> Result<Fact> {
        Ok(match family {
            Family::Corosync | Family::Cmap | Family::Quorumtool
                if !self.machine.runs_corosync() =>
            {
                let kind = match self.machine.corosync {
                    Daemon::Crashed => ReadErrorKind::Crashed,
                    Daemon::Runs | Daemon::Stopped => ReadErrorKind::Stopped,
                };
                family.failed(ReadError::new(kind, "corosync is not running"))
            }
            Family::Members | Family::Guests | Family::Ha | Family::Storage
                if self.machine.pmxcfs_hangs =>
            {
                family.failed(ReadError::timeout("/etc/pve does not answer"))
            }
            Family::Corosync => Fact::Corosync(self.known(self.corosync()?)),
            Family::Cmap => Fact::Cmap(self.known(self.cmap())),
            Family::Quorumtool => Fact::Quorumtool(self.known(self.quorumtool()?)),
            Family::CorosyncConf => Fact::CorosyncConf(self.known(self.corosync_conf()?)),
            Family::Members => Fact::Members(self.known(self.members()?)),

            Family::Links => Fact::Links(self.known(self.links())),
            Family::Bonds => Fact::Bonds(self.optional(self.bonds()?)),
            Family::Bridges => Fact::Bridges(self.known(self.bridges()?)),
            Family::Ovs => Fact::Ovs(self.optional(self.ovs()?)),
            Family::Routes => Fact::Routes(self.known(self.routes()?)),
            Family::Interfaces => Fact::Interfaces(self.known(self.interfaces())),
            Family::Lldp => Fact::Lldp(self.optional(self.lldp()?)),
            Family::Tests => Fact::Tests(self.known(self.tests()?)),

            Family::Guests => Fact::Guests(self.known(self.guests()?)),
            Family::GuestPorts => Fact::GuestPorts(self.known(self.guest_ports()?)),
            Family::GuestTraffic => Fact::GuestTraffic(self.known(self.guest_traffic()?)),
            Family::Filters => Fact::Filters(self.known(Default::default())),
            Family::Ha => Fact::Ha(self.known(self.ha()?)),
            Family::Storage => Fact::Storage(self.known(self.storage()?)),
            Family::Ceph => Fact::Ceph(self.ceph()?),
            Family::Tasks => Fact::Tasks(self.known(self.tasks()?)),
            Family::Logins => Fact::Logins(self.known(self.logins()?)),
            Family::Rehearsal => Fact::Rehearsal(self.known(Default::default())),
            Family::Certificates => Fact::Certificates(self.known(self.certificates())),

            Family::Packages => Fact::Packages(self.known(self.packages())),
            Family::Journal => Fact::Journal(self.known(self.journal())),
            Family::Power => Fact::Power(self.known(self.power())),
            Family::Boot => Fact::Boot(self.known(self.boot()?)),
            Family::Time => Fact::Time(self.known(system::clock())),
            Family::Host => Fact::Host(self.known(self.host()?)),
            Family::Agent => Fact::Agent(self.known(system::agent(self.machine))),
        })
    }

    fn known<T>(&self, value: T) -> Reading<T> {
        Reading::Known {
            value,
            at: self.simulator.clock.now(),
            problems: Vec::new(),
        }
    }

    fn optional<T>(&self, value: Option<T>) -> Reading<T> {
        value.map_or(Reading::Absent, |value| self.known(value))
    }

    fn peers(&self) -> impl Iterator<Item = Node> {
        self.site.nodes().filter(|peer| *peer != self.node)
    }

    /// Returns a node's address, given its form in the description.
    fn address(&self, pattern: &str, node: Node) -> Result<IpAddr> {
        Ok(self.site.fill(pattern, node).parse()?)
    }

    /// Whether the node has noticed that it does not reach an address.
    fn misses(&self, address: IpAddr) -> bool {
        self.simulator.paths.noticed_bytes(self.node, address) == Some(0)
    }
}

pub(super) fn node_name(node: Node) -> Result<NodeName> {
    Ok(NodeName::new(node.to_string())?)
}
