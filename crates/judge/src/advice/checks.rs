//! The check of each recommendation. `None` means that the facts do not tell.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use facts::corosync::conf::CorosyncConf;
use facts::name::list::listed;
use facts::name::{LinkNumber, NodeName};
use facts::network::link::Link;
use facts::proxmox::logins::Login;
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::topology::{Failover, Need, SharedService, Stack};
use health::world::membership::VoteMargin;
use health::world::thresholds::SLOW_REGROUPING_MS;
use health::world::{Bond, World};

use crate::scene::Scene;

const MIN_CEPH_MBPS: u32 = 10_000;

/// The input of the checks.
pub(super) struct Setup<'a> {
    pub(super) scene: &'a Scene<'a>,
    world: &'a World<'a>,
    /// The nodes that report.
    pub(super) nodes: &'a [FreshNode<'a>],
    /// The corosync.conf that they agree on. It is empty if there is none.
    pub(super) conf: &'a CorosyncConf,
}

#[derive(Clone)]
pub(super) enum Outcome {
    Passed,
    /// Without `nodes`, it is about the whole cluster. `values` are the names and numbers found.
    Failed {
        nodes: Vec<NodeName>,
        values: String,
    },
    /// The advice does not apply, or another row names the same weakness.
    Skipped,
}

impl Outcome {
    /// Fails for these nodes, or passes if there are none.
    fn on_nodes(nodes: Vec<NodeName>) -> Self {
        if nodes.is_empty() {
            return Self::Passed;
        }
        Self::Failed {
            nodes,
            values: String::new(),
        }
    }

    fn failed(values: impl Into<String>) -> Self {
        Self::Failed {
            nodes: Vec::new(),
            values: values.into(),
        }
    }
}

impl<'a> Setup<'a> {
    pub(super) fn new(scene: &'a Scene<'a>) -> Self {
        static NO_CONF: LazyLock<CorosyncConf> = LazyLock::new(CorosyncConf::default);
        let world = scene.world();
        Self {
            scene,
            world,
            nodes: &world.nodes,
            conf: world.nodelist().unwrap_or(&NO_CONF),
        }
    }

