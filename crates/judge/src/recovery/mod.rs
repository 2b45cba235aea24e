//! Checks whether a node has recovered. Everything that was healthy when the lease was taken must
//! be healthy again. Earlier faults and faults elsewhere do not block the end of the lease.

mod compare;
mod guests;
mod inventory;
mod switch;

use std::collections::{BTreeMap, BTreeSet};

use crate::lease::{HealthBefore, Lease, LeaseState, Sign};
use crate::request::Action;
use crate::scene::Scene;
use facts::bond::MiiStatus;
use facts::ceph::{Ceph, Daemon, DaemonKind, PgMap, PgState};
use facts::ha::{Ha, HaService, LrmMode, ServiceState};
use facts::link::Link;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::name_list::listed;
use facts::power::PowerState;
use facts::report::Facts as _;
use facts::tasks::TaskKind;
use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, witness};
use health::purpose::Purpose;
use health::state::membership::{all_have, id_of, is_quorate, name_of};
use health::topology::PathState;

pub use compare::differences;
pub(crate) use compare::{is_accepted, regression};
pub(crate) use inventory::{altname_of, cards, is_unbooted, kernels};

/// A condition that still prevents a lease from ending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingSign {
    pub node: NodeName,
    /// A complete sentence for display.
    pub sentence: String,
}

/// Records what currently works on the node, for comparison after the maintenance.
pub fn before(scene: &Scene<'_>, name: &NodeName) -> HealthBefore {
    let Some(node) = scene.node(name) else {
        return HealthBefore::default();
    };
    HealthBefore {
        boot_id: node.node.seen.boot_id.clone(),
        signs: signs(scene, &node),
        inventory: inventory::inventory(&node),
    }
}

/// Returns the signs from before the maintenance, with the names that the cards have now. Otherwise
/// a node whose files were adapted to a new name would never count as healthy.
fn expected_signs(before: &HealthBefore, node: &FreshNode<'_>) -> BTreeSet<Sign> {
    let old = before.inventory.as_ref().map(|it| it.cards.as_slice());
    let now = cards(node).unwrap_or_default();
    let found = inventory::matched(old.unwrap_or_default(), &now);
    let renamed = |mut sign: Sign| {
        if let Sign::Link(port) | Sign::BondPort { port, .. } | Sign::Vlans { port, .. } = &mut sign
        {
            // A VLAN interface is named after its card.
            let name = port.as_str();
            let (card, tag) = name.split_at(name.find('.').unwrap_or(name.len()));
            let new = found.iter().find(|(old, _)| old.as_str() == card);
            let new = new.and_then(|(_, new)| IfaceName::new(format!("{}{tag}", new.name)).ok());
            *port = new.unwrap_or_else(|| port.clone());
        }
        sign
    };
    before.signs.iter().cloned().map(renamed).collect()
}

fn signs(scene: &Scene<'_>, node: &FreshNode<'_>) -> BTreeSet<Sign> {
    let mut signs = BTreeSet::new();
    let links = node.links().into_iter().flatten();
    let up = links.filter(|link| link.carrier == Some(true) && is_a_way(link));
    signs.extend(up.map(|link| Sign::Link(link.name.clone())));
    for bond in node.bonds().into_iter().flatten() {
        let up = bond.slaves.iter();
        let up = up.filter(|port| port.mii_status == Some(MiiStatus::Up));
        signs.extend(up.map(|port| Sign::BondPort {
            bond: bond.name.clone(),
            port: port.name.clone(),
        }));
    }
    // The VLANs of a bridge have no effect without filtering.
    let bridges = node.bridges().into_iter().flatten();
    let bridges = bridges.filter(|bridge| bridge.vlan_filtering == Some(true));
    for port in bridges
        .flat_map(|bridge| &bridge.ports)
        .filter(|port| is_of_the_node(&port.name))
    {
        signs.extend(port.vlans.iter().flatten().map(|vlans| Sign::Vlans {
            port: port.name.clone(),
            first: vlans.first,
            last: vlans.last,
        }));
    }
    signs.extend(knet(scene, node));
    let qdevice_votes = node.corosync().and_then(|it| it.qdevice.as_ref()?.votes);
    if qdevice_votes.is_some_and(|votes| votes > 0) {
        signs.insert(Sign::QdeviceVote);
    }
    signs.extend(guests::signs(scene, node));
    signs.extend(needs(scene, node.name(), PathState::Up).map(Sign::Need));
    let lrm = |ha: &Ha| ha.lrm.get(node.name())?.mode.clone();
    if node.ha().and_then(lrm) == Some(LrmMode::Active) {
        signs.insert(Sign::LrmActive);
    }
    if node.time().and_then(|time| time.synchronised) == Some(true) {
        signs.insert(Sign::ClockSynchronised);
    }
    let here = services(node).filter(|(_, service)| service.node.as_ref() == Some(node.name()));
    let well = here.filter(|(_, service)| service.state != Some(ServiceState::Error));
    signs.extend(well.map(|(id, _)| Sign::Service(id.clone())));
    signs.extend(
        node.ceph()
            .into_iter()
            .flat_map(|ceph| ceph_signs(node, ceph)),
    );
    signs
}

