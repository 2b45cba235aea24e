//! Finds a VLAN in which a node's bridge receives nothing on its uplink, while other nodes see
//! several MAC addresses in it. The switch's trunk may lack the VLAN. It may also just be quiet, so
//! the finding is never certain, and weaker evidence must last longer.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::vlans::{Uplinks, VlanSet};
use crate::rule_spec::*;
use crate::text::Text;
use facts::bridge::Bridge;
use facts::guests::GuestNet;
use facts::link::{BridgePortState, Link};
use facts::name::{IfaceName, VlanId};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::topology::tested::Loss;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-not-seen",
    page: include_str!("../../../../../docs/rules/vlan-not-seen.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::WarnIfItLasts(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "VLAN traffic matches the other nodes again",
});

/// The number of other nodes that must see traffic in a VLAN in which this node runs no guest.
const MIN_PEERS: usize = 3;
/// The number of MAC addresses in a busy VLAN, and (below) in a quiet one. The systems of a quiet
/// VLAN can send nothing to a node for a long time.
const BUSY_ADDRESSES: u32 = 3;
const QUIET_ADDRESSES: u32 = 2;
/// The time that a port needs to learn the MAC addresses that its peers know. It equals the default
/// ageing time.
const LEARNS_MS: u64 = 300_000;
/// The time in which a guest that has just started gets its first answer.
const GUEST_BOOTS_MS: u64 = 180_000;
/// The time in which even an idle guest gets an answer. NTP clients ask at least every 35 minutes.
const GUEST_IDLES_MS: u64 = 2_400_000;

/// A VLAN of a VLAN-aware bridge, or `None` for all traffic of another bridge.
type Segment = Option<VlanId>;

/// The MAC addresses that one node's bridge has learnt on its uplinks.
struct Listener<'a> {
    node: &'a FreshNode<'a>,
    bridge: &'a IfaceName,
    port: &'a IfaceName,
    /// `None` if the bridge is not VLAN-aware.
    carried: Option<VlanSet>,
    addresses: BTreeMap<Segment, u32>,
    has_learnt: bool,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut bridges: BTreeMap<&IfaceName, Vec<Listener<'_>>> = BTreeMap::new();
    for node in &nodes {
        let uplinks = Uplinks::among(node.links());
        let own = node.bridges().into_iter().flatten();
        for listener in own.filter_map(|bridge| Listener::new(node, &uplinks, bridge)) {
            bridges.entry(listener.bridge).or_default().push(listener);
        }
    }
    let mut found = Vec::new();
    for all in bridges.values() {
        let segments = all.iter().flat_map(|one| one.addresses.keys());
        let segments: BTreeSet<Segment> = segments.copied().collect();
        let judged = all.iter().filter(|one| one.has_learnt);
        let judged = judged.filter(|one| !is_located(scene, one));
        found.extend(judged.filter_map(|here| finding(here, &segments, all)));
    }
    found
}

/// Whether a frame test has found the fault already. It names the switch port and is certain.
fn is_located(scene: &Scene<'_>, here: &Listener<'_>) -> bool {
    let graph = scene.cluster.graph(scene.now);
    graph.tested.drops.iter().any(|(end, loss)| {
        let is_silent = end.vlan.is_some() && here.carries(end.vlan) && here.hears(end.vlan) == 0;
        (&end.node, *loss) == (here.node.name(), Loss::All)
            && is_silent
            && !graph.needs_at(end, *loss).is_empty()
    })
}

impl<'a> Listener<'a> {
    fn new(node: &'a FreshNode<'a>, uplinks: &Uplinks<'a>, bridge: &'a Bridge) -> Option<Self> {
        let mut ports = uplinks.of(bridge);
        ports.retain(|(port, link)| {
            link.carrier == Some(true)
                && matches!(port.state, None | Some(BridgePortState::Forwarding))
        });
        let &(first, _) = ports.first()?;
        let mut addresses: BTreeMap<Segment, u32> = BTreeMap::new();
        for row in bridge.seen.as_ref()? {
            if ports.iter().any(|(port, _)| port.name == row.port) {
                let count = addresses.entry(row.vlan).or_default();
                *count = count.saturating_add(row.addresses);
            }
        }
        let carried = if bridge.vlan_filtering? {
            Some(uplinks.carried(bridge)?)
        } else {
            None
        };
        Some(Self {
            node,
            bridge: bridge.name.as_ref()?,
            port: &first.name,
            carried,
            addresses,
            has_learnt: ports.iter().all(|(port, _)| has_learnt(node, &port.name)),
        })
    }

