//! Predicts whether pmxcfs and corosync would start and rejoin the cluster after a boot.
//!
//! A running corosync keeps its old settings when a reload fails, so a bad file can go unnoticed for
//! months. The file of the next boot is compared with what the quorate nodes run with.

use core::net::IpAddr;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use facts::corosync::cmap::Cmap;
use facts::corosync::conf::{
    ConfCopy, ConfNode, CorosyncConf, CorosyncConfFiles, KeyState, NextStart, encryption,
    link_endpoint, setting,
};
use facts::corosync::{Corosync, LinkStatus};
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use quorum::config::QuorumConfig;

use crate::cluster::{ConnectionState, FreshNode, Node, witness};
use crate::element::Element;
use crate::fault::{Fault, HostFault, Kind, Protocol, RejoinFault, RejoinProblem, RejoinRisk};
use crate::world::configured::next_boot_network_config;
use crate::world::{World, membership};

/// The kinds of facts that the forecasts of reporting nodes follow from, besides their addresses.
const INPUTS: [Family; 4] = [
    Family::Corosync,
    Family::CorosyncConf,
    Family::Cmap,
    Family::Interfaces,
];
/// The default `knet_transport`.
const LINK_TRANSPORT: &str = "udp";
/// Settings that a reload does not apply (from `remove_ro_entries` in exec/cfg.c, corosync 3.2.0).
/// A node joins with other values, but can then lose its QDevice, its votes or large messages.
const FIXED: [&str; 3] = [CLUSTER_NAME, "totem.netmtu", "quorum.provider"];
const CLUSTER_NAME: &str = "totem.cluster_name";

/// Finds one fault for the problems in the cluster's file, and one for each other node. Certain and
/// possible problems are different faults.
pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut groups: BTreeMap<(bool, Element), Vec<RejoinRisk>> = BTreeMap::new();
    for risk in rejoin_risks(world) {
        let node = Element::Node(risk.node.clone());
        if risk.is_certain {
            // A bad file is the reason why corosync did not reload it.
            faults.retain(|fault| {
                fault.at != node || !matches!(fault.kind, Kind::Host(HostFault::Drifted(_)))
            });
        }

        let is_shared = risk.problems.iter().any(RejoinProblem::is_cluster_wide)
            && boots_with_cluster_conf(world, &risk.node);
        let at = if is_shared { Element::Cluster } else { node };
        groups.entry((risk.is_certain, at)).or_default().push(risk);
    }

    for ((is_certain, at), risks) in groups {
        faults.push(Fault {
            witnesses: risks.iter().map(|risk| risk.source.clone()).collect(),
            ..Fault::new(at, Kind::Rejoin(RejoinFault { is_certain, risks }))
        });
    }
}

/// Returns, for each node that has any, the problems that could keep it from rejoining after a
/// boot.
fn rejoin_risks(world: &World<'_>) -> Vec<RejoinRisk> {
    let (cluster, nodes) = (world.cluster, &world.nodes);
    let search = || {
        let running = RunningConfig::new(nodes);
        let mut risks = Vec::from_iter(
            nodes
                .iter()
                .filter_map(|node| rejoin_risk(node, node.corosync_conf()?, &running)),
        );
        for node in cluster.nodes.values() {
            if !node.is_reporting(world.now) {
                risks.extend(rejoin_risk_while_down(node, &running));
            }
        }
        risks
    };
    if nodes.len() < cluster.nodes.len() {
        return search();
    }

    let addresses = Vec::from_iter(nodes.iter().map(interface_addresses));
    let cached = &cluster.cache.searches.rejoin_risks;
    cached.run(nodes, &INPUTS, addresses, search)
}

/// Returns the risks that the nodes would have if `corosync.conf.new` replaced the cluster's file.
pub fn draft_risks(world: &World<'_>) -> Vec<RejoinRisk> {
    let running = LazyCell::new(|| RunningConfig::new(&world.nodes));
    let mut risks = Vec::new();
    for node in &world.nodes {
        if let Some(draft) = node.corosync_conf().and_then(|files| files.draft.as_ref()) {
            let files = CorosyncConfFiles {
                cluster: draft.conf.clone(),
                local: None,
                start: Some(draft.start.clone()),
                draft: None,
            };
            risks.extend(rejoin_risk(node, &files, &running));
        }
    }
    risks
}

