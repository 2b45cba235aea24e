//! The words for the faults of paths.

use std::collections::BTreeSet;

use facts::name::enumerated;
use facts::name::list::listed;
use facts::shell;

use super::{VlanSet, Words};
use crate::element::Element;
use crate::element::purpose;
use crate::fault::{LoopFault, LoopSign, PathFault, Trouble};
use crate::topology::PortId;
use crate::topology::tested::Detour;
use crate::world::place::{Extent, Place, Plug};
use facts::report::Family;

/// The maximum number of VLANs in a headline.
const MAX_NAMED: usize = 3;

const VXLAN_FIX: &str = "Check that no firewall drops VXLAN, usually UDP port 4789, and compare the zone's peers on all nodes.";

pub(super) fn describe(fault: &PathFault) -> Words {
    let (place, ports) = (&fault.place, list_ports(&fault.place.ports()));
    let (mut words, reading) = match (&fault.trouble, place.ends.keys().next()) {
        (Trouble::Unrouted, _) => {
            let detail =
                format!("{ports} have a link, but their traffic passes through another node");
            let words = Words::new(format!("{} carries no routes", name(place)), detail)
                .fix("Check that cable, and the neighbours of the routing daemon at both ends.");
            (words, "no route uses it")
        }
        (Trouble::Unreachable, Some(end)) => {
            let (node, card) = (&end.node, &end.port);
            let words = Words::new(format!("{node} is unreachable over {card}"), "the node itself runs")
                .and("its agent is silent for the same reason")
                .fix(format!("Check the cable and the switch port of {card} on {node}. The node answers on its other corosync address."));
            (words, "unreachable")
        }
        (Trouble::NoGateway(gateway), Some(first)) => {
            let nodes = listed(place.ends.keys().map(|end| &end.node));
            let words = match place.ends.len() {
                1 => Words::new(
                    format!("{nodes} does not reach its gateway {gateway}"),
                    format!("it gets no answer on {}", first.port),
                ),
                _ => Words::new(
                    format!("gateway {gateway} does not answer"),
                    format!("{nodes} have no way out"),
                ),
            };
            let fix = format!(
                "Check the router, then the VLAN and the switch ports of {nodes}. `{}` shows whether it answers.",
                shell!("ip neigh show {}", gateway)
            );
            (words.fix(fix), "the gateway does not answer")
        }
        (Trouble::GuestsCutOff, _) => (
            guests_cut_off(fault),
            "broadcasts of the guests' network are lost",
        ),
        _ => {
            let words =
                failed_tests(fault).fix("`quorate network test` shows whether that has helped.");
            (words, "test packets are lost")
        }
    };

    let family = fault.trouble.family();
    for (node, port) in place.ports() {
        words = words.seen_on(&node, family, format!("{port}: {reading}"));
    }
    words
}

fn guests_cut_off(fault: &PathFault) -> Words {
    let (place, networks) = (&fault.place, fault.users.iter().map(|(_, purpose)| purpose));
    let (name, networks) = (name(place), purpose::listed(BTreeSet::from_iter(networks)));

    let fix = match place.extent {
        Extent::Port(_) => "Check the VLANs and the port security of that switch port.".to_owned(),
        _ => format!(
            "Check {} on the switches at {}.",
            traffic(place).0,
            list_ports(&place.ports())
        ),
    };
    Words::new(format!("{name} does not pass {networks}"), "").fix(fix)
}