    fn carries(&self, segment: Segment) -> bool {
        match (&self.carried, segment) {
            (Some(carried), Some(vlan)) => carried.contains(vlan.get()),
            (carried, _) => carried.is_none() && segment.is_none(),
        }
    }

    fn hears(&self, segment: Segment) -> u32 {
        self.addresses.get(&segment).copied().unwrap_or_default()
    }

    /// Counts the network cards that this node's running guests have in the segment.
    fn guest_cards(&self, segment: Segment) -> usize {
        let is_in = |net: &&GuestNet| match (net.bridge.as_deref(), segment, net.vlan) {
            (None, ..) => false,
            (Some(bridge), Some(vlan), tag) => {
                bridge == self.bridge.as_str() && tag.map_or(1, VlanId::get) == vlan.get()
            }
            (Some(bridge), None, None) => bridge == self.bridge.as_str(),
            // Proxmox VE creates a bridge on demand for a tag on a bridge that is not VLAN-aware.
            (Some(bridge), None, Some(tag)) => {
                format!("{bridge}v{}", tag.get()) == self.bridge.as_str()
            }
        };
        let guests = self.node.guests().into_iter().flat_map(|all| &all.here);
        let running = guests.filter(|guest| guest.running == Some(true));
        let nets = running
            .flat_map(|guest| &guest.config)
            .flat_map(|config| &config.nets);
        nets.filter(|net| !net.is_unplugged).filter(is_in).count()
    }

    /// Returns the node's own interface in the segment: the bridge, or a VLAN interface on it.
    fn own_interface(&self, segment: Segment) -> Option<&'a Link> {
        self.node.links()?.iter().find(|link| match segment {
            Some(_) => link.vlan == segment && link.link.as_ref() == Some(self.bridge),
            None => link.name == *self.bridge,
        })
    }
}

fn has_learnt(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let (past, now) = (&node.node.past, node.now);
    past.boots.within(LEARNS_MS, now) == 0
        && past.ports.get(port).is_some_and(|port| {
            let is_old = |since_ms: u64| now.mono_ms.saturating_sub(since_ms) > LEARNS_MS;
            // The counter also shows a loss of carrier between two reports.
            port.learns_since_ms.is_none_or(is_old)
                && port.carrier_changes.rose_within(LEARNS_MS, now) == 0
        })
}

/// Returns how long the segment must stay silent on this node to be reported, or `None` if its
/// silence means nothing.
fn wait_ms(here: &Listener<'_>, segment: Segment, all: &[Listener<'_>]) -> Option<u64> {
    let others = all.iter().filter(|other| {
        let counts = other.has_learnt || other.hears(segment) >= BUSY_ADDRESSES;
        other.node.name() != here.node.name() && other.carries(segment) && counts
    });
    let heard: Vec<u32> = others.map(|other| other.hears(segment)).collect();
    let (least, most) = (*heard.iter().min()?, *heard.iter().max()?);
    if most < QUIET_ADDRESSES {
        return None;
    }
    let interface = here.own_interface(segment);
    if interface.is_some_and(|link| link.master.is_some()) {
        // The uplink of an SDN vnet, which is judged as a bridge of its own.
        return None;
    }
    let mut addresses = interface
        .into_iter()
        .flat_map(|link| link.addresses.iter().flatten());
    let has_address = addresses.any(|address| address.scope.as_deref() != Some("link"));
    let guests = here.guest_cards(segment);
    // The other nodes also hear this node's own systems, which never arrive on its uplink.
    let own = u32::try_from(guests + usize::from(has_address)).ok()?;
    let is_busy = least >= BUSY_ADDRESSES && least > own;
    if is_busy && heard.len() >= MIN_PEERS {
        Some(Delay::CONFIRM.ms())
    } else if guests > 0 && most > own {
        Some(if is_busy {
            GUEST_BOOTS_MS
        } else {
            GUEST_IDLES_MS
        })
    } else {
        None
    }
}