fn protocol_from_settings<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Protocol {
    let (cipher, hash) = encryption(&setting);
    [setting("totem.transport").unwrap_or("knet"), cipher, hash].map(str::to_owned)
}

fn next_start<'a>(node: &'a FreshNode<'_>) -> Option<&'a NextStart> {
    node.corosync_conf()?.start.as_ref()
}

/// The settings that the quorate nodes run with.
#[derive(Default)]
struct RunningConfig<'a> {
    members: BTreeSet<u32>,
    /// The members, and the nodes that are down.
    listed: BTreeSet<u32>,
    /// The address of a node id on a link, according to each witness.
    addresses: BTreeMap<(u32, LinkNumber), Vec<IpAddr>>,
    /// The host name of a node id on a link, if corosync was given a name and not an address.
    ring_names: BTreeMap<(u32, LinkNumber), String>,
    /// The `knet_transport` of a link, according to each witness.
    transports: BTreeMap<LinkNumber, Vec<String>>,
    /// Each link that runs, with its port according to each witness that knows it.
    ports: BTreeMap<LinkNumber, Vec<u16>>,
    /// The value of each of [`FIXED`], according to each witness.
    fixed: BTreeMap<&'static str, Vec<Option<String>>>,
    versions: Vec<(u64, &'a NodeName)>,
    protocols: Vec<Protocol>,
}

impl<'a> RunningConfig<'a> {
    fn new(nodes: &'a [FreshNode<'a>]) -> Self {
        let mut running = Self::default();
        for node in witness::quorate(nodes) {
            running.add_witness(node, nodes);
        }
        running
    }

    /// Adds what one quorate node runs with. `nodes` are all that report.
    fn add_witness(&mut self, node: &FreshNode<'a>, nodes: &[FreshNode<'_>]) {
        self.members
            .extend(witness::member_ids(node).unwrap_or_default());

        let cmap = node
            .cmap()
            .filter(|cmap| cmap.get("totem.version").is_some());
        if let Some(cmap) = cmap {
            self.add_settings(cmap);
        }

        let Some(corosync) = node.corosync() else {
            return;
        };
        if let Some(version) = corosync.config_version {
            self.versions.push((version, node.name()));
        }

        for (index, link) in corosync.links.iter().flatten().enumerate() {
            self.add_link(node, cmap, link.link);

            for (id, address) in link_addresses(corosync, link) {
                self.listed.insert(id);
                let reports = self.addresses.entry((id, link.link)).or_default();
                let Some(address) = address else {
                    continue;
                };
                match address.parse::<IpAddr>() {
                    Ok(literal) => reports.push(literal),
                    Err(_) => {
                        reports.extend(resolved_address(node, nodes, id, index));
                        self.ring_names.insert((id, link.link), address.to_owned());
                    }
                }
            }
        }
    }

    fn add_settings(&mut self, cmap: &Cmap) {
        self.protocols
            .push(protocol_from_settings(|key| cmap.text(key)));

        // Every cluster has a name, so a map without one is incomplete.
        if cmap.get(CLUSTER_NAME).is_none() {
            return;
        }
        for key in FIXED {
            let number = cmap.count(key).map(|number| number.to_string());
            let value = cmap.text(key).map(str::to_owned).or(number);
            self.fixed.entry(key).or_default().push(value);
        }
    }

    fn add_link(&mut self, node: &FreshNode<'_>, cmap: Option<&Cmap>, link: LinkNumber) {
        let port = next_start(node).and_then(|start| start.running_ports.get(&link).copied());
        self.ports.entry(link).or_default().extend(port);

        if let Some(cmap) = cmap {
            let key = format!("totem.interface.{link}.knet_transport");
            let transport = cmap.text(&key).unwrap_or(LINK_TRANSPORT).to_owned();
            self.transports.entry(link).or_default().push(transport);
        }
    }

    /// Returns a problem if the file changes the link's transport or port. A reload ignores both,
    /// but a start applies them.
    fn changed_transport_or_port(
        &self,
        conf: &CorosyncConf,
        link: LinkNumber,
    ) -> Option<RejoinProblem> {
        let (transport, port) = link_endpoint(conf, link);
        let transports = self.transports.get(&link);
        let (key, running) =
            match transports.and_then(|all| differing_value(&transport.to_owned(), all)) {
                Some(running) => ("knet_transport", running.clone()),
                None => {
                    let running = differing_value(&port, self.ports.get(&link)?)?;
                    ("mcastport", running.to_string())
                }
            };
        Some(RejoinProblem::OtherLinkSetting(link, key, running))
    }

    /// Returns a problem if the file's value of `key` differs from the one that the cluster runs
    /// with.
    fn changed_setting(&self, conf: &CorosyncConf, key: &'static str) -> Option<RejoinProblem> {
        let file = setting(conf, key).map(str::to_owned);
        let running = differing_value(&file, self.fixed.get(key)?)?;
        Some(RejoinProblem::OtherSetting(key, running.clone()))
    }

    /// Returns the file's `config_version`, the highest running one and its node, if another node
    /// runs with a higher one. A joining corosync then exits (`cmap_sync_activate` in exec/cmap.c,
    /// corosync 3.2.0).
    fn newer_config_version(
        &self,
        node: &NodeName,
        conf: &CorosyncConf,
    ) -> Option<(u64, u64, &'a NodeName)> {
        let file = conf.totem.config_version.filter(|version| *version > 0)?;
        let others = self.versions.iter().filter(|(_, name)| *name != node);
        let (running, name) = others.max().filter(|(running, _)| *running > file)?;
        Some((file, *running, *name))
    }
}

