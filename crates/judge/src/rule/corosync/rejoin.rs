//! Predicts whether pmxcfs and corosync would start and rejoin the cluster after a boot.
//!
//! A running corosync keeps its old settings when a reload fails, so a bad file can go unnoticed for
//! months. The file of the next boot is compared with what the quorate nodes run with.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::delay::Delay;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::text::Text;
use facts::corosync_conf::{
    ConfCopy, ConfNode, CorosyncConf, CorosyncConfFiles, KeyState, NextStart, QDEVICE_DATABASE,
    encryption, link_endpoint, setting,
};
use facts::name::{LinkNumber, NodeName};
use facts::name_list::listed;
use facts::report::{Fact, Facts as _, Family};
use health::cluster::ConnectionState;
use health::cluster::{FreshNode, Node, witness};
use health::element::Element;
use quorum::config::{BadQuorumConfig, QuorumConfig};

/// The maximum number of problems that one finding names.
const MAX_NAMED: usize = 4;
/// The kinds of facts that the outlooks of reporting nodes follow from, besides their addresses.
const INPUTS: [Family; 4] = [
    Family::Corosync,
    Family::CorosyncConf,
    Family::Cmap,
    Family::Interfaces,
];
/// The default `knet_transport`.
const LINK_TRANSPORT: &str = "udp";
/// Settings that a reload does not apply. A node joins with other values, but can then lose its
/// QDevice, its votes or large messages.
const FIXED: [&str; 3] = [CLUSTER_NAME, "totem.netmtu", "quorum.provider"];
const CLUSTER_NAME: &str = "totem.cluster_name";
const EDIT: &str = "Copy /etc/pve/corosync.conf to /root/corosync.conf, correct the copy and raise its config_version. \
    Test it with `corosync -t -c /root/corosync.conf`, then copy it back.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Problem {
    Rejected(ConfCopy, String),
    Quorum(BadQuorumConfig),
    Provider(String),
    NoProvider,
    NoClusterCopy,
    Key(String, KeyState),
    NoQdeviceDatabase,
    NotListed(String),
    Unresolved(String),
    ForeignAddress(String, IpAddr),
    OldVersion {
        file: u64,
        running: u64,
    },
    /// The version in the last report of a node that is down.
    MissedVersion {
        file: u64,
        running: u64,
    },
    OtherProtocol {
        file: Protocol,
        running: Protocol,
    },
    LacksMember(u32),
    Moved {
        node: String,
        link: LinkNumber,
        file: IpAddr,
        running: IpAddr,
    },
    /// A link, the name of its setting, and the running value.
    OtherLinkSetting(LinkNumber, &'static str, String),
    /// One of [`FIXED`], and the running value.
    OtherSetting(&'static str, Option<String>),
    NoAddress(LinkNumber, IpAddr),
    NoCommonLink,
}

/// The transport, the cipher and the hash, which must be the same on all nodes.
type Protocol = [String; 3];

fn protocol<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Protocol {
    let (cipher, hash) = encryption(&setting);
    [setting("totem.transport").unwrap_or("knet"), cipher, hash].map(str::to_owned)
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(copy, why) => write!(f, "corosync rejects {}: {why}", copy.path()),
            Self::Quorum(why) => write!(f, "corosync rejects its quorum settings: {why}"),
            Self::Provider(name) => write!(f, "corosync has no quorum provider {name:?}"),
            Self::NoProvider => f.write_str("corosync.conf has no quorum provider"),
            Self::NoClusterCopy => {
                f.write_str("/etc/pve/corosync.conf is missing, so pmxcfs would start alone")
            }
            Self::Key(path, KeyState::Missing) => write!(f, "{path} is missing"),
            Self::Key(path, KeyState::TooShort) => write!(f, "{path} is too short"),
            Self::Key(path, _) => write!(f, "{path} was rewritten after corosync had read it"),
            Self::NoQdeviceDatabase => write!(f, "{QDEVICE_DATABASE} is missing"),
            Self::NotListed(name) => write!(f, "the host name {name} is not in corosync.conf"),
            Self::Unresolved(name) => write!(
                f,
                "pmxcfs needs a non-loopback address for the host name {name}, and finds none"
            ),
            Self::ForeignAddress(name, address) => write!(
                f,
                "the host name {name} resolves to {address}, which the node does not have"
            ),
            Self::OldVersion { file, running } => write!(
                f,
                "corosync.conf has version {file}, and another node runs with {running}"
            ),
            Self::MissedVersion { file, running } => write!(
                f,
                "it went down with version {file} of corosync.conf, and the cluster now has {running}"
            ),
            Self::OtherProtocol { file, running } => {
                let [file, running] = [file, running].map(|it| it.join("/"));
                write!(
                    f,
                    "corosync.conf sets {file}, and the cluster runs with {running}"
                )
            }
            Self::LacksMember(id) => write!(f, "corosync.conf lacks the member with node id {id}"),
            Self::Moved {
                node,
                link,
                file,
                running,
            } => write!(
                f,
                "corosync.conf gives {node} the address {file} on link {link}, and the cluster runs with {running}"
            ),
            Self::OtherLinkSetting(link, key, running) => write!(
                f,
                "corosync.conf changes the {key} of link {link}, which runs with {running}"
            ),
            Self::OtherSetting(key, running) => {
                let running = running.as_deref().unwrap_or("the default");
                write!(f, "corosync.conf changes {key}, which runs with {running}")
            }
            Self::NoAddress(link, address) => {
                write!(f, "no interface has {address}, the address of link {link}")
            }
            Self::NoCommonLink => {
                f.write_str("corosync.conf has none of the links that the cluster runs with")
            }
        }
    }
}

