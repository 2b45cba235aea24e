//! The words for ports and bonds.

use std::fmt;

use facts::name::{IfaceName, NodeName, enumerated};
use facts::report::{Facts as _, Family};

use super::{Step, Words, by_number, name_port};
use crate::element::Element;
use crate::fault::{LinkFault, PortCount, PortOutage, Rate, Than};
use crate::topology::Defect;
use crate::world::World;

pub(super) fn describe(world: &World<'_>, at: &Element, kind: &LinkFault) -> Words {
    let Some((node, name)) = at.interface() else {
        return Words::new(format!("{at} {}", predicate(kind)));
    };

    let clause = format!("{name} {}", predicate(kind));
    if let LinkFault::NoLink {
        is_disabled,
        outage: Some(outage),
        ..
    } = kind
    {
        return port_outage(world, node, name, *is_disabled, outage).in_short(clause);
    }

    let mut cause = format!("{name} of {node} {}", predicate(kind));
    // A card that is gone has a fault of its own, which names it.
    if let LinkFault::LacksPorts(count) = kind
        && let Some(links) = world.node(node).and_then(|it| it.links())
    {
        let mut outside = count.missing.clone();
        outside.retain(|port| links.iter().any(|link| link.name == *port));
        if !outside.is_empty() {
            cause += &format!(", because {}", are(&outside, "not in it"));
        }
    }

    Words::new(cause)
        .in_short(clause)
        .seen(format!("{name}: {}", detail(kind)))
        .step(step(world, node, name, kind))
}

fn port_outage(
    world: &World<'_>,
    node: &NodeName,
    name: &IfaceName,
    is_disabled: bool,
    outage: &PortOutage,
) -> Words {
    let mut ends = vec![(node, name)];
    ends.extend(outage.other_end.as_ref().and_then(Element::interface));
    ends.sort();

    let mut words = if outage.other_end.is_some() && !is_disabled {
        let ends = enumerated(ends.iter().map(|(node, name)| format!("{node} {name}")));
        Words::new(format!("the cable between {ends} is down"))
            .look("Check that cable at both ends.")
    } else {
        let state = match (outage.has_carrier, outage.was_seen_up) {
            _ if is_disabled => "is disabled",
            (true, _) => "is not used by its bond",
            (false, true) => "lost link",
            (false, false) => "has no link",
        };
        let step = check_cables(world, node, std::slice::from_ref(name));
        Words::new(format!("{node} {name} {state}")).step(step)
    };

    for (node, name) in ends {
        words = words.seen_on(node, Family::Links, format!("{name}: no link"));
    }
    words
}

/// Returns what the interface does: `runs on 1 of 2 ports`.
fn predicate(kind: &LinkFault) -> String {
    match kind {
        LinkFault::NoLink {
            is_disabled: true, ..
        } => "is disabled".into(),
        LinkFault::LacksPorts(count) if count.is_enough() => {
            format!("runs on {} of {} ports", count.working, count.all)
        }
        LinkFault::NoLink { .. } | LinkFault::LacksPorts(_) => "is down".into(),
        LinkFault::Hung(hang) if hang.reset_ago_ms.is_some() => "hung and was reset".into(),
        LinkFault::Hung(_) => "hangs".into(),
        LinkFault::Flaps { .. } => "flaps".into(),
        LinkFault::HalfDuplex => "runs at half duplex".into(),
        LinkFault::Errors(_) => "has errors".into(),
        LinkFault::Overflows { .. } => "is full and drops frames".into(),
        LinkFault::Slow { mbps, .. } => format!("runs at {mbps} Mbps"),
        LinkFault::FailsOver(_) => "keeps changing its active port".into(),
        LinkFault::Unmonitored => "does not monitor its ports".into(),
        LinkFault::PortUnanswered(_) | LinkFault::BondUnanswered { .. } => {
            "has no LACP partner".into()
        }
        LinkFault::LacpSplit { idle, .. } if idle.is_empty() => "has several LACP partners".into(),
        LinkFault::LacpSplit { idle, .. } => format!("does not aggregate {}", enumerated(idle)),
        LinkFault::Churned { .. } => "cannot agree with its LACP partner".into(),
    }
}