/// Returns the purposes for which the node's path is in this state. Corosync reports its own links.
fn needs(scene: &Scene<'_>, name: &NodeName, state: PathState) -> impl Iterator<Item = Purpose> {
    let graph = scene.cluster.graph(scene.now);
    let needs = graph
        .nodes
        .get(name)
        .into_iter()
        .flat_map(|node| &node.needs);
    let needs = needs.filter(|it| !matches!(it.purpose, Purpose::Corosync(_)));
    let needs = needs.filter(|need| need.is_traced() && graph.state(name, need) == state);
    Vec::from_iter(needs.map(|need| need.purpose.clone())).into_iter()
}

/// Like `signs`, but Ceph's numbers are the worst that a witness reports.
fn confirmed_signs(scene: &Scene<'_>, node: &FreshNode<'_>) -> BTreeSet<Sign> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let witnesses = witness::of_ceph(&nodes, |ceph| ceph.osdmap.is_some());
    let reports = || witnesses.iter().filter_map(|node| node.ceph());
    let osds_up = || reports().filter_map(|ceph| ceph.osdmap.as_ref()?.num_up_osds);
    let unclean = || reports().filter_map(|ceph| unclean(ceph.pgmap.as_ref()?));
    let worst = |sign| match sign {
        Sign::CephOsds(own) => Sign::CephOsds(osds_up().fold(own, u64::min)),
        Sign::CephUnclean(own) => Sign::CephUnclean(unclean().fold(own, u64::max)),
        other => other,
    };
    signs(scene, node).into_iter().map(worst).collect()
}

fn services<'a>(node: &'a FreshNode<'_>) -> impl Iterator<Item = (&'a String, &'a HaService)> {
    node.ha().into_iter().flat_map(Ha::services)
}

fn ceph_signs(node: &FreshNode<'_>, ceph: &Ceph) -> Vec<Sign> {
    let mut signs = Vec::new();
    let quorum = ceph.quorum_names.as_ref();
    let is_here = |daemon: &&Daemon| {
        let is_monitor = daemon.kind == DaemonKind::Mon && daemon.host == node.name().as_str();
        is_monitor && quorum.is_some_and(|names| names.contains(&daemon.id))
    };
    let monitors = ceph.daemons.iter().flatten().filter(is_here);
    signs.extend(monitors.map(|daemon| Sign::CephMonitor(daemon.id.clone())));
    let osds_up = ceph.osdmap.as_ref().and_then(|osds| osds.num_up_osds);
    signs.extend(osds_up.map(Sign::CephOsds));
    signs.extend(ceph.pgmap.as_ref().and_then(unclean).map(Sign::CephUnclean));
    signs
}

/// Counts the unclean placement groups. A group that is being scrubbed is clean.
fn unclean(pgs: &PgMap) -> Option<u64> {
    let is_clean = |group: &&PgState| group.state_name.starts_with("active+clean");
    let clean = pgs.pgs_by_state.iter().filter(is_clean);
    let clean: u64 = clean.map(|group| group.count).sum();
    Some(pgs.num_pgs?.saturating_sub(clean))
}

/// Whether `before` has the numbers needed to detect that Ceph has recovered.
pub fn tells_of_ceph(before: &HealthBefore) -> bool {
    osds_up(&before.signs).is_some() && groups_unclean(&before.signs).is_some()
}

fn osds_up(signs: &BTreeSet<Sign>) -> Option<u64> {
    signs.iter().find_map(|sign| match sign {
        Sign::CephOsds(up) => Some(*up),
        _ => None,
    })
}