impl Problem {
    fn remedy(&self) -> &'static str {
        match self {
            Self::Rejected(ConfCopy::Local, _) => {
                "Correct /etc/corosync/corosync.conf; `corosync -t` tests it. pmxcfs does not overwrite a higher config_version."
            }
            Self::NoClusterCopy => "Copy /etc/corosync/corosync.conf to /etc/pve/corosync.conf.",
            Self::Key(_, KeyState::Rewritten) => {
                "Compare the key's `sha256sum` with another node's. If it differs, copy the key from there."
            }
            Self::Key(..) => {
                "Copy the key from another node with `scp -p`. Do not generate a new one."
            }
            Self::NoQdeviceDatabase => {
                "Corosync-qdevice does not start without it. Copy the directory from another node with `scp -rp`."
            }
            Self::NotListed(_) => "Put the node's name from corosync.conf back into /etc/hostname.",
            Self::Unresolved(_) | Self::ForeignAddress(..) => {
                "Give the host name the node's own address in /etc/hosts; `getent ahosts NAME` shows the result."
            }
            Self::MissedVersion { .. } => {
                "When the node is up again, copy /etc/corosync/corosync.conf to it from another node, and run `systemctl start corosync` there."
            }
            Self::Moved { .. } => {
                "Put the running address back, in /etc/hosts if it is a name. To change an address, add a new link first, and then remove the old one."
            }
            Self::NoAddress(..) => {
                "Add the address to /etc/network/interfaces, or correct corosync.conf."
            }
            _ => EDIT,
        }
    }

    /// Whether the cause is usually in the cluster's file, so that all nodes have the problem.
    fn is_of_cluster(&self) -> bool {
        !matches!(
            self,
            Self::Key(..)
                | Self::NoQdeviceDatabase
                | Self::NotListed(_)
                | Self::Unresolved(_)
                | Self::ForeignAddress(..)
                | Self::NoAddress(..)
                | Self::MissedVersion { .. }
        )
    }
}

/// The problems of one node.
#[derive(Debug)]
pub(crate) struct Outlook<'a> {
    pub(crate) node: &'a NodeName,
    /// Whether the node would certainly stay out of the cluster.
    pub(crate) is_certain: bool,
    problems: Vec<Problem>,
    /// The report that the outlook rests on: the node's own, or a peer's if the node is down.
    source: (&'a NodeName, Family),
}

