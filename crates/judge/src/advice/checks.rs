//! The check of each recommendation. `None` means that the facts do not tell.

use core::net::IpAddr;
use std::collections::BTreeMap;

use facts::corosync_conf::CorosyncConf;
use facts::logins::Login;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::purpose::Purpose;
use health::topology::{Failover, Graph, GraphNode, Need, Stack};

use super::Outcome;
use crate::rule::corosync::corosync_shared_path::preferred_link;
use crate::text::Text;

const MIN_CEPH_MBPS: u32 = 10_000;

/// The input of the checks.
pub(super) struct Setup<'a> {
    /// The nodes that report.
    pub(super) nodes: &'a [FreshNode<'a>],
    /// The corosync.conf that they agree on.
    pub(super) conf: &'a CorosyncConf,
    pub(super) graph: &'a Graph,
}

impl Setup<'_> {
    /// Returns the nodes that fail a test. `None` if none does, but some cannot be tested.
    fn nodes_failing(
        &self,
        test: impl Fn(&FreshNode<'_>) -> Option<bool>,
    ) -> Option<Vec<NodeName>> {
        let (mut failing, mut is_known) = (Vec::new(), true);
        for node in self.nodes {
            match test(node) {
                Some(true) => {}
                Some(false) => failing.push(node.name().clone()),
                None => is_known = false,
            }
        }
        (is_known || !failing.is_empty()).then_some(failing)
    }

    /// Returns the node's part of the network graph, if that is current and complete.
    fn complete_graph_node(&self, node: &FreshNode<'_>) -> Option<&GraphNode> {
        let paths = self.graph.nodes.get(node.name())?;
        (paths.is_current && paths.is_complete).then_some(paths)
    }

    /// Returns the corosync links of a node, if the ports of each are known.
    fn corosync_links(&self, node: &FreshNode<'_>) -> Option<Vec<&Need>> {
        let mut links = Vec::new();
        for number in self.conf.nodes.first()?.addresses.keys() {
            let link = self
                .complete_graph_node(node)?
                .need(&Purpose::Corosync(*number))?;
            if !link.is_traced() || link.stacks().all(|stack| stack.ports.is_empty()) {
                return None;
            }
            links.push(link);
        }
        Some(links)
    }

    fn preferred_link(&self, node: &FreshNode<'_>) -> Option<&Need> {
        let purpose = Purpose::Corosync(preferred_link(self.conf)?);
        let links = self.corosync_links(node)?;
        links.into_iter().find(|link| link.purpose == purpose)
    }

    /// Whether neither guests nor storages use the ports of a link.
    fn has_dedicated_ports(&self, node: &FreshNode<'_>, link: &Need) -> Option<bool> {
        let needs = self.complete_graph_node(node)?.needs.iter();
        let heavy = needs.filter(|need| is_heavy_traffic(&need.purpose));
        all_yes(heavy.map(|need| avoids_ports_of(need, link)))
    }

    fn has_ceph(&self) -> bool {
        self.nodes.iter().any(|node| node.ceph().is_some())
    }
}

fn is_heavy_traffic(purpose: &Purpose) -> bool {
    purpose.is_guest_network() || purpose.is_storage() || *purpose == Purpose::CephCluster
}

/// Returns whether all answers are yes. One no is enough, even if others are unknown.
fn all_yes(answers: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(true);
    for answer in answers {
        match answer {
            Some(true) => {}
            Some(false) => return Some(false),
            None => result = None,
        }
    }
    result
}

/// Returns whether some answer is yes. One yes is enough, even if others are unknown.
fn any_yes(answers: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let none = all_yes(answers.map(|answer| answer.map(|yes| !yes)))?;
    Some(!none)
}

/// Whether a need uses none of the ports of a link.
fn avoids_ports_of(need: &Need, link: &Need) -> Option<bool> {
    for stack in need.stacks() {
        if link.stacks().any(|own| own.shares_a_port_with(stack)) {
            return Some(false);
        }
    }
    need.is_traced().then_some(true)
}

/// Fails the recommendation and names the `failing` nodes, or passes it if there are none.
fn fail_on_nodes(failing: &[NodeName], headline: &str, why: &str, remedy: &'static str) -> Outcome {
    if failing.is_empty() {
        return Outcome::Passed;
    }

    let detail = format!("on {}; {why}", listed(failing));
    Outcome::Failed(Text::new(headline, detail), remedy)
}

/// Passes a recommendation that is followed. Skips it otherwise, because a rule reports that.
fn pass_or_skip(is_followed: bool) -> Option<Outcome> {
    Some(match is_followed {
        true => Outcome::Passed,
        false => Outcome::Skipped,
    })
}