fn groups_unclean(signs: &BTreeSet<Sign>) -> Option<u64> {
    signs.iter().find_map(|sign| match sign {
        Sign::CephUnclean(left) => Some(*left),
        _ => None,
    })
}

/// Whether the link is one of the node's own cards, bonds or VLANs. A bridge without a card is up
/// only while a guest uses it, and other kinds come and go with their users.
fn is_a_way(link: &Link) -> bool {
    let kind = link.kind.as_deref();
    let is_for_guests = link.master.as_ref().is_some_and(is_made_for_guests);
    matches!(kind, None | Some("bond" | "vlan")) && is_of_the_node(&link.name) && !is_for_guests
}

/// Matches names like `vmbr0v30`. Proxmox VE creates this bridge and the VLAN below it when the
/// first guest with that tag starts.
fn is_made_for_guests(bridge: &IfaceName) -> bool {
    let numbers = bridge.as_str().strip_prefix("vmbr");
    let numbers = numbers.and_then(|rest| rest.split_once('v'));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    numbers.is_some_and(|(bridge, tag)| is_number(bridge) && is_number(tag))
}

/// Whether the interface belongs to the node rather than to a guest. Guest interfaces return only
/// with their guests, sometimes under other names.
fn is_of_the_node(name: &IfaceName) -> bool {
    let of_guests = ["tap", "veth", "fwbr", "fwpr", "fwln"];
    !of_guests
        .iter()
        .any(|start| name.as_str().starts_with(start))
}

fn knet(scene: &Scene<'_>, node: &FreshNode<'_>) -> Vec<Sign> {
    let fresh_nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some((_, conf)) = nodelist(&fresh_nodes) else {
        return Vec::new();
    };
    let own = id_of(conf, node.name());
    let mut signs = Vec::new();
    for speaker in &fresh_nodes {
        let is_own = speaker.name() == node.name();
        let links = speaker.corosync().and_then(|it| it.links.as_ref());
        for link in links.into_iter().flatten() {
            let peers = link.peers.iter().flatten();
            let connected = peers.filter(|peer| {
                peer.connected == Some(true)
                    && peer.local != Some(true)
                    && (is_own || Some(peer.node_id) == own)
            });
            signs.extend(connected.filter_map(|peer| {
                let link = link.link;
                Some(if is_own {
                    let peer = name_of(conf, peer.node_id)?;
                    Sign::To { link, peer }
                } else {
                    let peer = speaker.name().clone();
                    Sign::From { link, peer }
                })
            }));
        }
    }
    signs
}

/// Whether the reporting quorate nodes list this node as a member. `None` if they disagree or none
/// reports.
pub(crate) fn is_member(scene: &Scene<'_>, name: &NodeName) -> Option<bool> {
    let fresh_nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let (_, conf) = nodelist(&fresh_nodes)?;
    all_have(&fresh_nodes, id_of(conf, name)?)
}

/// Whether the node is gone from the quorate nodes' nodelist. A revoked certificate does not count.
pub(crate) fn is_removed(scene: &Scene<'_>, name: &NodeName) -> bool {
    let quorate: Vec<FreshNode<'_>> = scene.nodes().filter(|node| is_quorate(node)).collect();
    nodelist(&quorate).is_some_and(|(_, conf)| id_of(conf, name).is_none())
}

/// Whether the node's boot id has changed since the lease was taken. `false` if unknown.
pub(crate) fn has_rebooted(scene: &Scene<'_>, lease: &Lease, name: &NodeName) -> bool {
    let before = lease.grant.before.get(name);
    let before = before.map_or("", |before| before.boot_id.as_str());
    let now = scene.node(name);
    now.is_some_and(|node| {
        let now = &node.node.seen.boot_id;
        !before.is_empty() && !now.is_empty() && now != before
    })
}

/// Whether the nodes are up, and the lease still allows taking them down. An upgrade can restart
/// corosync, which does not use up the lease: its reboot is still to come.
pub(crate) fn is_unused(scene: &Scene<'_>, lease: &Lease) -> bool {
    let mut nodes = lease.grant.nodes.iter();
    let awaits_reboot = lease.grant.action == Action::Upgrade
        && matches!(lease.state, LeaseState::Back | LeaseState::Settled)
        && lease.grant.switch.is_none()
        && !nodes.any(|node| has_rebooted(scene, lease, node));
    lease.state == LeaseState::Granted || awaits_reboot
}