/// Returns the outlook of each node that has a problem.
pub(crate) fn outlooks<'a>(scene: &'a Scene<'_>) -> Vec<Outlook<'a>> {
    let nodes = Vec::from_iter(scene.nodes());
    let search = || -> Vec<Outlook<'a>> {
        let running = Running::new(&nodes);
        let reporting = nodes.iter().filter_map(|node| outlook(node, &running));
        let silent = scene.cluster.nodes.values();
        let silent = silent.filter(|node| !node.is_speaking(scene.now));
        let absent = silent.filter_map(|node| outlook_while_down(node, &running));
        reporting.chain(absent).collect()
    };
    if nodes.len() < scene.cluster.nodes.len() {
        return search();
    }
    let addresses = Vec::from_iter(nodes.iter().map(addresses));
    let cache = &scene.cluster.cache;
    cache.search("rejoin", &nodes, &INPUTS, addresses, search)
}

/// Whether pmxcfs would exit at its next start, because it cannot resolve the host name.
pub(crate) fn lacks_host_address(node: &FreshNode<'_>) -> bool {
    let host = node
        .corosync_conf()
        .and_then(|it| it.start.as_ref()?.host.as_ref());
    host.is_some_and(|host| host.address.is_none())
}

/// The settings that the quorate nodes run with.
#[derive(Default)]
struct Running<'a> {
    members: BTreeSet<u32>,
    /// The members, and the nodes that are down.
    listed: BTreeSet<u32>,
    links: BTreeSet<LinkNumber>,
    /// The address of a node id on a link, according to each witness.
    addresses: BTreeMap<(u32, LinkNumber), Vec<IpAddr>>,
    /// The `knet_transport` of a link, according to each witness.
    transports: BTreeMap<LinkNumber, Vec<String>>,
    ports: BTreeMap<LinkNumber, Vec<u16>>,
    /// The value of each of [`FIXED`], according to each witness.
    fixed: BTreeMap<&'static str, Vec<Option<String>>>,
    versions: Vec<(u64, &'a NodeName)>,
    protocols: Vec<Protocol>,
}

impl<'a> Running<'a> {
    fn new(nodes: &[FreshNode<'a>]) -> Self {
        let mut running = Self::default();
        let quorate = witness::quorate(nodes);
        for node in nodes.iter().filter(|it| witness::is_among(it, &quorate)) {
            let version = node.corosync().and_then(|it| it.config_version);
            running.versions.extend(version.map(|it| (it, node.name())));
            running
                .members
                .extend(witness::member_ids(node).unwrap_or_default());
            let cmap = node.cmap().filter(|it| it.get("totem.version").is_some());
            running
                .protocols
                .extend(cmap.map(|cmap| protocol(|key| cmap.text(key))));
            // Every cluster has a name, so a map without one is incomplete.
            if let Some(cmap) = cmap.filter(|it| it.get(CLUSTER_NAME).is_some()) {
                for key in FIXED {
                    let number = cmap.count(key).map(|it| it.to_string());
                    let value = cmap.text(key).map(str::to_owned).or(number);
                    running.fixed.entry(key).or_default().push(value);
                }
            }
            running.add_links(node, nodes);
        }
        running
    }

    fn add_links(&mut self, node: &FreshNode<'_>, nodes: &[FreshNode<'_>]) {
        let Some(corosync) = node.corosync() else {
            return;
        };
        let links = corosync.links.as_deref().unwrap_or_default();
        for (place, link) in links.iter().enumerate() {
            // For a host name, only the member table has the address. It is not updated when a link
            // is replaced, so the member must still have that address.
            let resolved = |id: u32| {
                let member = health::state::membership::member(node, id)?;
                let all = member
                    .addresses
                    .as_ref()
                    .filter(|it| it.len() == links.len())?;
                let address = all.get(place)?.parse().ok()?;
                let has_id =
                    |it: &&FreshNode<'_>| it.corosync().and_then(|it| it.node_id) == Some(id);
                (!lacks_address(nodes.iter().find(has_id)?, address)).then_some(address)
            };
            let peers = link.peers.iter().flatten();
            let peers = peers.filter(|peer| Some(peer.node_id) != corosync.node_id);
            let own = corosync.node_id.map(|id| (id, &link.address));
            for (id, address) in peers.map(|it| (it.node_id, &it.address)).chain(own) {
                let address = address
                    .as_ref()
                    .and_then(|it| it.parse().ok().or_else(|| resolved(id)));
                self.addresses
                    .entry((id, link.link))
                    .or_default()
                    .extend(address);
                self.listed.insert(id);
            }
            self.links.insert(link.link);
            let start = node.corosync_conf().and_then(|it| it.start.as_ref());
            let port = start.and_then(|it| it.running_ports.get(&link.link).copied());
            self.ports.entry(link.link).or_default().extend(port);
            if let Some(cmap) = node.cmap().filter(|it| it.get("totem.version").is_some()) {
                let key = format!("totem.interface.{}.knet_transport", link.link);
                let transport = cmap.text(&key).unwrap_or(LINK_TRANSPORT).to_owned();
                self.transports
                    .entry(link.link)
                    .or_default()
                    .push(transport);
            }
        }
    }