fn failed_tests(fault: &PathFault) -> Words {
    let place = &fault.place;
    let (name, (traffic, count)) = (name(place), traffic(place));
    let at = |headline: String| Words::new(headline, "").and_all(&suspects(place));
    let check_vlans = match place.is_at_ends {
        true => "On the switch, compare the port's VLANs with those of another node's port.",
        false => "Check the VLANs of these switch ports, and of the links between the switches.",
    };

    let words = match &fault.trouble {
        Trouble::Lossy | Trouble::BlindBond => return partial_loss(fault),
        Trouble::Detour(detour) => return describe_detour(place, detour),
        Trouble::Narrow(bytes) => narrow(fault, *bytes),
        Trouble::LacksVlans if count == 1 => {
            at(format!("{traffic} is missing on {name}")).fix(check_vlans)
        }
        Trouble::LacksVlans if count <= MAX_NAMED => {
            at(format!("{traffic} are missing on {name}")).fix(check_vlans)
        }
        Trouble::LacksVlans => at(format!("{count} VLANs are missing on {name}"))
            .and(&traffic)
            .fix(check_vlans),
        Trouble::LacksUntagged if count == 1 => {
            at(format!("{name} does not carry untagged traffic")).fix(check_vlans)
        }
        Trouble::LacksUntagged => at(format!("{name} does not carry untagged traffic"))
            .and(&format!("tests fail for {traffic}"))
            .fix(check_vlans),
        Trouble::Tunnels if place.is_at_ends => at(format!(
            "the VXLAN tunnels of {} pass no packets",
            nodes(place)
        ))
        .fix(VXLAN_FIX),
        Trouble::Tunnels => {
            at("VXLAN tunnels between nodes pass no packets".to_owned()).fix(VXLAN_FIX)
        }
        Trouble::ServerLost => at(format!("{} has lost a server", place.element()))
            .fix("Check that server, its cable and its switch port."),
        _ if !place.is_at_ends => at(format!("{name} drops all test packets"))
            .fix("Check the switches between these ports, and the cables that join them."),
        _ => {
            let mut words = at(format!("{name} drops all test packets"));
            if count == 1 && place.ends.keys().all(|end| end.vlan.is_some()) {
                words = words.and(&format!("only {traffic} is tested"));
            }
            words.fix("Check that the cable is in the right switch port. Is that port blocked, in another VLAN, or limited to known MAC addresses?")
        }
    };

    match place.is_at_ends && fault.is_needed && fault.users.is_empty() {
        true => words.and("a failover would break that traffic"),
        false => words,
    }
}

fn partial_loss(fault: &PathFault) -> Words {
    let (place, figures) = (&fault.place, fault.figures);
    let (name, fix) = match place.ends.keys().next() {
        Some(end) if fault.trouble == Trouble::BlindBond => (
            format!("{} of {}", end.port, end.node),
            "This bond does not negotiate with the switch. Check that its mode fits the switch ports, and that each member passes traffic. 802.3ad and active-backup are safer.",
        ),
        _ if figures.sample.lost == 0 && place.is_in_tunnels() => {
            (format!("VXLAN on {}", nodes(place)), VXLAN_FIX)
        }
        _ if fault.is_congested => (
            name(place),
            "Traffic fills this port or a link behind it. Limit the bandwidth of backups and migrations, or give them another network.",
        ),
        _ => (
            name(place),
            "Read the error counters with `ip -s link` on the node, and on its switch ports. Replace the cable or the transceiver of a port that has errors.",
        ),
    };

    // Without a name for the switch, nothing points away from the card and its cable.
    let name = match &place.extent {
        Extent::Port(plug) if plug.switch.is_none() && plug.peer.is_none() => {
            format!("{} {}", plug.id.0, plug.id.1)
        }
        _ => name,
    };
    let mut words = match (figures.stalls, figures.loss_percent()) {
        (0, 0) => Words::new(format!("{name} loses packets"), "the packets of some nodes"),
        (0, percent) => Words::new(
            format!("{name} loses packets"),
            format!("about {percent} % of the test packets"),
        ),
        (times, _) => Words::new(
            format!("{name} stalls"),
            format!("it passed nothing for some seconds, at least {times} times within 5 min"),
        ),
    };
    words = words.and_all(&suspects(place));

    let purposes = BTreeSet::from_iter(fault.users.iter().map(|(_, purpose)| purpose));
    if !purposes.is_empty() {
        words = words.and(&format!("it carries {}", purpose::listed(purposes)));
    }
    words.fix(fix)
}

fn narrow(fault: &PathFault, bytes: u32) -> Words {
    let place = &fault.place;
    let traffic = if place.is_in_tunnels() {
        "VXLAN tunnels".to_owned()
    } else {
        traffic(place).0
    };
    let small = match fault.figures.largest_bytes {
        Some(largest) => format!("up to {largest} bytes"),
        None => "small frames".to_owned(),
    };
    let fix = match place.extent {
        _ if place.is_at_ends => {
            "On the switch, compare the port's frame size with that of another node's port, and check that the cable is in the right port."
        }
        Extent::Servers { .. } => {
            "Check the frame size of the server's switch port, and of the links on the way there."
        }
        _ => "Check the frame size of these switch ports, and of the links between the switches.",
    };

    Words::new(drops_frames(&name(place), bytes), "")
        .and_all(&suspects(place))
        .and(&format!("{small} pass in {traffic}, but not {bytes} bytes"))
        .fix(fix)
}