/// Returns the numbers and names behind the [`predicate`].
fn detail(kind: &LinkFault) -> String {
    match kind {
        LinkFault::NoLink { .. } => String::new(),
        LinkFault::Hung(hang) => format!("{}: {}", hang.rate, hang.last_line),
        LinkFault::Flaps { changes, .. } => format!("its link changed {changes}"),
        LinkFault::HalfDuplex => "it loses frames under load".into(),
        LinkFault::Errors(errors) => format!(
            "within 10 minutes, {} frames arrived damaged and {} could not be sent",
            errors.damaged, errors.unsent
        ),
        LinkFault::Overflows { per_minute } => format!("about {per_minute} a minute"),
        LinkFault::Slow {
            usual_mbps, than, ..
        } => match than {
            Than::Before => format!("it ran at {usual_mbps} Mbps before"),
            Than::ItsBond => format!("another port of its bond runs at {usual_mbps} Mbps"),
            Than::OtherNodes => format!("on other nodes it runs at {usual_mbps} Mbps"),
        },
        LinkFault::LacksPorts(count) => count.to_string(),
        LinkFault::FailsOver(changes) => format!("{changes}; packets are lost each time"),
        LinkFault::Unmonitored => "a dead port stays in use (miimon 0, no ARP targets)".into(),
        LinkFault::PortUnanswered(_) => "its link is up, but it carries nothing".into(),
        LinkFault::BondUnanswered { .. } => {
            "the switch does not answer, so one port at most carries traffic".into()
        }
        LinkFault::LacpSplit { partners, .. } if partners.len() > 1 => {
            format!(
                "its ports hear the LACP systems {}, and only one carries traffic",
                enumerated(partners)
            )
        }
        LinkFault::LacpSplit { idle, .. } => are(idle, "answered by the same switch, but idle"),
        LinkFault::Churned { port_state } => format!(
            "it is churned, and one side has the port state {port_state} (63 or 61 is good)"
        ),
    }
}

/// No step takes a port down, because it can be the node's last one.
fn step(world: &World<'_>, node: &NodeName, name: &IfaceName, kind: &LinkFault) -> Step {
    let port = name_port(world, node, name);
    Step::Look(match kind {
        LinkFault::NoLink { .. } => return check_cables(world, node, std::slice::from_ref(name)),
        LinkFault::LacksPorts(count) if !count.down.is_empty() => {
            return check_cables(world, node, &count.down);
        }
        LinkFault::LacksPorts(count) if count.refused.is_empty() => {
            return Step::reload_or_look(world, node, None, format!("the ports of {name}"));
        }
        LinkFault::Unmonitored => {
            return Step::Set {
                node: node.to_string(),
                interfaces: vec![name.clone()],
                line: "bond-miimon 100".to_owned(),
            };
        }
        LinkFault::Hung(_) => format!("Check the driver and the offloading of {node} {name}."),
        LinkFault::Flaps { ports, .. } if !ports.is_empty() => {
            format!("Check the switch of {port}, and its log.")
        }
        LinkFault::Flaps { .. } | LinkFault::Errors(_) => {
            format!("Replace the cable or the transceiver of {port}.")
        }
        LinkFault::HalfDuplex | LinkFault::Slow { .. } => {
            format!("Check the cable of {port}, and autonegotiation at both ends.")
        }
        LinkFault::Overflows { .. } => format!("Look for the traffic that fills {node} {name}."),
        LinkFault::FailsOver(_) => {
            format!("Check that the ARP target of {node} {name} always answers.")
        }
        LinkFault::PortUnanswered(_) | LinkFault::Churned { .. } => {
            format!("On the switch, check that {port} is in the bond's LACP group.")
        }
        LinkFault::LacpSplit { partners, .. } if partners.len() > 1 => {
            format!("Check the cables of {port}, and the link between its switches.")
        }
        LinkFault::LacksPorts(_)
        | LinkFault::BondUnanswered { .. }
        | LinkFault::LacpSplit { .. } => {
            format!("On the switch, put all ports of {port} into one LACP group.")
        }
    })
}

fn check_cables(world: &World<'_>, node: &NodeName, ports: &[IfaceName]) -> Step {
    let mut links = ports.iter().filter_map(|port| world.node(node)?.link(port));
    if let Some(link) = links.find(|link| link.admin_up == Some(false)) {
        // A card that was reset has lost its addresses too, so to bring its link up is not enough.
        let defect = Defect::Disabled(link.name.clone());
        return Step::reload_or_look(world, node, Some(&defect), &link.name);
    }

    let ports = enumerated(ports.iter().map(|port| name_port(world, node, port)));
    Step::Look(format!("Check the cable of {ports}."))
}

fn are(ports: &[IfaceName], what: &str) -> String {
    let verb = by_number(ports.len(), "is", "are");
    format!("{} {verb} {what}", enumerated(ports))
}

impl fmt::Display for PortCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut clauses = Vec::new();
        for (ports, what) in [
            (&self.down, "down"),
            (&self.refused, "not accepted by LACP"),
            (&self.missing, "missing"),
        ] {
            if !ports.is_empty() {
                clauses.push(are(ports, what));
            }
        }

        if self.needed > 1 {
            clauses.push(format!("min_links is {}", self.needed));
        } else if clauses.is_empty() {
            clauses.push("a port is missing".into());
        }
        f.write_str(&clauses.join(", "))
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let minutes = self.window_ms / 60_000;
        match self.times {
            1 => write!(f, "once within {minutes} minutes"),
            times => write!(f, "{times} times within {minutes} minutes"),
        }
    }
}