    /// A reload changes neither the transport nor the port of a link, but a start does.
    fn other_endpoint(&self, conf: &CorosyncConf, link: LinkNumber) -> Option<Problem> {
        let (transport, port) = link_endpoint(conf, link);
        let transports = self.transports.get(&link);
        if let Some(running) = transports.and_then(|all| instead(&transport.to_owned(), all)) {
            return Some(Problem::OtherLinkSetting(
                link,
                "knet_transport",
                running.clone(),
            ));
        }
        let running = instead(&port, self.ports.get(&link)?)?;
        Some(Problem::OtherLinkSetting(
            link,
            "mcastport",
            running.to_string(),
        ))
    }

    fn other_setting(&self, conf: &CorosyncConf, key: &'static str) -> Option<Problem> {
        let file = setting(conf, key).map(str::to_owned);
        let running = instead(&file, self.fixed.get(key)?)?;
        Some(Problem::OtherSetting(key, running.clone()))
    }

    /// Returns the highest version among the other nodes if it makes a joining corosync exit.
    fn newer(&self, node: &NodeName, conf: &CorosyncConf) -> Option<(u64, u64, &'a NodeName)> {
        let file = conf.totem.config_version.filter(|it| *it > 0)?;
        let others = self.versions.iter().filter(|(_, name)| *name != node);
        let (running, name) = others.max().filter(|(running, _)| *running > file)?;
        Some((file, *running, *name))
    }
}

/// Returns a value that the witnesses report instead of `file`, unless enough of them confirm `file`.
fn instead<'a, T: PartialEq>(file: &T, reports: &'a [T]) -> Option<&'a T> {
    let confirming = reports.iter().filter(|it| *it == file);
    let is_confirmed = confirming.take(witness::NEEDED).count() == witness::NEEDED;
    (!is_confirmed).then(|| reports.iter().find(|it| *it != file))?
}

fn is_whole(fact: &Fact) -> bool {
    fact.standing().problems.is_empty()
}

/// Returns the addresses of all the node's interfaces, or `None` if any of them is unknown.
fn addresses(node: &FreshNode<'_>) -> Option<Vec<IpAddr>> {
    node.fact(Family::Links).filter(|it| is_whole(it))?;
    let mut all = Vec::new();
    for link in node.links()? {
        all.extend(link.addresses.as_ref()?.iter().map(|it| it.address));
    }
    Some(all)
}

/// Whether the address is known to be neither on an interface nor in the network configuration. The
/// rule `node-would-not-return` covers an address that only the configuration lacks.
fn lacks_address(node: &FreshNode<'_>, address: IpAddr) -> bool {
    let next = node
        .interfaces()
        .and_then(|it| it.pending.as_ref().or(it.current.as_ref()));
    let mut declared = next.into_iter().flat_map(|it| &it.interfaces);
    addresses(node).is_some_and(|all| !all.contains(&address))
        && !declared.any(|it| it.addresses.contains(&address))
}