pub(super) fn has_three_votes(setup: &Setup<'_>) -> Option<Outcome> {
    let conf = setup.conf;
    let voters = conf.nodes.iter().filter(|node| node.votes != Some(0));
    pass_or_skip(voters.count() + usize::from(conf.quorum.device.is_some()) >= 3)
}

pub(super) fn qdevice_breaks_ties(setup: &Setup<'_>) -> Option<Outcome> {
    let conf = setup.conf;
    pass_or_skip(conf.quorum.device.is_some() && conf.nodes.len().is_multiple_of(2))
}

pub(super) fn qdevice_only_with_even_nodes(setup: &Setup<'_>) -> Option<Outcome> {
    let nodes = setup.conf.nodes.len();
    if setup.conf.quorum.device.is_none() {
        return Some(Outcome::Skipped);
    }
    if nodes.is_multiple_of(2) {
        return Some(Outcome::Passed);
    }

    let text = Text::new(
        format!("the cluster has a QDevice and an odd number of nodes ({nodes})"),
        "as Proxmox VE sets it up, no node can fail while the QDevice is down",
    );
    let remedy = "Remove it with `pvecm qdevice remove` while all nodes are up.";
    Some(Outcome::Failed(text, remedy))
}

pub(super) fn uses_knet_transport(setup: &Setup<'_>) -> Option<Outcome> {
    let transport = setup.conf.totem.transport.as_deref().unwrap_or("knet");
    if transport == "knet" {
        return Some(Outcome::Passed);
    }

    let text = Text::new(
        "corosync does not use the knet transport",
        "the older transports have no encryption and no second link",
    );
    let remedy = "Plan an outage of quorum, with HA off: all nodes must restart corosync together. \
                  Then remove `transport` from /etc/pve/corosync.conf, and raise config_version.";
    Some(Outcome::Failed(text, remedy))
}

pub(super) fn ring_addresses_are_ips(setup: &Setup<'_>) -> Option<Outcome> {
    let nodes = setup.conf.nodes.iter();
    let mut addresses = nodes.flat_map(|node| node.addresses.values());
    let Some(name) = addresses.find(|address| address.parse::<IpAddr>().is_err()) else {
        return Some(Outcome::Passed);
    };

    let text = Text::new(
        "corosync.conf has host names instead of addresses",
        format!("if the address of {name} changes in DNS or /etc/hosts, its link breaks"),
    );
    let remedy = "In /etc/pve/corosync.conf, replace each name in a `ringX_addr` with the address \
                  that it has now, and raise config_version.";
    Some(Outcome::Failed(text, remedy))
}

pub(super) fn has_second_link(setup: &Setup<'_>) -> Option<Outcome> {
    let mut nodes = setup.conf.nodes.iter();
    pass_or_skip(nodes.all(|node| node.addresses.len() > 1))
}

pub(super) fn links_use_separate_ports(setup: &Setup<'_>) -> Option<Outcome> {
    let failing = setup.nodes_failing(|node| {
        let links = setup.corosync_links(node)?;
        let (first, others) = links.split_first()?;
        any_yes(others.iter().map(|other| avoids_ports_of(other, first)))
    })?;
    pass_or_skip(failing.is_empty())
}

/// Checks that each node has a corosync link whose ports carry no guest or storage traffic.
pub(super) fn has_dedicated_link(setup: &Setup<'_>) -> Option<Outcome> {
    let failing = setup.nodes_failing(|node| {
        let links = setup.corosync_links(node)?;
        any_yes(
            links
                .iter()
                .map(|link| setup.has_dedicated_ports(node, link)),
        )
    })?;
    Some(fail_on_nodes(
        &failing,
        "every corosync link shares its ports with guests or storage",
        "a full port delays corosync, and the node can drop out",
        "Give corosync a link on a card of its own, and the highest `knet_link_priority`. \
         1 Gbit/s is enough.",
    ))
}

/// Returns the nodes on which the preferred link shares its ports with guests or storage.
fn nodes_with_shared_preferred_link(setup: &Setup<'_>) -> Option<Vec<NodeName>> {
    setup.nodes_failing(|node| setup.has_dedicated_ports(node, setup.preferred_link(node)?))
}

/// Checks that the corosync link with the highest priority carries no guest or storage traffic.
pub(super) fn prefers_dedicated_link(setup: &Setup<'_>) -> Option<Outcome> {
    if !matches!(has_dedicated_link(setup)?, Outcome::Passed) {
        return Some(Outcome::Skipped);
    }

    let link = preferred_link(setup.conf)?;
    Some(fail_on_nodes(
        &nodes_with_shared_preferred_link(setup)?,
        &format!("corosync prefers link {link}, which guests or storage also use"),
        "a link without that traffic is only a fallback",
        "In /etc/pve/corosync.conf, give the `interface` section of the quiet link the highest \
         `knet_link_priority`, and raise config_version.",
    ))
}