/// Returns the node ids on a link, each with its address or host name. The node's own comes last.
fn link_addresses<'a>(corosync: &Corosync, link: &'a LinkStatus) -> Vec<(u32, Option<&'a str>)> {
    let mut all = Vec::new();
    for peer in link.peers.iter().flatten() {
        if Some(peer.node_id) != corosync.node_id {
            all.push((peer.node_id, peer.address.as_deref()));
        }
    }

    if let Some(id) = corosync.node_id {
        all.push((id, link.address.as_deref()));
    }
    all
}

/// Returns the address of a member on the link with this index, according to `node`.
///
/// For a host name, only the member table has the address. It is not updated when a link is
/// replaced, so the member must still have that address.
fn resolved_address(
    node: &FreshNode<'_>,
    nodes: &[FreshNode<'_>],
    id: u32,
    index: usize,
) -> Option<IpAddr> {
    let addresses = membership::member(node, id)?.addresses.as_ref()?;
    if addresses.len() != node.corosync()?.links.as_ref()?.len() {
        return None;
    }

    let address: IpAddr = addresses.get(index)?.parse().ok()?;
    let member = nodes
        .iter()
        .find(|other| other.corosync().and_then(|corosync| corosync.node_id) == Some(id))?;
    (!lacks_address(member, address)).then_some(address)
}

/// Returns a value that the witnesses report instead of `file`, unless enough of them confirm `file`.
fn differing_value<'a, T: PartialEq>(file: &T, reports: &'a [T]) -> Option<&'a T> {
    let confirming = reports.iter().filter(|report| *report == file).count();
    if confirming >= witness::NEEDED {
        return None;
    }
    reports.iter().find(|report| *report != file)
}

/// Returns the addresses of all the node's interfaces, or `None` if any of them is unknown.
fn interface_addresses(node: &FreshNode<'_>) -> Option<Vec<IpAddr>> {
    if !node.is_fully_read(Family::Links) {
        return None;
    }

    let mut all = Vec::new();
    for link in node.links()? {
        all.extend(link.addresses.as_ref()?.iter().map(|own| own.address));
    }
    Some(all)
}