fn outlook<'a>(node: &FreshNode<'a>, running: &Running<'_>) -> Option<Outlook<'a>> {
    let files = node.corosync_conf()?;
    let (mut certain, mut risks) = (Vec::new(), Vec::new());
    if let Some(start) = &files.start {
        check_start(node, start, &mut certain, &mut risks);
    }
    // Our reading of a file that corosync rejects means little.
    let is_rejected = files
        .start
        .as_ref()
        .is_some_and(|it| it.rejection.is_some());
    if let Some(conf) = files.at_boot().filter(|_| !is_rejected) {
        certain.extend(check_settings(node.name(), conf, running));
        risks.extend(
            FIXED
                .into_iter()
                .filter_map(|key| running.other_setting(conf, key)),
        );
        let host = files.start.as_ref().and_then(|it| it.host.as_ref());
        // Corosync starts in both cases, but Proxmox VE does not take part in the cluster.
        if host.is_some() && node.fact(Family::CorosyncConf).is_some_and(is_whole) {
            let has_provider = conf.quorum.provider.is_some();
            certain.extend((!has_provider).then_some(Problem::NoProvider));
            certain.extend(files.cluster.is_none().then_some(Problem::NoClusterCopy));
        }
        let name = host.map_or(node.name().as_str(), |host| host.name.as_str());
        match entry(conf, name) {
            Some(own) => {
                let (is_cut_off, problems) = check_links(node, own, files, running);
                let list = if is_cut_off { &mut certain } else { &mut risks };
                list.extend(problems);
            }
            None => certain.extend(host.map(|host| Problem::NotListed(host.name.clone()))),
        }
    }
    let is_certain = !certain.is_empty();
    let problems = if is_certain { certain } else { risks };
    (!problems.is_empty()).then_some(Outlook {
        node: node.name(),
        is_certain,
        problems,
        source: (node.name(), Family::CorosyncConf),
    })
}

fn last_files(node: &Node) -> Option<&CorosyncConfFiles> {
    let Fact::CorosyncConf(files) = &*node.held(Family::CorosyncConf)?.fact else {
        return None;
    };
    let files: &CorosyncConfFiles = files.known()?;
    Some(files)
}

fn outlook_while_down<'a>(node: &'a Node, running: &Running<'a>) -> Option<Outlook<'a>> {
    let conf = last_files(node)?.at_boot()?;
    let id = entry(conf, node.name.as_str())?.node_id?;
    let is_down = running.listed.contains(&id) && !running.members.contains(&id);
    let (file, running, peer) = running.newer(&node.name, conf)?;
    (is_down && node.seen.hearing != ConnectionState::Revoked).then(|| Outlook {
        node: &node.name,
        is_certain: true,
        problems: vec![Problem::MissedVersion { file, running }],
        source: (peer, Family::Corosync),
    })
}

/// Returns a node's name. Old files have it only as the first address.
fn name_of(entry: &ConfNode) -> Option<&String> {
    entry.name.as_ref().or_else(|| entry.addresses.get(&0))
}

fn entry<'a>(conf: &'a CorosyncConf, name: &str) -> Option<&'a ConfNode> {
    let is_it = |listed: &String| listed == name || listed.split('.').next() == Some(name);
    conf.nodes.iter().find(|it| name_of(it).is_some_and(is_it))
}

fn check_start(
    node: &FreshNode<'_>,
    start: &NextStart,
    certain: &mut Vec<Problem>,
    risks: &mut Vec<Problem>,
) {
    certain.extend(
        start
            .rejection
            .clone()
            .map(|why| Problem::Rejected(start.copy, why)),
    );
    risks.extend(
        start
            .lacks_qdevice_database
            .then_some(Problem::NoQdeviceDatabase),
    );
    if let Some(key) = &start.key {
        let problem = Problem::Key(key.path.clone(), key.state);
        match key.state {
            KeyState::Present => {}
            KeyState::Rewritten => risks.push(problem),
            KeyState::Missing | KeyState::TooShort => certain.push(problem),
        }
    }
    if let Some(host) = &start.host {
        match host.address {
            None => certain.push(Problem::Unresolved(host.name.clone())),
            // pmxcfs starts, but the other nodes send migrations and API calls to this address.
            Some(address) if lacks_address(node, address) => {
                risks.push(Problem::ForeignAddress(host.name.clone(), address));
            }
            Some(_) => {}
        }
    }
}

