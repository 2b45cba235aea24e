//! Puts faults into words. Nothing here decides anything, and no code reads the result.

use std::fmt;

use facts::name::IfaceName;
use facts::name::enumerated;
use facts::shell;

use crate::fault::{Fault, Kind, PortCount, Rate, Than};

/// Returns what the interface does: `runs on 1 of 2 ports`.
pub fn predicate(kind: &Kind) -> String {
    match kind {
        Kind::NoLink {
            is_disabled: true, ..
        } => "is disabled".into(),
        Kind::LacksPorts(count) if count.is_enough() => {
            format!("runs on {} of {} ports", count.working, count.all)
        }
        Kind::NoLink { .. } | Kind::LacksPorts(_) => "is down".into(),
        Kind::Hung(hang) if hang.reset_ago_ms.is_some() => "hung and was reset".into(),
        Kind::Hung(_) => "hangs".into(),
        Kind::Flaps { .. } => "flaps".into(),
        Kind::HalfDuplex => "runs at half duplex".into(),
        Kind::Errors(_) => "has errors".into(),
        Kind::Overflows { .. } => "is full and drops frames".into(),
        Kind::Slow { mbps, .. } => format!("runs at {mbps} Mbps"),
        Kind::FailsOver(_) => "keeps changing its active port".into(),
        Kind::Unmonitored => "does not monitor its ports".into(),
        Kind::PortUnanswered(_) | Kind::BondUnanswered { .. } => "has no LACP partner".into(),
        Kind::LacpSplit { idle, .. } if idle.is_empty() => "has several LACP partners".into(),
        Kind::LacpSplit { idle, .. } => format!("does not aggregate {}", enumerated(idle)),
        Kind::Churned { .. } => "cannot agree with its LACP partner".into(),
    }
}

/// Returns the numbers and names behind the [`predicate`].
pub fn detail(kind: &Kind) -> String {
    match kind {
        Kind::NoLink { .. } => String::new(),
        Kind::Hung(hang) => format!("it stopped sending {}, while its link stayed up", hang.rate),
        Kind::Flaps { changes, .. } => format!("its link changed {changes}"),
        Kind::HalfDuplex => "it loses frames under load".into(),
        Kind::Errors(errors) => format!(
            "within 10 minutes, {} frames arrived damaged and {} could not be sent",
            errors.damaged, errors.unsent
        ),
        Kind::Overflows { per_minute } => format!("about {per_minute} a minute"),
        Kind::Slow {
            usual_mbps, than, ..
        } => match than {
            Than::Before => format!("it ran at {usual_mbps} Mbps before"),
            Than::ItsBond => format!("another port of its bond runs at {usual_mbps} Mbps"),
            Than::OtherNodes => format!("on other nodes it runs at {usual_mbps} Mbps"),
        },
        Kind::LacksPorts(count) => count.to_string(),
        Kind::FailsOver(changes) => format!("{changes}; packets are lost each time"),
        Kind::Unmonitored => "a dead port stays in use (miimon 0, no ARP targets)".into(),
        Kind::PortUnanswered(_) => "its link is up, but it carries nothing".into(),
        Kind::BondUnanswered { .. } => {
            "the switch does not answer, so one port at most carries traffic".into()
        }
        Kind::LacpSplit { partners, .. } if partners.len() > 1 => {
            format!(
                "its ports hear the LACP systems {}, and only one carries traffic",
                enumerated(partners)
            )
        }
        Kind::LacpSplit { idle, .. } => are(idle, "answered by the same switch, but idle"),
        Kind::Churned { port_state } => format!(
            "it is churned, and one side has the port state {port_state} (63 or 61 is good)"
        ),
    }
}

/// Returns a short form of the reading that shows the fault. Journal lines are verbatim.
pub fn evidence(fault: &Fault) -> String {
    match &fault.kind {
        Kind::Hung(hang) => hang.last_line.clone(),
        kind => format!("{}: {}", fault.at.1, detail(kind)),
    }
}