/// Whether the address is known to be neither on an interface nor in the network configuration. The
/// checks of the boot cover an address that only the configuration lacks.
fn lacks_address(node: &FreshNode<'_>, address: IpAddr) -> bool {
    if let Some(network) = next_boot_network_config(node)
        && network
            .interfaces
            .iter()
            .any(|interface| interface.addresses.contains(&address))
    {
        return false;
    }
    interface_addresses(node).is_some_and(|all| !all.contains(&address))
}

/// The problems of one node, by whether they certainly keep it out of the cluster.
#[derive(Default)]
struct Obstacles {
    certain: Vec<RejoinProblem>,
    risks: Vec<RejoinProblem>,
}

/// Checks whether a reporting node would rejoin after a boot. Certain problems hide possible ones.
fn rejoin_risk(
    node: &FreshNode<'_>,
    files: &CorosyncConfFiles,
    running: &RunningConfig<'_>,
) -> Option<RejoinRisk> {
    let start = files.start.as_ref();

    let mut found = Obstacles::default();
    if let Some(start) = start {
        found.certain.extend(rejection_cause(start, running));
        check_start(node, start, &mut found);
    }
    // Our reading of a file that corosync rejects means little.
    let is_rejected = start.is_some_and(|start| start.rejection.is_some());
    if !is_rejected && let Some(conf) = files.at_boot() {
        check_conf_for_next_start(node, files, conf, running, &mut found);
    }

    let is_certain = !found.certain.is_empty();
    let problems = if is_certain {
        found.certain
    } else {
        found.risks
    };
    (!problems.is_empty()).then(|| RejoinRisk {
        node: node.name().clone(),
        is_certain,
        problems,
        source: (node.name().clone(), Family::CorosyncConf),
    })
}

/// Checks `conf`, the file of the next boot.
fn check_conf_for_next_start(
    node: &FreshNode<'_>,
    files: &CorosyncConfFiles,
    conf: &CorosyncConf,
    running: &RunningConfig<'_>,
    found: &mut Obstacles,
) {
    found
        .certain
        .extend(check_settings(node.name(), conf, running));
    for key in FIXED {
        found.risks.extend(running.changed_setting(conf, key));
    }

    // Corosync starts in both cases, but Proxmox VE does not take part in the cluster.
    let host = files.start.as_ref().and_then(|start| start.host.as_ref());
    if host.is_some() && node.is_fully_read(Family::CorosyncConf) {
        if conf.quorum.provider.is_none() {
            found.certain.push(RejoinProblem::NoProvider);
        }
        if files.cluster.is_none() {
            found.certain.push(RejoinProblem::NoClusterCopy);
        }
    }

    let name = host.map_or(node.name().as_str(), |host| host.name.as_str());
    if let Some(own) = nodelist_entry(conf, name) {
        let links = LinkCheck {
            node,
            start: files.start.as_ref(),
            conf,
            own,
            running,
        };
        links.check(found);
    } else if let Some(host) = host {
        found
            .certain
            .push(RejoinProblem::NotListed(host.name.clone()));
    }
}

/// Returns the risk for a node that is down and has missed a newer version of corosync.conf.
fn rejoin_risk_while_down(node: &Node, running: &RunningConfig<'_>) -> Option<RejoinRisk> {
    let conf = node.seen.corosync_conf()?.at_boot()?;
    let id = nodelist_entry(conf, node.name.as_str())?.node_id?;
    let is_down = running.listed.contains(&id) && !running.members.contains(&id);
    let (file, running, peer) = running.newer_config_version(&node.name, conf)?;
    (is_down && node.seen.connection != ConnectionState::Revoked).then(|| RejoinRisk {
        node: node.name.clone(),
        is_certain: true,
        problems: vec![RejoinProblem::MissedVersion { file, running }],
        source: (peer.clone(), Family::Corosync),
    })
}

/// Returns a node's name. Old files have it only as the first address.
fn nodelist_name(entry: &ConfNode) -> Option<&String> {
    entry.name.as_ref().or_else(|| entry.addresses.get(&0))
}