/// Checks the settings that `corosync -t` accepts although corosync then exits or stays alone.
fn check_settings(node: &NodeName, conf: &CorosyncConf, running: &Running<'_>) -> Vec<Problem> {
    let bad_quorum = QuorumConfig::new(conf)
        .err()
        .filter(BadQuorumConfig::is_corosyncs);
    let mut problems = Vec::from_iter(bad_quorum.map(Problem::Quorum));
    let provider = conf.quorum.provider.as_ref();
    let unknown =
        provider.filter(|it| !["corosync_votequorum", "corosync_ykd"].contains(&it.as_str()));
    problems.extend(unknown.cloned().map(Problem::Provider));
    let newer = running.newer(node, conf);
    problems.extend(newer.map(|(file, running, _)| Problem::OldVersion { file, running }));
    let file = protocol(|key| setting(conf, key));
    if let Some(running) = instead(&file, &running.protocols).cloned() {
        problems.push(Problem::OtherProtocol { file, running });
    }
    // Multicast derives its group from the cluster's name.
    let has_group = (conf.totem.interfaces.iter()).any(|it| it.other.contains_key("mcastaddr"));
    if setting(conf, "totem.transport") == Some("udp") && !has_group {
        problems.extend(running.other_setting(conf, CLUSTER_NAME));
    }
    // Without explicit ids, corosync derives them from the addresses.
    let ids: Option<BTreeSet<u32>> = conf.nodes.iter().map(|it| it.node_id).collect();
    if let Some(ids) = ids.filter(|ids| !ids.is_empty()) {
        problems.extend(
            running
                .members
                .difference(&ids)
                .copied()
                .map(Problem::LacksMember),
        );
    }
    problems
}

/// Returns the wrong ring addresses, and whether they leave the node without any link to a member.
fn check_links(
    node: &FreshNode<'_>,
    own: &ConfNode,
    files: &CorosyncConfFiles,
    running: &Running<'_>,
) -> (bool, Vec<Problem>) {
    let resolve = |text: &String| {
        let named = || *files.start.as_ref()?.ring_names.get(text)?;
        text.parse::<IpAddr>().ok().or_else(named)
    };
    let mut problems = Vec::new();
    let mut usable_links = |entry: &ConfNode| {
        let mut usable = BTreeSet::new();
        for (link, text) in &entry.addresses {
            let problem = resolve(text).and_then(|file| {
                let reports = entry
                    .node_id
                    .and_then(|id| running.addresses.get(&(id, *link)));
                match reports.and_then(|reports| instead(&file, reports)) {
                    Some(running) => Some(Problem::Moved {
                        node: name_of(entry).cloned().unwrap_or_default(),
                        link: *link,
                        file,
                        running: *running,
                    }),
                    None => (entry == own && lacks_address(node, file))
                        .then_some(Problem::NoAddress(*link, file)),
                }
            });
            let conf = files.at_boot().filter(|_| entry == own);
            let problem = problem.or_else(|| running.other_endpoint(conf?, *link));
            if problem.is_none() && (running.links.is_empty() || running.links.contains(link)) {
                usable.insert(*link);
            }
            problems.extend(problem);
        }
        usable
    };
    let own_links = usable_links(own);
    let mut is_cut_off = own_links.is_empty() && !own.addresses.is_empty();
    for peer in files
        .at_boot()
        .into_iter()
        .flat_map(|conf| &conf.nodes)
        .filter(|it| *it != own)
    {
        let is_member = peer.node_id.is_some_and(|id| running.members.contains(&id));
        is_cut_off |=
            usable_links(peer).is_disjoint(&own_links) && is_member && !peer.addresses.is_empty();
    }
    if is_cut_off && problems.is_empty() {
        problems.push(Problem::NoCommonLink);
    }
    (is_cut_off, problems)
}

/// Whether the node would boot with the cluster's file. The last reports of silent nodes count, so
/// that the answer stays the same while nodes go down and return.
fn has_cluster_file(scene: &Scene<'_>, name: &NodeName) -> bool {
    let nodes = &scene.cluster.nodes;
    let Some(own) = nodes.get(name).and_then(|node| last_files(node)) else {
        return false;
    };
    let others = nodes.values().filter(|node| node.name != *name);
    let mut others = others.filter_map(|node| last_files(node)?.at_boot());
    own.start
        .as_ref()
        .is_some_and(|it| it.copy == ConfCopy::Cluster)
        || others.any(|conf| Some(conf) == own.at_boot())
}