pub(super) fn migration_avoids_preferred_link(setup: &Setup<'_>) -> Option<Outcome> {
    if nodes_with_shared_preferred_link(setup).is_some_and(|nodes| !nodes.is_empty()) {
        return Some(Outcome::Skipped);
    }

    let failing = setup.nodes_failing(|node| {
        let paths = setup.complete_graph_node(node)?;
        let own_network = paths.need(&Purpose::Migration);
        let migration = own_network.or_else(|| paths.need(&Purpose::Management))?;
        avoids_ports_of(migration, setup.preferred_link(node)?)
    })?;
    Some(fail_on_nodes(
        &failing,
        "migrations use the ports of the link that corosync prefers",
        "a migration can fill them and delay corosync",
        "Choose another network with `migration: secure,network=CIDR` in /etc/pve/datacenter.cfg, \
         or give another link the highest `knet_link_priority`.",
    ))
}

pub(super) fn switches_use_fast_lacp(setup: &Setup<'_>) -> Option<Outcome> {
    let failing = setup.nodes_failing(|node| {
        let links = setup.corosync_links(node)?;
        let stacks = links.iter().flat_map(|link| link.stacks());
        all_yes(stacks.map(|stack| has_fast_lacp_partner(node, stack)))
    })?;
    Some(fail_on_nodes(
        &failing,
        "a switch uses slow LACP on a bond that carries corosync",
        "it needs 90 s to notice a dead port, and HA resets nodes after 60 s",
        "Set the fast LACP rate (short timeout) on the switch's ports too.",
    ))
}

/// Whether the switch asks for fast LACP, or there is no LACP. The node's own settings are left to
/// the rule.
fn has_fast_lacp_partner(node: &FreshNode<'_>, stack: &Stack) -> Option<bool> {
    let Some(used) = stack.bond() else {
        return Some(true);
    };
    match used.failover {
        Failover::LacpFast => {}
        Failover::ActiveBackup => return Some(true),
        Failover::LacpSlow | Failover::Broadcast | Failover::Blind => return None,
    }

    let bond = node.bonds()?.iter().find(|bond| bond.name == used.bond)?;
    all_yes(bond.slaves.iter().map(|port| port.has_fast_partner()))
}

pub(super) fn has_link_without_active_backup(setup: &Setup<'_>) -> Option<Outcome> {
    let failing = setup.nodes_failing(|node| {
        let links = setup.corosync_links(node)?;
        let mut stacks = links.iter().flat_map(|link| link.stacks());
        Some(stacks.any(|stack| !has_active_backup_bond(stack)))
    })?;
    Some(fail_on_nodes(
        &failing,
        "corosync runs only over active-backup bonds",
        "such a bond can stay on a port that has a link but passes nothing",
        "Give corosync another link, on a port outside the bond.",
    ))
}

fn has_active_backup_bond(stack: &Stack) -> bool {
    stack
        .bond()
        .is_some_and(|bond| bond.failover == Failover::ActiveBackup)
}

/// Passes if every node reports corosync's token and consensus timeouts. A rule judges their
/// values.
pub(super) fn totem_timeouts_are_known(setup: &Setup<'_>) -> Option<Outcome> {
    for node in setup.nodes {
        let cmap = node.cmap()?;
        cmap.count("runtime.config.totem.token")?;
        cmap.count("runtime.config.totem.consensus")?;
    }
    Some(Outcome::Passed)
}

pub(super) fn node_addresses_are_static(setup: &Setup<'_>) -> Option<Outcome> {
    Some(fail_on_nodes(
        &setup.nodes_failing(has_static_address)?,
        "a node gets its own address dynamically",
        "the other nodes lose it if the address changes",
        "Enter the address in /etc/network/interfaces, with `static` instead of `dhcp` or `auto`.",
    ))
}

/// Whether the node's cluster address is static in its network files. `None` if they do not tell.
fn has_static_address(node: &FreshNode<'_>) -> Option<bool> {
    let mut members = node.members()?.nodes.iter();
    let address = members.find(|member| member.name == *node.name())?.ip?;

    let files = node.interfaces()?.current.as_ref()?;
    let mut configured = files.interfaces.iter();
    if configured.any(|interface| interface.addresses.contains(&address)) {
        return Some(true);
    }

    let link = node.links()?.iter().find(|link| {
        let mut addresses = link.addresses.iter().flatten();
        addresses.any(|own| own.address == address)
    })?;
    let details = files.interface(link.name.as_str())?.details.as_ref()?;
    let is_dynamic = match address {
        IpAddr::V4(_) => details.is_dynamic_v4,
        IpAddr::V6(_) => details.is_dynamic_v6,
    };
    is_dynamic.then_some(false)
}