/// Whether ending the lease requires a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reboot {
    AsPlanned,
    /// No reboot is required, because the owner decided against it.
    NotDone,
}

/// All conditions that still prevent the lease from ending.
pub fn missing(scene: &Scene<'_>, lease: &Lease, reboot: Reboot) -> Vec<MissingSign> {
    if lease.grant.switch.is_some() {
        return missing_for_switch(scene, lease, reboot);
    }
    let nodes = lease.grant.nodes.iter();
    let nodes = nodes.filter(|name| !is_removed(scene, name));
    let of_node = nodes.flat_map(|name| of_node(scene, lease, name, reboot));
    of_node.collect()
}

fn of_node(scene: &Scene<'_>, lease: &Lease, name: &NodeName, reboot: Reboot) -> Vec<MissingSign> {
    let missing = |sentence: String| MissingSign {
        node: name.clone(),
        sentence,
    };
    let Some(node) = scene.node(name) else {
        return vec![missing(format!("the agent on {name} does not report"))];
    };
    let mut sentences = Vec::new();
    let must_reboot = matches!(lease.grant.action, Action::Reboot | Action::Shutdown);
    let has_boot_id = lease
        .grant
        .before
        .get(name)
        .is_some_and(|before| !before.boot_id.is_empty());
    // A node that was silent when the lease was taken has no boot id to compare with.
    if must_reboot
        && reboot == Reboot::AsPlanned
        && has_boot_id
        && !has_rebooted(scene, lease, name)
    {
        sentences.push(format!("{name} has not rebooted yet"));
    }
    match is_member(scene, name) {
        Some(true) => {}
        Some(false) => sentences.push(format!("{name} has not rejoined the cluster")),
        None => sentences.push(format!(
            "the nodes do not confirm that {name} is in the cluster"
        )),
    }
    match node.power().map(|power| &power.state) {
        Some(PowerState::Running) => {}
        Some(PowerState::Booting) => sentences.push(format!("{name} has not finished booting")),
        Some(PowerState::ShuttingDown) => sentences.push(format!("{name} is shutting down")),
        Some(PowerState::ShutdownScheduled) => {
            sentences.push(format!("a shutdown of {name} is scheduled"));
        }
        Some(PowerState::Unknown) | None => sentences.push(format!(
            "{name} does not report if it is running or shutting down"
        )),
    }
    // If the node never left and installed nothing, the work cannot have broken anything.
    let is_untouched = reboot == Reboot::NotDone
        && matches!(lease.state, LeaseState::Granted | LeaseState::Withdrawn)
        && !compare::has_upgraded(lease, &node);
    if !is_untouched {
        sentences.extend(not_as_before(scene, lease, &node, reboot));
    }
    sentences.into_iter().map(missing).collect()
}

/// Returns what prevents a switch lease from ending: the network of all its nodes must be as
/// healthy as before.
fn missing_for_switch(scene: &Scene<'_>, lease: &Lease, reboot: Reboot) -> Vec<MissingSign> {
    let has_left = !matches!(lease.state, LeaseState::Granted | LeaseState::Withdrawn);
    if reboot == Reboot::NotDone && !has_left {
        return Vec::new();
    }
    let mut all: Vec<MissingSign> = Vec::new();
    let nodes = lease.grant.before.iter();
    for (name, before) in nodes.filter(|(name, _)| !is_removed(scene, name)) {
        let sentences = match scene.node(name) {
            None => vec![format!("the agent on {name} does not report")],
            Some(node) => {
                let now = confirmed_signs(scene, &node);
                let gone = before.signs.difference(&now);
                let gone = gone.filter(|sign| {
                    sign.is_of_network() && sign.is_demanded(scene, name, lease.grant.action, &now)
                });
                describe(gone, name, &now)
            }
        };
        for sentence in sentences {
            // Skip duplicates: all nodes report the same problems of Ceph.
            if all.iter().all(|one| one.sentence != sentence) {
                let node = name.clone();
                all.push(MissingSign { node, sentence });
            }
        }
    }
    all
}