/// Whether a fault that was found on `nodes` may still be there, although its finding is gone.
pub(crate) fn may_persist(
    scene: &Scene<'_>,
    is_certain: bool,
    subject: &Element,
    nodes: &BTreeSet<NodeName>,
) -> bool {
    let fresh = Vec::from_iter(scene.nodes());
    let running = Running::new(&fresh);
    let is_unchecked = |node: &FreshNode<'_>| {
        node.corosync_conf().is_some_and(|files| {
            let entries = files.at_boot().into_iter().flat_map(|conf| &conf.nodes);
            let ids: Option<BTreeSet<u32>> = entries.map(|it| it.node_id).collect();
            // A node that the file lacks is noticed only while it is a member.
            ids.is_some_and(|ids| !running.listed.is_subset(&ids))
                || files.start.as_ref().is_some_and(|it| !it.errors.is_empty())
        })
    };
    let is_reported_otherwise = |one: Outlook<'_>| {
        if one.is_certain == is_certain {
            *subject != Element::Cluster || one.problems.iter().any(Problem::is_of_cluster)
        } else {
            // A certain problem hides the risks.
            one.is_certain
        }
    };
    let mut affected = fresh.iter().filter(|node| nodes.contains(node.name()));
    affected.any(|node| {
        is_unchecked(node) || outlook(node, &running).is_some_and(is_reported_otherwise)
    })
}

/// Returns one finding for the problems in the cluster's file, and one for each other node.
pub(crate) fn findings(scene: &Scene<'_>, is_certain: bool, headline: &str) -> Vec<Finding> {
    let mut all = outlooks(scene);
    all.retain(|outlook| outlook.is_certain == is_certain);
    let is_shared = |one: &&Outlook<'_>| {
        one.problems.iter().any(Problem::is_of_cluster) && has_cluster_file(scene, one.node)
    };
    let (shared, single): (Vec<_>, Vec<_>) = all.iter().partition(is_shared);
    let of_nodes = single
        .into_iter()
        .map(|one| (Element::Node(one.node.clone()), vec![one]));
    let of_cluster = (!shared.is_empty()).then_some((Element::Cluster, shared));
    let groups = of_cluster.into_iter().chain(of_nodes);
    groups
        .map(|(subject, group)| finding(subject, &group, headline))
        .collect()
}

fn finding(subject: Element, group: &[&Outlook<'_>], headline: &str) -> Finding {
    let nodes = || group.iter().map(|one| one.node);
    let mut text = Text::from(format!("{} {headline}", listed(nodes())));
    let mut steps = vec![
        "Until this is fixed, do not reboot, and do not restart corosync or pve-cluster."
            .to_owned(),
    ];
    let mut named = Vec::new();
    for problem in group.iter().flat_map(|one| &one.problems) {
        if named.len() == MAX_NAMED || named.contains(&problem) {
            continue;
        }
        named.push(problem);
        let having = Vec::from_iter(
            group
                .iter()
                .filter(|one| one.problems.contains(problem))
                .map(|one| one.node),
        );
        text = if having.len() == group.len() {
            text.and(&problem.to_string())
        } else {
            text.and(&format!("on {}, {problem}", listed(having)))
        };
        if !steps.iter().any(|step| step == problem.remedy()) {
            steps.push(problem.remedy().to_owned());
        }
    }
    if matches!(named.as_slice(), [Problem::MissedVersion { .. }]) {
        steps.remove(0);
    }
    // No outage explains a bad file, and a maintenance is when it matters most.
    let mut found = Finding::new(Severity::Warning, subject, text)
        .is_loss_of([])
        .affects(nodes())
        // A changed file has to reach all nodes, and corosync has to reload it.
        .delay(Delay::SPREAD)
        .remedy_in_steps(steps)
        .undo("Keep a copy of each file before you change it.");
    for one in group {
        let (node, family) = one.source;
        let words = one.problems.first().map(ToString::to_string);
        found = found.seen_in(node, family, words.unwrap_or_default());
    }
    found
}