/// Returns the headline for a place that drops frames of this size.
pub(super) fn drops_frames(place: &str, bytes: u32) -> String {
    let size = if bytes > 1_500 { "jumbo" } else { "large" };
    format!("{place} drops {size} frames")
}

fn describe_detour(place: &Place, detour: &Detour) -> Words {
    let (
        node,
        Detour {
            address,
            home,
            used,
            ..
        },
    ) = (nodes(place), detour);
    let detail = format!("its packets leave by {used}, and get lost");
    if detour.is_duplicate {
        return Words::new(
            format!("{node} has the subnet of {address} on both {home} and {used}"),
            detail,
        )
        .fix(format!(
            "Remove the address from the wrong interface. `ip -brief address` on {node} lists them."
        ));
    }

    Words::new(
        format!("a route on {node} diverts the subnet of {address} from {home} to {used}"),
        detail,
    )
    .fix(format!(
        "Remove that route. `{}` on {node} shows it.",
        shell!("ip route show dev {}", used)
    ))
}

/// Names a place as the subject of a sentence.
pub(super) fn name(place: &Place) -> String {
    match &place.extent {
        Extent::Port(plug) => name_plug(plug),
        Extent::Switch(Some(switch)) => format!("switch {switch}"),
        Extent::Switch(None) => "an unknown switch".to_owned(),
        Extent::SwitchLink(one, other) => format!("the link between {one} and {other}"),
        Extent::Cable(_) => format!(
            "the cable between {}",
            enumerated(place.ports().iter().map(|(node, _)| node))
        ),
        Extent::Node(node) => node.to_string(),
        Extent::Servers {
            storage: Some(id), ..
        } => format!("the way to storage {id}"),
        Extent::Servers { addresses, .. } => format!(
            "the way from {} to {}",
            list_ports(&place.ports()),
            enumerated(addresses)
        ),
        Extent::Between => "the network between nodes".to_owned(),
    }
}

/// Returns `sw-b port 7 (pve-03 eno2, standby)`, as far as it is known.
pub(super) fn name_plug(plug: &Plug) -> String {
    let (node, port) = &plug.id;
    let role = if plug.is_standby { ", standby" } else { "" };
    match (&plug.peer, &plug.switch, &plug.switch_port) {
        (Some(peer), ..) => format!("the cable from {node} {port} to {peer}"),
        (_, Some(switch), Some(number)) => format!("{switch} port {number} ({node} {port}{role})"),
        (_, Some(switch), None) => format!("{switch} ({node} {port}{role})"),
        _ if plug.is_standby => format!("the switch at {node} {port} (standby)"),
        _ => format!("the switch at {node} {port}"),
    }
}

/// Returns `eno3 is plugged into sw-a port 6`, or nothing if the switch is unknown.
pub fn plugged_into(plug: &Plug) -> String {
    let (_, port) = &plug.id;
    match (&plug.switch, &plug.switch_port) {
        (Some(switch), Some(number)) => format!("{port} is plugged into {switch} port {number}"),
        (Some(switch), None) => format!("{port} is plugged into {switch}"),
        (None, _) => String::new(),
    }
}

/// Names the ports at which a place shows, and all that can be at fault. Both are empty if its name says it all.
pub(super) fn suspects(place: &Place) -> Vec<String> {
    vec![failing_ports(place), alternatives(place)]
}

pub(super) fn alternatives(place: &Place) -> String {
    let names = Vec::from_iter(place.alternatives.iter().map(Element::to_string));
    match names.is_empty() {
        true => String::new(),
        false => format!("{} can be the cause too", names.join(" or ")),
    }
}