pub(super) fn ssh_logins_work(setup: &Setup<'_>) -> Option<Outcome> {
    let failing = setup.nodes_failing(|node| {
        let logins = node.logins()?;
        let peers = setup.nodes.iter().filter(|peer| peer.name() != node.name());
        all_yes(peers.map(|peer| match logins.get(peer.name())? {
            Login::Untried | Login::Unfinished => None,
            Login::Works | Login::Worked => Some(true),
            Login::Fails(failure) => failure.kind.is_certain().then_some(false),
        }))
    })?;
    Some(fail_on_nodes(
        &failing,
        "root's ssh login to another node fails",
        "migration and replication need it",
        "Log in from there with `ssh root@NODE` to see the error. `pvecm updatecerts` restores the keys.",
    ))
}

pub(super) fn pve_versions_match(setup: &Setup<'_>) -> Option<Outcome> {
    let mut versions: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
    for node in setup.nodes {
        let version = node.packages()?.manager_version.as_deref()?;
        versions.entry(version).or_default().push(node.name());
    }
    if versions.len() < 2 {
        return Some(Outcome::Passed);
    }

    let mut parts = Vec::new();
    for (version, nodes) in versions {
        parts.push(format!("{version} on {}", listed(nodes)));
    }
    let headline = "the nodes have different versions of Proxmox VE";
    let remedy = "Update the older nodes, one after the other.";
    Some(Outcome::Failed(
        Text::new(headline, parts.join("; ")),
        remedy,
    ))
}

pub(super) fn has_three_ceph_monitors(setup: &Setup<'_>) -> Option<Outcome> {
    if !setup.has_ceph() {
        return Some(Outcome::Skipped);
    }

    let nodes = setup.nodes.iter();
    let maps = nodes.filter_map(|node| node.ceph()?.monmap.as_ref()?.mons.as_ref());
    let monitors = maps.map(Vec::len).min()?;
    if monitors >= 3 {
        return Some(Outcome::Passed);
    }

    let text = Text::new(
        format!("Ceph has only {}", counted(monitors, "monitor")),
        "all its storage stops if one fails",
    );
    let remedy = "Run `pveceph mon create` on further nodes, until there are three.";
    Some(Outcome::Failed(text, remedy))
}

pub(super) fn ceph_network_is_fast(setup: &Setup<'_>) -> Option<Outcome> {
    if !setup.has_ceph() {
        return Some(Outcome::Skipped);
    }

    let failing = setup.nodes_failing(|node| {
        let paths = setup.complete_graph_node(node)?;
        let mut networks = vec![paths.need(&Purpose::CephPublic)?];
        networks.extend(paths.need(&Purpose::CephCluster));
        all_yes(
            networks
                .into_iter()
                .map(|need| has_port_fast_enough_for_ceph(node, need)),
        )
    })?;
    Some(fail_on_nodes(
        &failing,
        "Ceph's network is slower than 10 Gbit/s",
        "a recovery can fill it, and the disks of guests then stall",
        "Move Ceph to ports of at least 10 Gbit/s. Up to five nodes can be cabled to each other, without a switch.",
    ))
}

fn has_port_fast_enough_for_ceph(node: &FreshNode<'_>, need: &Need) -> Option<bool> {
    let ports = Vec::from_iter(need.stacks().flat_map(|stack| &stack.ports));
    if ports.is_empty() {
        return None;
    }

    let speeds = ports.iter().map(|port| node.link(&port.name)?.speed_mbps);
    any_yes(speeds.map(|speed| speed.map(|mbps| mbps >= MIN_CEPH_MBPS)))
}

pub(super) fn pool_min_size_is_safe(setup: &Setup<'_>) -> Option<Outcome> {
    if !setup.has_ceph() {
        return Some(Outcome::Skipped);
    }

    let pools = setup
        .nodes
        .iter()
        .find_map(|node| node.ceph()?.pools.as_ref())?;
    let Some(pool) = pools.iter().find(|pool| pool.min_size < 2) else {
        return Some(Outcome::Passed);
    };

    let text = Text::new(
        format!("Ceph's pool {} has a min_size of 1", pool.pool_name),
        "it accepts writes with a single copy, which one failed disk destroys",
    );
    let remedy = "Give the pool three copies and a min_size of 2: `pveceph pool set POOL --size 3 --min_size 2`.";
    Some(Outcome::Failed(text, remedy))
}