    /// Fails for the nodes that fail a test. `None` if none does, but some cannot be tested.
    fn on_each_node(&self, test: impl Fn(&FreshNode<'_>) -> Option<bool>) -> Option<Outcome> {
        let (mut failing, mut is_known) = (Vec::new(), true);
        for node in self.nodes {
            match test(node) {
                Some(true) => {}
                Some(false) => failing.push(node.name().clone()),
                None => is_known = false,
            }
        }
        (is_known || !failing.is_empty()).then(|| Outcome::on_nodes(failing))
    }

    /// Returns the corosync links of a node, if the ports of each are known.
    fn corosync_links(&self, node: &FreshNode<'_>) -> Option<Vec<&Need>> {
        let paths = self.world.graph.fully_known(node.name())?;
        let mut links = Vec::new();
        for number in self.conf.nodes.first()?.addresses.keys() {
            let link = paths.need(&Purpose::Corosync(*number))?;
            if !link.is_traced() || link.ports().next().is_none() {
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
        let needs = self.world.graph.fully_known(node.name())?.needs.iter();
        let heavy = needs.filter(|need| is_heavy_traffic(&need.purpose));
        all_yes(heavy.map(|need| avoids_ports_of(need, link)))
    }

    fn has_ceph(&self) -> bool {
        self.nodes.iter().any(|node| node.ceph().is_some())
    }
}

/// Returns the link that carries corosync's traffic while all links work: the one with the highest
/// priority, and among those the lowest number (`_host_dstcache_update_sync` in libknet/host.c,
/// kronosnet 1.36). `None` in a mode that uses all links at once.
fn preferred_link(conf: &CorosyncConf) -> Option<LinkNumber> {
    if conf.totem.link_mode.as_deref().unwrap_or("passive") != "passive" {
        return None;
    }

    let links = conf.nodes.first()?.addresses.keys().copied();
    links.min_by_key(|link| std::cmp::Reverse(link_priority(conf, *link)))
}

/// The default is that of `configure_link_params` in exec/totemconfig.c, corosync 3.2.0.
fn link_priority(conf: &CorosyncConf, link: LinkNumber) -> u32 {
    const DEFAULT: u32 = 1;

    let sections = conf.totem.interfaces.iter().rev();
    let mut own = sections.filter(|section| section.link.unwrap_or(0) == link);
    own.find_map(|section| section.priority).unwrap_or(DEFAULT)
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

pub(super) fn has_spare_vote(setup: &Setup<'_>) -> Option<Outcome> {
    // If a failure has used up the spare votes, that failure is the news.
    let votes = VoteMargin::smallest(setup.nodes)?;
    if votes.margin == 0 && votes.total >= votes.expected && votes.expected > 1 {
        return Some(Outcome::failed(""));
    }

    let voters = setup.conf.nodes.iter().filter(|node| node.votes != Some(0));
    match voters.count() + usize::from(setup.conf.quorum.device.is_some()) {
        3.. => Some(Outcome::Passed),
        _ => Some(Outcome::Skipped),
    }
}

pub(super) fn breaks_ties(setup: &Setup<'_>) -> Option<Outcome> {
    let (nodes, quorum) = (&setup.conf.nodes, &setup.conf.quorum);
    if quorum.device.is_some() && nodes.len().is_multiple_of(2) {
        return Some(Outcome::Passed);
    }

    // Two votes get the same advice for their lack of a spare one.
    let votes: u64 = nodes
        .iter()
        .map(|node| u64::from(node.votes.unwrap_or(1)))
        .sum();
    let is_decided = quorum.device.is_some()
        || quorum.two_node == Some(true)
        || quorum.auto_tie_breaker == Some(true);
    if is_decided || votes <= 2 || !votes.is_multiple_of(2) {
        return Some(Outcome::Skipped);
    }
    Some(Outcome::failed(counted(votes, "vote")))
}

pub(super) fn qdevice_only_with_even_nodes(setup: &Setup<'_>) -> Option<Outcome> {
    let nodes = setup.conf.nodes.len();
    Some(match setup.conf.quorum.device {
        None => Outcome::Skipped,
        Some(_) if nodes.is_multiple_of(2) => Outcome::Passed,
        Some(_) => Outcome::failed(counted(nodes, "node")),
    })
}

pub(super) fn qdevice_is_outside(setup: &Setup<'_>) -> Option<Outcome> {
    match setup.conf.quorum.device {
        Some(_) => Some(runs_outside(setup, SharedService::Qdevice)),
        None => Some(Outcome::Skipped),
    }
}

pub(super) fn collector_is_outside(setup: &Setup<'_>) -> Option<Outcome> {
    Some(runs_outside(setup, SharedService::Collector))
}

/// Never passes: a service can run in a guest that no node recognises.
fn runs_outside(setup: &Setup<'_>, service: SharedService) -> Outcome {
    match setup.world.host_of(service) {
        Some(node) if setup.world.node(&node).is_some() => Outcome::on_nodes(vec![node]),
        _ => Outcome::Skipped,
    }
}

pub(super) fn uses_knet_transport(setup: &Setup<'_>) -> Option<Outcome> {
    Some(match setup.conf.totem.transport.as_deref() {
        None | Some("knet") => Outcome::Passed,
        Some(transport) => Outcome::failed(transport),
    })
}

pub(super) fn ring_addresses_are_ips(setup: &Setup<'_>) -> Option<Outcome> {
    let mut addresses = setup
        .conf
        .nodes
        .iter()
        .flat_map(|node| node.addresses.values());
    let name = addresses.find(|address| address.parse::<IpAddr>().is_err());
    Some(name.map_or(Outcome::Passed, Outcome::failed))
}

pub(super) fn has_second_link(setup: &Setup<'_>) -> Option<Outcome> {
    let counts = setup.conf.nodes.iter().map(|node| node.addresses.len());
    Some(match (counts.clone().min()?, counts.max()?) {
        (2.., _) => Outcome::Passed,
        (_, 1) => Outcome::failed(""),
        _ => Outcome::Skipped,
    })
}

pub(super) fn links_are_independent(setup: &Setup<'_>) -> Option<Outcome> {
    if setup.conf.nodes.first()?.addresses.len() < 2 {
        return Some(Outcome::Skipped);
    }

    setup.on_each_node(|node| {
        let links = setup.corosync_links(node)?;
        let ports = links.iter().flat_map(|link| link.ports());
        let switches =
            BTreeSet::from_iter(ports.map(|port| setup.world.last_switch(node.name(), &port.name)));
        if switches.len() == 1 && !switches.contains(&None) {
            return Some(false);
        }

        let (first, others) = links.split_first()?;
        any_yes(others.iter().map(|other| avoids_ports_of(other, first)))
    })
}

/// Checks that each node has a corosync link whose ports carry no guest or storage traffic.
pub(super) fn has_dedicated_link(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(|node| {
        let links = setup.corosync_links(node)?;
        any_yes(
            links
                .iter()
                .map(|link| setup.has_dedicated_ports(node, link)),
        )
    })
}

/// Fails for the nodes on which the preferred link shares its ports with guests or storage.
fn preferred_link_is_dedicated(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(|node| setup.has_dedicated_ports(node, setup.preferred_link(node)?))
}

/// Checks that the corosync link with the highest priority carries no guest or storage traffic.
pub(super) fn prefers_dedicated_link(setup: &Setup<'_>) -> Option<Outcome> {
    if !matches!(has_dedicated_link(setup)?, Outcome::Passed) {
        return Some(Outcome::Skipped);
    }

    preferred_link_is_dedicated(setup)
}

pub(super) fn migration_avoids_preferred_link(setup: &Setup<'_>) -> Option<Outcome> {
    if let Some(Outcome::Failed { .. }) = preferred_link_is_dedicated(setup) {
        return Some(Outcome::Skipped);
    }

    setup.on_each_node(|node| {
        let paths = setup.world.graph.fully_known(node.name())?;
        let own_network = paths.need(&Purpose::Migration);
        let migration = own_network.or_else(|| paths.need(&Purpose::Management))?;
        avoids_ports_of(migration, setup.preferred_link(node)?)
    })
}

pub(super) fn bonds_fail_over_fast(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(|node| {
        let links = setup.corosync_links(node)?;
        let stacks = links.iter().flat_map(|link| link.stacks());
        all_yes(stacks.map(|stack| fails_over_fast(node, stack)))
    })
}

/// Whether both ends use fast LACP, or the stack has no bond that spreads its traffic.
fn fails_over_fast(node: &FreshNode<'_>, stack: &Stack) -> Option<bool> {
    let Some(used) = stack.bond() else {
        return Some(true);
    };
    match used.failover {
        Failover::LacpFast => {}
        Failover::ActiveBackup => return Some(true),
        Failover::LacpSlow | Failover::Broadcast => return Some(false),
        Failover::Blind => return Bond::find(node, &used.bond)?.mode.map(|_| false),
    }

    let bond = node.bonds()?.iter().find(|bond| bond.name == used.bond)?;
    all_yes(bond.slaves.iter().map(|port| port.has_fast_partner()))
}

pub(super) fn has_link_without_active_backup(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(|node| {
        let links = setup.corosync_links(node)?;
        let mut stacks = links.iter().flat_map(|link| link.stacks());
        Some(stacks.any(|stack| stack.failover() != Some(Failover::ActiveBackup)))
    })
}

pub(super) fn regroups_fast(setup: &Setup<'_>) -> Option<Outcome> {
    let (mut slowest_ms, mut is_known) = (None, true);
    for node in setup.nodes {
        let time_ms = node.regrouping_ms();
        slowest_ms = slowest_ms.max(time_ms.filter(|ms| *ms > SLOW_REGROUPING_MS));
        is_known &= time_ms.is_some();
    }

    match slowest_ms {
        Some(ms) => Some(Outcome::failed(format!(
            "it needs {}.{} s",
            ms / 1_000,
            ms % 1_000 / 100
        ))),
        None => is_known.then_some(Outcome::Passed),
    }
}

/// An e1000e with TCP segmentation offload can hang under load, and keeps its carrier meanwhile.
pub(super) fn avoids_hanging_cards(setup: &Setup<'_>) -> Option<Outcome> {
    let (mut nodes, mut cards) = (Vec::new(), BTreeSet::new());
    for node in setup.nodes.iter().filter(|_| setup.conf.nodes.len() > 1) {
        let needs = setup.world.graph.needs_of(node.name()).iter();
        let rings = Vec::from_iter(needs.filter(|need| need.is_corosync()));
        for card in node.known_links() {
            if card.can_hang_with_tso()
                && card.tso == Some(true)
                && !rings.is_empty()
                && rings.iter().all(|ring| {
                    ring.stacks()
                        .any(|stack| fails_if_card_hangs(node, stack, card))
                })
            {
                nodes.push(node.name().clone());
                cards.insert(&card.name);
            }
        }
    }

    nodes.dedup();
    if nodes.is_empty() {
        return Some(Outcome::Passed);
    }
    Some(Outcome::Failed {
        nodes,
        values: listed(cards),
    })
}

/// Whether the stack stops working if this card hangs.
fn fails_if_card_hangs(node: &FreshNode<'_>, stack: &Stack, card: &Link) -> bool {
    // A bond that watches only the carrier keeps using a hung card.
    let is_probed = node
        .bonds()
        .into_iter()
        .flatten()
        .any(|bond| Some(&bond.name) == card.master.as_ref() && bond.arp_polling_ms > Some(0));
    let is_broadcast = stack.failover() == Some(Failover::Broadcast);
    let has_spare = stack.ports.len() > 1 && (is_probed || is_broadcast || stack.speaks_lacp());

    !has_spare
        && stack
            .ports
            .iter()
            .any(|port| port.name == card.name && !port.is_standby)
}

pub(super) fn node_addresses_are_static(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(has_static_address)
}

/// Whether the node's cluster address is static in its network files. `None` if they do not tell.
fn has_static_address(node: &FreshNode<'_>) -> Option<bool> {
    let address = node.management_address()?;
    let files = node.interfaces()?.current.as_ref()?;
    let mut configured = files.interfaces.iter();
    if configured.any(|interface| interface.addresses.contains(&address)) {
        return Some(true);
    }

    let link = node
        .links()?
        .iter()
        .find(|link| link.has_address(address))?;
    let details = files.interface(link.name.as_str())?.details.as_ref()?;
    let is_dynamic = match address {
        IpAddr::V4(_) => details.is_dynamic_v4,
        IpAddr::V6(_) => details.is_dynamic_v6,
    };
    is_dynamic.then_some(false)
}

pub(super) fn ssh_logins_work(setup: &Setup<'_>) -> Option<Outcome> {
    setup.on_each_node(|node| {
        let logins = node.logins()?;
        let peers = setup.nodes.iter().filter(|peer| peer.name() != node.name());
        all_yes(peers.map(|peer| match logins.get(peer.name())? {
            Login::Untried | Login::Unfinished => None,
            Login::Works | Login::Worked => Some(true),
            Login::Fails(failure) => failure.kind.is_certain().then_some(false),
        }))
    })
}

pub(super) fn pve_versions_match(setup: &Setup<'_>) -> Option<Outcome> {
    let mut versions: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
    for node in setup.nodes {
        if let Some(version) = node
            .packages()
            .and_then(|packages| packages.manager_version.as_deref())
        {
            versions.entry(version).or_default().push(node.name());
        }
    }
    if versions.len() < 2 {
        let known: usize = versions.values().map(Vec::len).sum();
        return (known == setup.nodes.len()).then_some(Outcome::Passed);
    }

    let mut parts = Vec::new();
    for (version, nodes) in versions {
        parts.push(format!("{version} on {}", listed(nodes)));
    }
    Some(Outcome::failed(parts.join("; ")))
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

    Some(Outcome::failed(counted(monitors, "monitor")))
}

pub(super) fn ceph_network_is_fast(setup: &Setup<'_>) -> Option<Outcome> {
    if !setup.has_ceph() {
        return Some(Outcome::Skipped);
    }

    setup.on_each_node(|node| {
        let paths = setup.world.graph.fully_known(node.name())?;
        let mut networks = vec![paths.need(&Purpose::CephPublic)?];
        networks.extend(paths.need(&Purpose::CephCluster));
        all_yes(
            networks
                .into_iter()
                .map(|need| has_port_fast_enough_for_ceph(node, need)),
        )
    })
}

fn has_port_fast_enough_for_ceph(node: &FreshNode<'_>, need: &Need) -> Option<bool> {
    let ports = Vec::from_iter(need.ports());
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
    let pool = pools.iter().find(|pool| pool.min_size < 2);
    Some(pool.map_or(Outcome::Passed, |pool| Outcome::failed(&pool.pool_name)))
}

/// Gives `corosync.conf.new` the checks of the live file, and names the worst problem.
pub(super) fn draft_is_sound(setup: &Setup<'_>) -> Option<Outcome> {
    let mut risks = health::draft_risks(setup.world);
    risks.sort_by_key(|risk| !risk.is_certain);
    if let Some(problem) = risks.first().and_then(|risk| risk.problems.first()) {
        let affected = risks.iter().filter(|risk| risk.problems.contains(problem));
        return Some(Outcome::Failed {
            nodes: affected.map(|risk| risk.node.clone()).collect(),
            values: format!("once it is in place, {problem}"),
        });
    }

    let files = setup.nodes.iter().filter_map(|node| node.corosync_conf());
    for draft in files.filter_map(|files| files.draft.as_ref()) {
        if let Some(why) = draft.start.errors.first() {
            return Some(Outcome::failed(format!("it cannot be checked: {why}")));
        }
        if draft.conf.as_ref()?.totem.config_version <= setup.conf.totem.config_version {
            return Some(Outcome::failed("its config_version is not raised"));
        }
    }
    Some(Outcome::Passed)
}