fn failing_ports(place: &Place) -> String {
    let ports = place.ports();
    let all = list_ports(&ports);
    if let Some([from, to]) = &place.sides {
        return format!("tests fail from {} to {}", list_ports(from), list_ports(to));
    }

    match (&place.extent, Vec::from_iter(&ports).as_slice()) {
        (Extent::Port(_) | Extent::Node(_), _) | (_, []) => String::new(),
        (
            Extent::Servers {
                addresses,
                is_certain: true,
                ..
            },
            _,
        ) => format!("tests with {} fail from {all}", enumerated(addresses)),
        (Extent::Servers { addresses, .. }, _) => format!(
            "the fault is at {}, at {all}, or between them",
            enumerated(addresses)
        ),
        _ if place.is_at_ends => format!("at {all}"),
        (_, [(node, port), (peer, other)]) => {
            format!("the fault is at {node} {port}, at {peer} {other}, or between them")
        }
        _ => format!("tests fail between {all}"),
    }
}

fn nodes(place: &Place) -> String {
    listed(BTreeSet::from_iter(place.ends.keys().map(|end| &end.node)))
}

/// Names the VLANs in which tests fail, and counts them.
fn traffic(place: &Place) -> (String, usize) {
    let tagged = VlanSet::from_iter(place.ends.keys().filter_map(|end| end.vlan));
    let mut words = Vec::new();
    if place.ends.keys().any(|end| end.vlan.is_none()) {
        words.push("untagged traffic".to_owned());
    }

    let count = words.len() + tagged.len();
    if !tagged.is_empty() {
        words.push(tagged.to_string());
    }
    (words.join(" and "), count)
}

/// Returns `pve-01 eno2, pve-02 eno2 and 4 more`.
pub(super) fn list_ports(ports: &BTreeSet<PortId>) -> String {
    let names = ports.iter().map(|(node, port)| format!("{node} {port}"));
    facts::name::first_few(names, MAX_NAMED)
}

pub(super) fn describe_loop(at: &Element, fault: &LoopFault) -> Words {
    let nodes = listed(fault.ports.keys());
    let ports = listed(BTreeSet::from_iter(fault.ports.values().flatten()));
    let place = match at {
        Element::Switch(_) => format!(" at {at}"),
        Element::Network(_) => format!(" on {at}"),
        _ => String::new(),
    };

    let mut words = match &fault.sign {
        LoopSign::FromGuest { id, line } => {
            return Words::new(format!("guest {id} sends frames with the address of {nodes}"), format!("they arrive at {ports}"))
                .seen(line)
                .fix(format!("Check whether guest {id} bridges two of its interfaces. The MAC filter of its firewall stops such frames."));
        }
        LoopSign::OwnFrames(lines) => {
            let mut words = match lines.len() {
                1 => Words::new(
                    format!("network loop at {ports} of {nodes}"),
                    "the node keeps receiving its own frames",
                ),
                _ => Words::new(
                    format!("network loop{place}"),
                    format!("{nodes} keep receiving their own frames on {ports}"),
                ),
            };
            words.readings.extend(
                lines
                    .iter()
                    .map(|(node, line)| (node.clone(), Family::Journal, line.clone())),
            );
            words
        }
        LoopSign::Flood { frames_per_s } => {
            let is_loop = fault.does_harm() || !fault.returned_guests.is_empty();
            let what = if is_loop {
                "probable network loop"
            } else {
                "many broadcasts"
            };
            let verb = if fault.ports.len() == 1 {
                "receives"
            } else {
                "each receive"
            };
            Words::new(
                format!("{what}{place}"),
                format!(
                    "{nodes} {verb} a flood of {frames_per_s} small frames a second on {ports}"
                ),
            )
            .seen(format!("{ports}: {frames_per_s} small frames a second"))
        }
    };

    for (_, guest, port) in &fault.returned_guests {
        words = words.seen(format!("the frames of guest {guest} come back at {port}"));
    }
    if !fault.cut_off.is_empty() {
        words = words.and(&format!(
            "{} no longer reach the collector",
            listed(&fault.cut_off)
        ));
    } else if !fault.has_loss {
        words = words.and("no loss is measured");
    }
    words.fix("Undo the last change of cables, switch ports or bridges. Look for two cables between the same switches, \
               a bridge with two uplinks, a guest that bridges two interfaces, or a bond mode that the switch does not match.")
}