fn finding(
    here: &Listener<'_>,
    segments: &BTreeSet<Segment>,
    all: &[Listener<'_>],
) -> Option<Finding> {
    let silent = segments.iter().copied();
    let silent = silent.filter(|segment| here.hears(*segment) == 0 && here.carries(*segment));
    let mut by_wait: BTreeMap<u64, Vec<Segment>> = BTreeMap::new();
    for segment in silent {
        if let Some(ms) = wait_ms(here, segment, all) {
            by_wait.entry(ms).or_default().push(segment);
        }
    }
    // Name only the segments with the strongest evidence.
    let (settles_ms, silent) = by_wait.pop_first()?;
    let mut vlans = VlanSet::EMPTY;
    silent.iter().flatten().for_each(|vlan| vlans.insert(*vlan));
    let what = if vlans.is_empty() {
        "nothing at all".to_owned()
    } else {
        format!("nothing in {vlans}")
    };
    let hears = |other: &&Listener<'_>| silent.iter().any(|segment| other.hears(*segment) > 0);
    let others: Vec<&Listener<'_>> = all.iter().filter(hears).collect();
    let who = match others.as_slice() {
        [one] => format!("{} hears", one.node.name()),
        several => format!("{} other nodes hear", several.len()),
    };
    let (node, bridge, port) = (here.node.name(), here.bridge, here.port);
    let text = Text::new(
        format!("{bridge} of {node} hears {what} by {port}"),
        format!("{who} systems there, so the switch port might not carry it"),
    );
    let subject = Element::Iface(node.clone(), port.clone());
    let found = Finding::new(Severity::Warning, subject, text)
        .identified_by(vlans.bounds())
        .delay(Delay::timer(settles_ms))
        .seen_in(node, Family::Bridges, format!("{bridge}: {what} learnt by {port}"))
        .seen_in(node, Family::Links, format!("{port}: has a link"))
        .remedy(format!(
            "On the switch, compare the VLANs of the ports of {port} with those of another node; `{}` \
             on {node} shows what is heard. Before a guest moves there, try the VLAN with a test guest.",
            shell!("bridge fdb show br {} | grep {}", bridge, port)
        ))
        .undo("Take the VLAN off the switch port again.");
    Some(others.iter().fold(found, |found, other| {
        let words = format!("{bridge}: heard by {}", other.port);
        found.seen_in(other.node.name(), Family::Bridges, words)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, add_guest, iface, value};
    use expect_test::expect;
    use facts::bridge::{BridgePort, LearntAddresses};
    use facts::report::NodeReport;

    fn hear(report: &mut NodeReport, vlans: &[(u64, u32)]) {
        let seen = |(vlan, addresses): &(u64, u32)| LearntAddresses {
            port: iface("bond0"),
            vlan: Some(VlanId::new(*vlan).unwrap()),
            addresses: *addresses,
            silence: Default::default(),
        };
        value(&mut report.bridges)[0].seen = Some(vlans.iter().map(seen).collect());
    }

    /// Creates a cluster in which all nodes but pve-02 hear this many `addresses` in VLAN 30, and
    /// pve-02 runs `guests` in it.
    fn with_silent_vlan(nodes: u32, addresses: u32, guests: usize) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        fixture.edit_all(|_, report| hear(report, &[(1, 20), (30, addresses)]));
        fixture.edit("pve-02", |report| {
            hear(report, &[(1, 20)]);
            (0..guests).for_each(|_| add_guest(report, "vmbr0", Some(30), true));
        });
        fixture
    }

    /// Starts the node's first guest in VLAN 30 of a bridge that is not VLAN-aware.
    fn start_on_demand(report: &mut NodeReport, addresses: u32) {
        add_guest(report, "vmbr0", Some(30), true);
        let port = iface("bond0.30");
        value(&mut report.links).push(Link {
            kind: Some("vlan".to_owned()),
            carrier: Some(true),
            master: Some(iface("vmbr0v30")),
            ..Link::named(port.clone())
        });
        let seen = (addresses > 0).then(|| LearntAddresses {
            port: port.clone(),
            vlan: None,
            addresses,
            silence: Default::default(),
        });
        value(&mut report.bridges).push(Bridge {
            name: Some(iface("vmbr0v30")),
            operstate: None,
            vlan_filtering: Some(false),
            vlans: None,
            ports: vec![BridgePort {
                name: port,
                state: None,
                vlans: None,
            }],
            seen: Some(seen.into_iter().collect()),
        });
    }

    fn settles_ms(fixture: &ClusterFixture) -> Vec<u64> {
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        found.iter().map(|found| found.delay.ms()).collect()
    }

    #[test]
    fn reports_vlan_seen_by_all_nodes_but_one() {
        let mut fixture = with_silent_vlan(4, 12, 0);
        expect!["warning pve-02/bond0: vmbr0 of pve-02 hears nothing in VLAN 30 by bond0: 3 other nodes hear systems there, so the switch port might not carry it"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-02", |report| hear(report, &[(1, 20), (30, 1)]));
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn weaker_evidence_needs_a_guest_and_more_time() {
        assert_eq!(
            settles_ms(&with_silent_vlan(4, 3, 0)),
            [Delay::CONFIRM.ms()]
        );
        assert_eq!(settles_ms(&with_silent_vlan(2, 3, 1)), [GUEST_BOOTS_MS]);
        assert_eq!(settles_ms(&with_silent_vlan(2, 2, 1)), [GUEST_IDLES_MS]);
        assert!(with_silent_vlan(3, 12, 0).found(RULE).is_empty());
        assert!(with_silent_vlan(8, 2, 0).found(RULE).is_empty());
        assert!(with_silent_vlan(2, 1, 1).found(RULE).is_empty());
    }

    #[test]
    fn ignores_vlan_whose_systems_all_run_on_this_node() {
        assert!(with_silent_vlan(2, 4, 4).found(RULE).is_empty());
        assert!(with_silent_vlan(8, 4, 4).found(RULE).is_empty());
    }

    #[test]
    fn on_demand_bridge_is_judged_once_it_has_learnt() {
        let mut fixture = ClusterFixture::with_nodes(4);
        fixture.edit("pve-01", |report| start_on_demand(report, 3));
        fixture.edit("pve-02", |report| start_on_demand(report, 3));
        fixture.advance_s(3_600);
        fixture.edit("pve-03", |report| start_on_demand(report, 0));
        assert!(fixture.advance_s(299).found(RULE).is_empty());
        assert_eq!(
            fixture.advance_s(2).found(RULE),
            ["warning pve-03/bond0.30"]
        );
    }

    #[test]
    fn port_gets_time_to_learn_after_a_repair_or_reboot() {
        let faults: [fn(&mut NodeReport); 4] = [
            |report| value(&mut report.links)[3].carrier = Some(false),
            |report| value(&mut report.bridges)[0].ports.clear(),
            |report| value(&mut report.bridges)[0].ports[0].vlans = Some(Vec::new()),
            |report| value(&mut report.bridges)[0].ports[0].state = Some(BridgePortState::Blocking),
        ];
        for fault in faults {
            let mut fixture = with_silent_vlan(4, 12, 0);
            let mut before = None;
            fixture.edit("pve-02", |report| {
                before = Some(report.clone());
                fault(report);
            });
            assert!(fixture.advance_s(600).found(RULE).is_empty());
            fixture.edit("pve-02", |report| *report = before.unwrap());
            assert!(fixture.advance_s(299).found(RULE).is_empty());
            assert_eq!(fixture.advance_s(2).found(RULE).len(), 1);
        }
        assert!(
            with_silent_vlan(4, 12, 0)
                .reboot("pve-02")
                .found(RULE)
                .is_empty()
        );
    }

    #[test]
    fn ignores_unreported_addresses() {
        let mut fixture = with_silent_vlan(4, 12, 1);
        fixture.edit("pve-02", |report| value(&mut report.bridges)[0].seen = None);
        assert!(fixture.found(RULE).is_empty());
    }
}