pub fn fix(fault: &Fault) -> String {
    let (node, name) = &fault.at;
    match &fault.kind {
        Kind::NoLink { .. } => check_cables(fault, std::slice::from_ref(name)),
        Kind::LacksPorts(count) if !count.down.is_empty() => check_cables(fault, &count.down),
        Kind::LacksPorts(count) if count.refused.is_empty() => format!(
            "Run `ip -br link` on {node}: was a port renamed? `journalctl -b -k` shows cards that did not start. \
             `ifquery -a -c` compares the running network with the configuration."
        ),
        Kind::Hung(_) => format!(
            "Only if the node is reachable without {name}: `{}`, then `up`. For e1000e, `{}` keeps it \
             from coming back.",
            shell!("ip link set {} down", name),
            shell!("ethtool -K {} tso off gso off", name)
        ),
        Kind::Flaps { ports, .. } if ports.is_empty() => format!(
            "Replace the cable or the transceiver of {name}, then the switch port. Until then `{}` \
             keeps a bond from using it; only if the bond has another port that is up.",
            shell!("ip link set {} down", name)
        ),
        Kind::Flaps { .. } => format!(
            "All ports of {name} fail together: check the switch that they share, and its log at these \
             times. `{}` on {node} has them.",
            shell!("journalctl -k | grep {}", name)
        ),
        Kind::HalfDuplex | Kind::Slow { .. } => format!(
            "Replace the cable of {name}, and check that it and its switch port use autonegotiation; \
             `{}` on {node} shows what both sides offer.",
            shell!("ethtool {}", name)
        ),
        Kind::Errors(_) => format!(
            "Replace the cable or the transceiver of {name}, then the switch port; check the switch's \
             counters of the other side too. `{}` on {node} shows what is counted.",
            shell!("ip -s -s link show {}", name)
        ),
        Kind::Overflows { .. } => format!(
            "Look for traffic that fills {name}, and for high CPU load. `{}` on {node} shows whether its \
             receive ring can be larger.",
            shell!("ethtool -g {}", name)
        ),
        Kind::FailsOver(_) => format!(
            "Check the ports of {name}, and that its `arp_ip_target` always answers. \
             `bond-primary-reselect failure` stops it from switching back each time."
        ),
        Kind::Unmonitored => format!(
            "Write `bond-miimon 100` below `iface {name}` in /etc/network/interfaces, check with \
             `ifreload -a -s` and apply it in a separate maintenance."
        ),
        Kind::PortUnanswered(_) | Kind::Churned { .. } => format!(
            "Check that the cable of {name} is in the right switch port, and that this port is in the \
             bond's LACP group and not suspended."
        ),
        Kind::LacpSplit { partners, .. } if partners.len() > 1 => format!(
            "Check if a cable of {name} is in the wrong switch. If the switches are an MLAG pair, check \
             their peer link: without it each uses its own LACP id."
        ),
        Kind::LacksPorts(_) | Kind::BondUnanswered { .. } | Kind::LacpSplit { .. } => format!(
            "On the switch, put all ports of {name} into one LACP group with one key; a static group \
             does not answer."
        ),
    }
}

/// Returns how to take the [`fix`] back. Empty if that changes no setting.
pub fn undo(fault: &Fault) -> String {
    let (node, name) = &fault.at;
    let enable = shell!("ip link set {} up", name);
    match &fault.kind {
        Kind::Hung(_) => format!(
            "`{}`; `{enable}`.",
            shell!("ethtool -K {} tso on gso on", name)
        ),
        Kind::Flaps { ports, .. } if ports.is_empty() => format!("`{enable}` on {node}."),
        Kind::HalfDuplex | Kind::Slow { .. } | Kind::Errors(_) => {
            "Put the old cable back, or restore the switch port's settings.".into()
        }
        Kind::Unmonitored => "Remove the line.".into(),
        Kind::PortUnanswered(_) | Kind::BondUnanswered { .. } | Kind::LacpSplit { .. } => {
            "Put the switch ports back into their old groups.".into()
        }
        _ => String::new(),
    }
}

fn check_cables(fault: &Fault, ports: &[IfaceName]) -> String {
    let (node, name) = &fault.at;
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