fn nodelist_entry<'a>(conf: &'a CorosyncConf, name: &str) -> Option<&'a ConfNode> {
    conf.nodes.iter().find(|entry| {
        nodelist_name(entry)
            .is_some_and(|full| full == name || full.split('.').next() == Some(name))
    })
}

/// Returns why corosync would reject its file.
fn rejection_cause(start: &NextStart, running: &RunningConfig<'_>) -> Option<RejoinProblem> {
    let why = start.rejection.as_ref()?;

    for name in running.ring_names.values() {
        if start.ring_names.get(name) == Some(&None) {
            return Some(RejoinProblem::RingName(name.clone(), None));
        }
    }
    Some(RejoinProblem::Rejected(start.copy, why.clone()))
}

/// Checks what else pmxcfs and corosync need in order to start.
fn check_start(node: &FreshNode<'_>, start: &NextStart, found: &mut Obstacles) {
    let Obstacles { certain, risks } = found;
    if start.lacks_qdevice_database {
        risks.push(RejoinProblem::NoQdeviceDatabase);
    }

    if let Some(key) = &start.key {
        let problem = RejoinProblem::Key(key.path.clone(), key.state);
        match key.state {
            KeyState::Present => {}
            KeyState::Rewritten => risks.push(problem),
            KeyState::Missing | KeyState::TooShort | KeyState::Replaced => certain.push(problem),
        }
    }

    if let Some(host) = &start.host {
        match host.address {
            None => certain.push(RejoinProblem::Unresolved(host.name.clone())),
            // pmxcfs starts, but the other nodes send migrations and API calls to this address.
            Some(address) if lacks_address(node, address) => {
                risks.push(RejoinProblem::ForeignAddress(host.name.clone(), address));
            }
            Some(_) => {}
        }
    }
}

/// Checks the settings that `corosync -t` accepts although corosync then exits or stays alone.
fn check_settings(
    node: &NodeName,
    conf: &CorosyncConf,
    running: &RunningConfig<'_>,
) -> Vec<RejoinProblem> {
    let mut problems = Vec::new();
    if let Err(why) = QuorumConfig::new(conf)
        && why.is_rejected_by_corosync()
    {
        problems.push(RejoinProblem::Quorum(why));
    }
    if let Some(provider) = &conf.quorum.provider
        && !["corosync_votequorum", "corosync_ykd"].contains(&provider.as_str())
    {
        problems.push(RejoinProblem::Provider(provider.clone()));
    }

    if let Some((file, running, _)) = running.newer_config_version(node, conf) {
        problems.push(RejoinProblem::OldVersion { file, running });
    }

    let file = protocol_from_settings(|key| setting(conf, key));
    if let Some(running) = differing_value(&file, &running.protocols).cloned() {
        problems.push(RejoinProblem::OtherProtocol { file, running });
    }

    // Multicast derives its group from the cluster's name.
    let interfaces = &conf.totem.interfaces;
    let has_group = interfaces
        .iter()
        .any(|link| link.other.contains_key("mcastaddr"));
    if setting(conf, "totem.transport") == Some("udp") && !has_group {
        problems.extend(running.changed_setting(conf, CLUSTER_NAME));
    }

    if let Some(ids) = explicit_node_ids(conf)
        && !ids.is_empty()
    {
        for id in running.members.difference(&ids) {
            problems.push(RejoinProblem::LacksMember(*id));
        }
    }
    problems
}

/// Returns the ids in the nodelist, or `None` if a node has none. Corosync then derives its id from
/// its address.
fn explicit_node_ids(conf: &CorosyncConf) -> Option<BTreeSet<u32>> {
    conf.nodes.iter().map(|entry| entry.node_id).collect()
}

/// Compares the ring addresses in one node's file with those that the cluster runs with.
struct LinkCheck<'a> {
    node: &'a FreshNode<'a>,
    start: Option<&'a NextStart>,
    conf: &'a CorosyncConf,
    /// The node's own entry in `conf`.
    own: &'a ConfNode,
    running: &'a RunningConfig<'a>,
}