fn not_as_before(
    scene: &Scene<'_>,
    lease: &Lease,
    node: &FreshNode<'_>,
    reboot: Reboot,
) -> Vec<String> {
    let name = node.name();
    let mut sentences = Vec::new();
    let tasks = node.tasks().into_iter().flat_map(|tasks| &tasks.running);
    if tasks
        .filter(|task| task.alive != Some(false))
        .any(|task| task.task.kind == TaskKind::StartAll)
    {
        sentences.push(format!("{name} is still starting its guests"));
    }
    let now = confirmed_signs(scene, node);
    let before = lease.grant.before.get(name);
    let expected = before.map(|before| expected_signs(before, node));
    let gone = expected.iter().flat_map(|signs| signs.difference(&now));
    let has_given_up = |id: &String| {
        services(node).any(|(one, service)| one == id && service.state == Some(ServiceState::Error))
    };
    let is_given_up = reboot == Reboot::NotDone && lease.state == LeaseState::Withdrawn;
    let is_demanded = |sign: &&Sign| match sign {
        // These count the whole cluster, whose fault has withdrawn the lease.
        Sign::CephOsds(_) | Sign::CephUnclean(_) if is_given_up => false,
        // The HA service can be on another node by now, so only its error state counts.
        Sign::Service(id) => has_given_up(id),
        sign => sign.is_demanded(scene, name, lease.grant.action, &now),
    };
    let gone = gone.filter(is_demanded);
    sentences.extend(describe(gone, name, &now));
    sentences
}

/// Returns a sentence for each sign that has not returned, but only one for each corosync link.
fn describe<'a>(
    gone: impl Iterator<Item = &'a Sign>,
    node: &NodeName,
    now: &BTreeSet<Sign>,
) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut links: BTreeMap<LinkNumber, BTreeSet<&NodeName>> = BTreeMap::new();
    for sign in gone {
        match sign.missing(node, now) {
            Missing::Sentence(sentence) => sentences.push(sentence),
            Missing::Peer(link, peer) => {
                links.entry(link).or_default().insert(peer);
            }
        }
    }
    sentences.extend(links.into_iter().map(|(link, peers)| {
        let peers = listed(peers);
        format!("corosync link {link} of {node} is not reported connected to {peers} yet")
    }));
    sentences
}

/// A sign of health that has not returned.
enum Missing<'a> {
    Sentence(String),
    /// A peer on a corosync link. All peers of a link share one sentence.
    Peer(LinkNumber, &'a NodeName),
}

impl Sign {
    /// Whether this sign of health must return before the lease can end. It need not if the peer is
    /// down or silent (reported separately), if the VLANs are only listed in other ranges, or if a
    /// planned network change affects the port.
    fn is_demanded(
        &self,
        scene: &Scene<'_>,
        node: &NodeName,
        action: Action,
        now: &BTreeSet<Self>,
    ) -> bool {
        let is_there = |peer| is_member(scene, peer) == Some(true);
        match self {
            Self::To { peer, .. } => is_there(peer),
            Self::From { peer, .. } => {
                let is_reporting = scene
                    .node(peer)
                    .is_some_and(|peer| peer.corosync().is_some());
                is_there(peer) && is_reporting
            }
            // The qdevice can have been removed meanwhile.
            Self::QdeviceVote => {
                let nodes = Vec::from_iter(scene.nodes());
                witness::running_conf(&nodes).is_none_or(|conf| conf.quorum.device.is_some())
            }
            // A guest can have left, and its network with it. The gateway is always needed.
            Self::Need(Purpose::Gateway) => true,
            Self::Need(purpose) => needs(scene, node, PathState::Down).any(|it| it == *purpose),
            Self::Guest(id) => action.stops_guests() && guests::is_missing(scene, node, *id),
            Self::Storage(id) => guests::is_storage_wanted(scene, node, id),
            Self::Link(_) | Self::BondPort { .. } => action != Action::Network,
            Self::Vlans { port, first, last } => {
                let covers = |vlan: u16| {
                    now.iter().any(|sign| {
                        matches!(sign, Self::Vlans { port: on, first, last }
                            if on == port && (first.get()..=last.get()).contains(&vlan))
                    })
                };
                action != Action::Network && !(first.get()..=last.get()).all(covers)
            }
            Self::CephOsds(before) => osds_up(now).is_none_or(|up| up < *before),
            Self::CephUnclean(before) => groups_unclean(now).is_none_or(|left| left > *before),
            Self::LrmActive | Self::ClockSynchronised | Self::Service(_) | Self::CephMonitor(_) => {
                true
            }
        }
    }

