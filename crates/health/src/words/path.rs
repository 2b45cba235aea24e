//! The words for the faults of paths.

use std::collections::BTreeSet;

use facts::name::enumerated;
use facts::name::list::listed;

use super::{Loss, VlanSet, Words, name_port};
use crate::world::World;

use crate::element::Element;
use crate::element::purpose;
use crate::fault::{LoopFault, LoopSign, PathFault, Trouble};
use crate::topology::PortId;
use crate::topology::tested::Detour;
use crate::world::place::{CabledPort, FaultyPart, Place};
use facts::report::Family;

/// The maximum number of VLANs in a headline.
const MAX_NAMED: usize = 3;

pub(super) fn describe(world: &World<'_>, fault: &PathFault) -> Words {
    let place = &fault.place;
    let (mut words, reading) = match (&fault.trouble, place.ends.keys().next()) {
        (Trouble::Unrouted, _) => {
            let words = Words::new(format!("{} carries no routes", name(place)))
                .look("Check the routing daemon at both ends of that cable.");
            (words, "no route uses it")
        }
        (Trouble::Unreachable, Some(end)) => {
            let (node, card) = (&end.node, &end.port);
            let words = Words::new(format!("{node} is unreachable over {card}")).look(format!(
                "Check the cable of {}.",
                name_port(world, node, card)
            ));
            (words, "unreachable")
        }
        (Trouble::NoGateway(gateway), Some(first)) => {
            let nodes = listed(place.ends.keys().map(|end| &end.node));
            let words = match place.ends.len() {
                1 => Words::new(format!("{nodes} does not reach its gateway {gateway}")).look(
                    format!(
                        "Check the VLAN of {}, and the node's address.",
                        name_port(world, &first.node, &first.port)
                    ),
                ),
                _ => Words::new(format!("gateway {gateway} does not answer"))
                    .harm(Loss::Service, format!("{nodes} have no way out"))
                    .look(format!("Check the router {gateway}.")),
            };
            (words, "the gateway does not answer")
        }
        (Trouble::GuestsCutOff, _) => (
            guests_cut_off(fault),
            "broadcasts of the guests' network are lost",
        ),
        (Trouble::Unreachable | Trouble::NoGateway(_), None)
        | (
            Trouble::Mute
            | Trouble::LacksVlans
            | Trouble::LacksUntagged
            | Trouble::Lossy
            | Trouble::BlindBond
            | Trouble::Narrow(_)
            | Trouble::Detour(_)
            | Trouble::Tunnels
            | Trouble::ServerLost,
            _,
        ) => (failed_tests(fault), "test packets are lost"),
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

    let step = match place.part {
        FaultyPart::Port(_) => {
            "Check the VLANs and the port security of that switch port.".to_owned()
        }
        _ => format!("Check {} at {}.", traffic(place).0, where_to_look(place)),
    };
    Words::new(format!("{name} does not pass {networks}")).look(step)
}

fn failed_tests(fault: &PathFault) -> Words {
    let place = &fault.place;
    let (name, (traffic, count)) = (name(place), traffic(place));
    let at = |cause: String| at(place, cause);
    let check_vlans = match &place.part {
        FaultyPart::Port(_) => {
            "Compare the VLANs of that switch port with those of another node.".to_owned()
        }
        _ => format!("Check the VLANs at {}.", where_to_look(place)),
    };

    let words = match &fault.trouble {
        Trouble::Lossy | Trouble::BlindBond => return partial_loss(fault),
        Trouble::Detour(detour) => return describe_detour(place, detour),
        Trouble::Narrow(bytes) => narrow(fault, *bytes),
        Trouble::LacksVlans if count == 1 => {
            at(format!("{traffic} is missing on {name}")).look(check_vlans)
        }
        Trouble::LacksVlans if count <= MAX_NAMED => {
            at(format!("{traffic} are missing on {name}")).look(check_vlans)
        }
        Trouble::LacksVlans => at(format!("{count} VLANs are missing on {name}")).look(check_vlans),
        Trouble::LacksUntagged => {
            at(format!("{name} does not carry untagged traffic")).look(check_vlans)
        }
        Trouble::Tunnels if place.is_at_ends => at(format!(
            "the VXLAN tunnels of {} pass no packets",
            nodes(place)
        ))
        .look(check_tunnels(place)),
        Trouble::Tunnels => {
            at("VXLAN tunnels between nodes pass no packets".to_owned()).look(check_tunnels(place))
        }
        Trouble::ServerLost => at(format!("{} has lost a server", place.element()))
            .look("Check the cable of that server."),
        Trouble::Mute
        | Trouble::GuestsCutOff
        | Trouble::Unreachable
        | Trouble::Unrouted
        | Trouble::NoGateway(_) => {
            at(format!("{name} drops all of Quorate's test packets")).look(match place.part {
                FaultyPart::Port(_) if place.is_at_ends => {
                    "Check that switch port: its cable, its VLAN and its port security.".to_owned()
                }
                FaultyPart::Switch(_) => format!(
                    "Look at the console and the log of {}.",
                    where_to_look(place)
                ),
                _ => format!("Check {}.", where_to_look(place)),
            })
        }
    };

    match place.is_at_ends && fault.is_needed && fault.users.is_empty() {
        true => words.harm(
            Loss::Redundancy,
            format!("a failover on {} would cut traffic off", nodes(place)),
        ),
        false => words,
    }
}

fn partial_loss(fault: &PathFault) -> Words {
    let (place, figures) = (&fault.place, fault.figures);
    let (name, step) = match place.ends.keys().next() {
        Some(end) if fault.trouble == Trouble::BlindBond => (
            format!("{} of {}", end.port, end.node),
            "Check that the bond's mode fits its switch ports, and that each cable passes traffic."
                .to_owned(),
        ),
        _ if figures.sample.lost == 0 && place.is_in_tunnels() => {
            (format!("VXLAN on {}", nodes(place)), check_tunnels(place))
        }
        // A migration that fills a port is no fault of its cable.
        _ if fault.is_congested => (
            name(place),
            "Traffic fills it: limit the bandwidth of backups and migrations.".to_owned(),
        ),
        _ if matches!(place.part, FaultyPart::Port(_) | FaultyPart::Cable(_)) => (
            name(place),
            "Check that cable, and the error counters at both ends.".to_owned(),
        ),
        _ => (
            name(place),
            format!("Check the error counters at {}.", where_to_look(place)),
        ),
    };

    // Without a name for the switch, nothing points away from the card and its cable.
    let name = match &place.part {
        FaultyPart::Port(cabled) if cabled.switch.is_none() && cabled.peer.is_none() => {
            format!("{} {}", cabled.id.0, cabled.id.1)
        }
        _ => name,
    };
    let cause = match (figures.stalls, figures.loss_percent()) {
        (0, 0) => format!("{name} loses packets"),
        (0, percent) => format!("{name} loses about {percent} % of its packets"),
        _ => format!("{name} stalls for seconds, again and again"),
    };
    at(place, cause).look(step)
}

fn check_tunnels(place: &Place) -> String {
    let nodes = nodes(place);
    format!(
        "On {nodes}, check the zone's peers or BGP sessions, and the firewall for UDP port 4789."
    )
}

fn narrow(fault: &PathFault, bytes: u32) -> Words {
    let place = &fault.place;
    let step = match place.part {
        FaultyPart::Port(_) => format!("Allow frames of {bytes} bytes on that switch port."),
        _ => format!("Check the MTU at {}.", where_to_look(place)),
    };

    let size = if bytes > 1_500 { "jumbo" } else { "large" };
    at(place, format!("{} drops {size} frames", name(place))).look(step)
}

fn describe_detour(place: &Place, detour: &Detour) -> Words {
    let node = nodes(place);
    let (address, home, used) = (detour.address, &detour.home, &detour.used);
    if detour.is_duplicate {
        return Words::new(format!(
            "{node} has the subnet of {address} on both {home} and {used}"
        ))
        .look(format!("On {node}, remove that subnet from {used}."));
    }

    Words::new(format!(
        "a route on {node} diverts the subnet of {address} from {home} to {used}"
    ))
    .look(format!("On {node}, remove that route."))
}

/// Names a place as the subject of a sentence.
pub(super) fn name(place: &Place) -> String {
    match &place.part {
        FaultyPart::Port(cabled) => name_cabled(cabled),
        FaultyPart::Switch(Some(switch)) => format!("switch {switch}"),
        FaultyPart::Switch(None) => "an unknown switch".to_owned(),
        FaultyPart::SwitchLink(one, other) => format!("the link between {one} and {other}"),
        FaultyPart::Cable(_) => format!("the cable between {}", list_ports(&place.ports())),
        FaultyPart::Node(node) => node.to_string(),
        FaultyPart::Servers {
            storage: Some(id), ..
        } => format!("the path to storage {id}"),
        FaultyPart::Servers { addresses, .. } => format!(
            "the path from {} to {}",
            list_ports(&place.ports()),
            enumerated(addresses)
        ),
        FaultyPart::Between => "the network between nodes".to_owned(),
    }
}

/// Returns `sw-b port 7 (pve-03 eno2, standby)`, as far as it is known.
pub(super) fn name_cabled(cabled: &CabledPort) -> String {
    let (node, port) = &cabled.id;
    let role = if cabled.is_standby { ", standby" } else { "" };
    match (&cabled.peer, &cabled.switch, &cabled.switch_port) {
        (Some(peer), ..) => format!("the cable from {node} {port} to {peer}"),
        (_, Some(switch), Some(number)) => format!("{switch} port {number} ({node} {port}{role})"),
        (_, Some(switch), None) => format!("{switch} ({node} {port}{role})"),
        _ if cabled.is_standby => format!("the switch at {node} {port} (standby)"),
        _ => format!("the switch at {node} {port}"),
    }
}

/// Names what a person has to look at. If the place has no name, those are all its suspects.
pub(super) fn where_to_look(place: &Place) -> String {
    let ports = list_ports(&place.ports());
    match &place.part {
        FaultyPart::Servers {
            addresses,
            is_certain: true,
            ..
        } => format!("the switch port of server {}", enumerated(addresses)),
        FaultyPart::Servers { addresses, .. } => {
            format!("{ports}, and the switch port of {}", enumerated(addresses))
        }
        FaultyPart::Between => format!("{ports}, and their switches"),
        FaultyPart::Switch(None) => format!("the switch of {ports}"),
        FaultyPart::Node(_) if !place.ends.is_empty() => ports,
        FaultyPart::Port(_)
        | FaultyPart::Switch(Some(_))
        | FaultyPart::SwitchLink(..)
        | FaultyPart::Cable(_)
        | FaultyPart::Node(_) => name(place),
    }
}

/// Begins the words about a place, with all else that can be at fault.
pub(super) fn at(place: &Place, cause: String) -> Words {
    let others = Vec::from_iter(place.alternatives.iter().map(Element::to_string));
    match others.is_empty() {
        true => Words::new(cause),
        false => Words::new(cause).caution(format!("It can also be {}.", others.join(" or "))),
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
            return Words::new(format!(
                "guest {id} sends frames with the address of {nodes}"
            ))
            .seen(line)
            .look(format!(
                "Check whether guest {id} bridges two of its cards."
            ));
        }
        LoopSign::SecondUplink(bridge) => {
            return Words::new(format!(
                "{ports} of {nodes} joined {bridge}, which probably made a loop"
            ))
            .seen(format!("{ports} is a second uplink of {bridge}"))
            .look(format!(
                "On {nodes}, take {ports} out of {bridge}: two uplinks need a bond."
            ));
        }
        LoopSign::OwnFrames(lines) => {
            let mut words = Words::new(match lines.len() {
                1 => format!("network loop at {ports} of {nodes}"),
                _ => format!("network loop{place}"),
            });
            for (node, line) in lines {
                words = words.seen_on(node, Family::Journal, line);
            }
            words
        }
        LoopSign::Flood { frames_per_s } => {
            let is_loop = fault.does_harm() || !fault.returned_guests.is_empty();
            let what = if is_loop {
                "probable network loop"
            } else {
                "many broadcasts"
            };
            Words::new(format!("{what}{place}"))
                .seen(format!("{ports}: {frames_per_s} small frames a second"))
        }
    };

    for (_, guest, port) in &fault.returned_guests {
        words = words.seen(format!("the frames of guest {guest} come back at {port}"));
    }
    words.look(format!(
        "Look for a new cable or bridge that closes a loop behind {ports}."
    ))
}