impl LinkCheck<'_> {
    /// Adds the wrong addresses. They are certain problems if they leave no link to some member.
    fn check(&self, found: &mut Obstacles) {
        let mut problems = Vec::new();
        let own_links = self.usable_links(self.own, &mut problems);
        let mut is_cut_off = own_links.is_empty() && !self.own.addresses.is_empty();

        for peer in self.conf.nodes.iter().filter(|entry| *entry != self.own) {
            let links = self.usable_links(peer, &mut problems);
            let is_member = peer
                .node_id
                .is_some_and(|id| self.running.members.contains(&id));
            is_cut_off |= is_member && !peer.addresses.is_empty() && links.is_disjoint(&own_links);
        }

        if !is_cut_off {
            found.risks.extend(problems);
        } else if problems.is_empty() {
            found.certain.push(RejoinProblem::NoCommonLink);
        } else {
            found.certain.extend(problems);
        }
    }

    /// Returns the links of an entry that would work, and adds the problems of the others.
    fn usable_links(
        &self,
        entry: &ConfNode,
        problems: &mut Vec<RejoinProblem>,
    ) -> BTreeSet<LinkNumber> {
        let mut usable = BTreeSet::new();
        for (link, address) in &entry.addresses {
            let mut problem = self.address_problem(entry, *link, address);
            if problem.is_none() && entry == self.own {
                problem = self.running.changed_transport_or_port(self.conf, *link);
            }

            if let Some(problem) = problem {
                problems.push(problem);
            } else if self.running.ports.is_empty() || self.running.ports.contains_key(link) {
                usable.insert(*link);
            }
        }
        usable
    }

    /// Returns a problem if a ring address in the file differs from the running one, or is the
    /// node's own and on no interface. `address` can be a host name.
    fn address_problem(
        &self,
        entry: &ConfNode,
        link: LinkNumber,
        address: &str,
    ) -> Option<RejoinProblem> {
        let file = match address.parse::<IpAddr>() {
            Ok(literal) => literal,
            Err(_) => (*self.start?.ring_names.get(address)?)?,
        };

        if let Some(id) = entry.node_id
            && let Some(reports) = self.running.addresses.get(&(id, link))
            && let Some(running) = differing_value(&file, reports)
        {
            let running_name = self.running.ring_names.get(&(id, link));
            if running_name.is_some_and(|name| name == address) {
                return Some(RejoinProblem::RingName(address.to_owned(), Some(file)));
            }

            return Some(RejoinProblem::Moved {
                node: nodelist_name(entry).cloned().unwrap_or_default(),
                link,
                file,
                running: *running,
            });
        }

        let is_missing = entry == self.own && lacks_address(self.node, file);
        is_missing.then_some(RejoinProblem::NoAddress(link, file))
    }
}

/// Whether the node would boot with the cluster's file. The last reports of silent nodes count, so
/// that the answer stays the same while nodes go down and return.
fn boots_with_cluster_conf(world: &World<'_>, name: &NodeName) -> bool {
    let nodes = &world.cluster.nodes;
    let Some(own) = nodes.get(name).and_then(|node| node.seen.corosync_conf()) else {
        return false;
    };
    if let Some(start) = &own.start
        && start.copy == ConfCopy::Cluster
    {
        return true;
    }

    nodes
        .values()
        .filter(|node| node.name != *name)
        .filter_map(|node| node.seen.corosync_conf()?.at_boot())
        .any(|conf| Some(conf) == own.at_boot())
}

/// Whether the check of the node can have missed a problem: a file was unreadable, or its nodelist
/// lacks a node that corosync knows.
pub(crate) fn is_partly_unchecked(world: &World<'_>, node: &FreshNode<'_>) -> bool {
    let Some(files) = node.corosync_conf() else {
        return false;
    };

    if let Some(start) = &files.start
        && !start.errors.is_empty()
    {
        return true;
    }

    // A node that the file lacks is noticed only while it is a member.
    let running = RunningConfig::new(&world.nodes);
    let Some(conf) = files.at_boot() else {
        return !running.listed.is_empty();
    };
    explicit_node_ids(conf).is_some_and(|ids| !running.listed.is_subset(&ids))
}