    /// Whether this sign of health depends on the network, so that a switch failure can remove it.
    fn is_of_network(&self) -> bool {
        match self {
            Self::Link(_)
            | Self::BondPort { .. }
            | Self::Need(_)
            | Self::Storage(_)
            | Self::To { .. }
            | Self::From { .. }
            | Self::QdeviceVote
            | Self::CephMonitor(_)
            | Self::CephOsds(_)
            | Self::CephUnclean(_) => true,
            Self::Vlans { .. }
            | Self::Guest(_)
            | Self::LrmActive
            | Self::ClockSynchronised
            | Self::Service(_) => false,
        }
    }

    /// Describes the absence of this sign of health.
    fn missing(&self, node: &NodeName, now: &BTreeSet<Self>) -> Missing<'_> {
        Missing::Sentence(match self {
            Self::Service(id) => format!("HA has given up on {id}, which ran on {node}"),
            Self::Guest(id) => format!("guest {id} of {node} is not reported running yet"),
            Self::Storage(id) => format!("storage {id} is not reported active on {node} yet"),
            Self::CephMonitor(id) => format!("monitor {id} of {node} is not back in Ceph's quorum"),
            Self::CephOsds(before) => match osds_up(now) {
                Some(up) => format!("{up} OSDs are up, of {before} before"),
                None => format!("{node} does not report Ceph's OSDs yet"),
            },
            Self::CephUnclean(before) => match groups_unclean(now) {
                Some(left) => {
                    let left = left.saturating_sub(*before);
                    format!("{left} placement groups are still recovering")
                }
                None => format!("{node} does not report Ceph's placement groups yet"),
            },
            Self::Need(purpose) => format!("{node} has no path for {purpose} yet"),
            Self::Link(iface) => format!("{iface} of {node} is not reported up yet"),
            Self::BondPort { bond, port } => {
                format!("{port} is not reported up in {bond} of {node} yet")
            }
            Self::Vlans { port, first, last } if first == last => {
                format!("{port} of {node} does not report VLAN {first} yet")
            }
            Self::Vlans { port, first, last } => {
                format!("{port} of {node} does not report the VLANs {first} to {last} yet")
            }
            Self::To { link, peer } | Self::From { link, peer } => {
                return Missing::Peer(*link, peer);
            }
            Self::QdeviceVote => format!("{node} does not have the qdevice's vote yet"),
            Self::LrmActive => {
                format!("pve-ha-lrm on {node} is not reported active yet")
            }
            Self::ClockSynchronised => {
                format!("the clock of {node} is not reported synchronised yet")
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::testing::held;
    use crate::testing::{ClusterFixture, known, name};
    use expect_test::expect;
    use facts::ceph::OsdMap;
    use facts::ha::ManagerStatus;
    use facts::packages::Packages;
    use facts::power::Power;

    fn sentences(fixture: &ClusterFixture, lease: &Lease) -> Vec<String> {
        let missing = missing(&fixture.scene(), lease, Reboot::AsPlanned);
        missing.into_iter().map(|one| one.sentence).collect()
    }

    fn fixture() -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|_, report| {
            report.power = known(Power {
                state: PowerState::Running,
                ..Power::default()
            })
        });
        fixture
    }

    #[test]
    fn node_is_not_back_until_rebooted() {
        let mut fixture = fixture();
        let lease = held(&fixture, "pve-02");
        expect!["pve-02 has not rebooted yet"].assert_eq(&sentences(&fixture, &lease).join("\n"));
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &lease), [""; 0]);
    }

    #[test]
    fn only_what_was_healthy_before_must_recover() {
        let mut fixture = fixture();
        fixture.edit("pve-02", |report| {
            let bonds = crate::testing::value(&mut report.bonds);
            bonds[0].slaves[0].mii_status = Some(MiiStatus::Down);
        });
        let lease = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &lease), [""; 0]);
        fixture.edit("pve-02", |report| {
            let bonds = crate::testing::value(&mut report.bonds);
            bonds[0].slaves[1].mii_status = Some(MiiStatus::Down);
        });
        expect![[r#"
            eno2 is not reported up in bond0 of pve-02 yet
            pve-02 has no path for the management network yet
            pve-02 has no path for the collector yet"#]]
        .assert_eq(&sentences(&fixture, &lease).join("\n"));
    }

    #[test]
    fn failed_ha_service_blocks_recovery() {
        let mut fixture = fixture();
        let service = |state| {
            let service = HaService {
                node: Some(name("pve-02")),
                state: Some(state),
                ..HaService::default()
            };
            let manager = ManagerStatus {
                service_status: Some([("vm:100".to_owned(), service)].into()),
                ..ManagerStatus::default()
            };
            known(Ha {
                manager: Some(manager),
                ..Ha::default()
            })
        };
        fixture.edit_all(|_, report| report.ha = service(ServiceState::Started));
        let lease = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &lease), [""; 0]);
        fixture.edit_all(|_, report| report.ha = service(ServiceState::Error));
        expect!["HA has given up on vm:100, which ran on pve-02"]
            .assert_eq(&sentences(&fixture, &lease).join("\n"));
    }

    #[test]
    fn ceph_must_return_to_its_previous_state() {
        let mut fixture = fixture();
        let ceph = |up, clean| {
            let state = PgState {
                state_name: "active+clean".to_owned(),
                count: clean,
            };
            known(Ceph {
                osdmap: Some(OsdMap {
                    num_up_osds: Some(up),
                    ..OsdMap::default()
                }),
                pgmap: Some(PgMap {
                    num_pgs: Some(300),
                    pgs_by_state: vec![state],
                }),
                ..Ceph::default()
            })
        };
        fixture.edit_all(|_, report| report.ceph = ceph(6, 298));
        let lease = held(&fixture, "pve-02");
        assert!(lease.grant.before.values().all(tells_of_ceph));
        fixture.reboot("pve-02");
        for (up, clean, expect) in [
            (
                4,
                90,
                expect![[r#"
                4 OSDs are up, of 6 before
                208 placement groups are still recovering"#]],
            ),
            (6, 297, expect!["1 placement groups are still recovering"]),
            (6, 298, expect![""]),
            (6, 300, expect![""]),
        ] {
            fixture.edit("pve-02", |report| report.ceph = ceph(up, clean));
            expect.assert_eq(&sentences(&fixture, &lease).join("\n"));
        }
    }

    #[test]
    fn unused_lease_ends_despite_faults_elsewhere() {
        let mut fixture = fixture();
        let lease = held(&fixture, "pve-02");
        fixture.leave(3);
        let unused = missing(&fixture.scene(), &lease, Reboot::NotDone);
        assert_eq!(unused, []);
    }

    #[test]
    fn withdrawn_upgrade_ends_although_osds_elsewhere_are_down() {
        let mut fixture = fixture();
        let set = |fixture: &mut ClusterFixture, osds_up, version: &str| {
            fixture.edit_all(|_, report| {
                let osdmap = Some(OsdMap {
                    num_up_osds: Some(osds_up),
                    ..OsdMap::default()
                });
                report.ceph = known(Ceph {
                    osdmap,
                    ..Ceph::default()
                });
                let versions = [("corosync".to_owned(), version.to_owned())].into();
                report.packages = known(Packages {
                    versions,
                    ..Packages::default()
                });
            });
        };
        set(&mut fixture, 6, "3.1.8");
        let mut lease = held(&fixture, "pve-02");
        set(&mut fixture, 4, "3.1.9");
        assert_eq!(missing(&fixture.scene(), &lease, Reboot::NotDone).len(), 1);
        lease.state = LeaseState::Withdrawn;
        assert_eq!(missing(&fixture.scene(), &lease, Reboot::NotDone), []);
    }

    #[test]
    fn unknown_reading_does_not_count_as_recovered() {
        let mut fixture = fixture();
        let lease = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        fixture.edit("pve-02", |report| {
            report.links = facts::reading::Reading::NeverHeard
        });
        assert!(!sentences(&fixture, &lease).is_empty());
        assert!(fixture.cluster.nodes.contains_key(&name("pve-02")));
    }

    #[test]
    fn vote_of_the_qdevice_must_return() {
        let mut fixture = fixture();
        crate::testing::with_qdevice(&mut fixture);
        let lease = held(&fixture, "pve-02");
        fixture.reboot("pve-02");
        assert_eq!(sentences(&fixture, &lease), [""; 0]);
        fixture.edit("pve-02", |report| {
            crate::testing::value(&mut report.corosync).qdevice = None;
        });
        expect!["pve-02 does not have the qdevice's vote yet"]
            .assert_eq(&sentences(&fixture, &lease).join("\n"));
    }
}
