//! The words for ports and bonds.

use std::fmt;

use facts::name::{IfaceName, NodeName, enumerated};
use facts::report::Family;
use facts::shell;

use super::Words;
use crate::element::Element;
use crate::fault::{LinkFault, PortCount, PortOutage, Rate, Than};

pub(super) fn describe(at: &Element, kind: &LinkFault) -> Words {
    let Some((node, name)) = at.interface() else {
        return Words::new(format!("{at} {}", predicate(kind)), detail(kind));
    };

    let clause = format!("{name} {}", predicate(kind));
    if let LinkFault::NoLink {
        is_disabled,
        outage: Some(outage),
        ..
    } = kind
    {
        return port_outage(node, name, *is_disabled, outage).in_short(clause);
    }

    let reading = match kind {
        LinkFault::Hung(hang) => hang.last_line.clone(),
        _ => format!("{name}: {}", detail(kind)),
    };
    Words::new(
        format!("{name} of {node} {}", predicate(kind)),
        detail(kind),
    )
    .in_short(clause)
    .seen(reading)
    .fix(fix(node, name, kind))
}

fn port_outage(node: &NodeName, name: &IfaceName, is_disabled: bool, outage: &PortOutage) -> Words {
    let mut ends = vec![(node, name)];
    ends.extend(outage.other_end.as_ref().and_then(Element::interface));
    ends.sort();

    let (headline, fix) = if is_disabled {
        let enable = shell!("ip link set {} up", name);
        (
            format!("{node} {name} is disabled"),
            format!("On {node}: `{enable}`."),
        )
    } else if outage.other_end.is_some() {
        let ends = enumerated(ends.iter().map(|(node, name)| format!("{node} {name}")));
        (
            format!("the cable between {ends} is down"),
            format!("Check the cable between {ends}."),
        )
    } else {
        let state = match (outage.has_carrier, outage.was_seen_up) {
            (true, _) => "is not used by its bond",
            (false, true) => "lost link",
            (false, false) => "has no link",
        };
        (
            format!("{node} {name} {state}"),
            format!("Check the cable of {name} on {node}, and its switch port."),
        )
    };

    let mut words = Words::new(headline, "").fix(fix);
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
        LinkFault::Hung(hang) => {
            format!("it stopped sending {}, while its link stayed up", hang.rate)
        }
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

fn fix(node: &NodeName, name: &IfaceName, kind: &LinkFault) -> String {
    match kind {
        LinkFault::NoLink { .. } => check_cables(node, name, std::slice::from_ref(name)),
        LinkFault::LacksPorts(count) if !count.down.is_empty() => {
            check_cables(node, name, &count.down)
        }
        LinkFault::LacksPorts(count) if count.refused.is_empty() => format!(
            "Run `ip -br link` on {node}: was a port renamed? `journalctl -b -k` shows cards that did not start. \
             `ifquery -a -c` compares the running network with the configuration."
        ),
        LinkFault::Hung(_) => format!(
            "Only if the node is reachable without {name}: `{}`, then `up`. For e1000e, `{}` keeps it \
             from coming back.",
            shell!("ip link set {} down", name),
            shell!("ethtool -K {} tso off gso off", name)
        ),
        LinkFault::Flaps { ports, .. } if ports.is_empty() => format!(
            "Replace the cable or the transceiver of {name}, then the switch port. Until then `{}` \
             keeps a bond from using it; only if the bond has another port that is up.",
            shell!("ip link set {} down", name)
        ),
        LinkFault::Flaps { .. } => format!(
            "All ports of {name} fail together: check the switch that they share, and its log at these \
             times. `{}` on {node} has them.",
            shell!("journalctl -k | grep {}", name)
        ),
        LinkFault::HalfDuplex | LinkFault::Slow { .. } => format!(
            "Replace the cable of {name}, and check that it and its switch port use autonegotiation; \
             `{}` on {node} shows what both sides offer.",
            shell!("ethtool {}", name)
        ),
        LinkFault::Errors(_) => format!(
            "Replace the cable or the transceiver of {name}, then the switch port; check the switch's \
             counters of the other side too. `{}` on {node} shows what is counted.",
            shell!("ip -s -s link show {}", name)
        ),
        LinkFault::Overflows { .. } => format!(
            "Look for traffic that fills {name}, and for high CPU load. `{}` on {node} shows whether its \
             receive ring can be larger.",
            shell!("ethtool -g {}", name)
        ),
        LinkFault::FailsOver(_) => format!(
            "Check the ports of {name}, and that its `arp_ip_target` always answers. \
             `bond-primary-reselect failure` stops it from switching back each time."
        ),
        LinkFault::Unmonitored => format!(
            "Write `bond-miimon 100` below `iface {name}` in /etc/network/interfaces, check with \
             `ifreload -a -s` and apply it in a separate maintenance."
        ),
        LinkFault::PortUnanswered(_) | LinkFault::Churned { .. } => format!(
            "Check that the cable of {name} is in the right switch port, and that this port is in the \
             bond's LACP group and not suspended."
        ),
        LinkFault::LacpSplit { partners, .. } if partners.len() > 1 => format!(
            "Check if a cable of {name} is in the wrong switch. If the switches are an MLAG pair, check \
             their peer link: without it each uses its own LACP id."
        ),
        LinkFault::LacksPorts(_)
        | LinkFault::BondUnanswered { .. }
        | LinkFault::LacpSplit { .. } => format!(
            "On the switch, put all ports of {name} into one LACP group with one key; a static group \
             does not answer."
        ),
    }
}

fn check_cables(node: &NodeName, name: &IfaceName, ports: &[IfaceName]) -> String {
    format!(
        "Check the cable and the switch port of {} on {node}; `{}` says whether there is a link.",
        enumerated(ports),
        shell!("ethtool {}", ports.first().unwrap_or(name))
    )
}

fn are(ports: &[IfaceName], what: &str) -> String {
    let verb = if ports.len() == 1 { "is" } else { "are" };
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
