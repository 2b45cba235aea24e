//! The words for a switch that fails.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::list::listed;
use facts::name::{IfaceName, NodeName};
use facts::report::Family;
use facts::text::counted;

use crate::element::Element;
use crate::fault::{SwitchFault, SwitchSymptom};
use crate::topology::PortId;
use crate::words::Words;
use crate::world::PortSignal;

pub(super) fn describe(switch: &Element, fault: &SwitchFault) -> Words {
    let mut words = symptom(switch, fault);
    for ((node, port), signal) in &fault.ports {
        let (family, state) = match signal {
            PortSignal::NoCarrier(_) => (Family::Links, "no carrier"),
            PortSignal::NoLacp => (Family::Bonds, "LACP is not answered"),
            PortSignal::Up => (Family::Links, "carrier, at the same switch"),
            PortSignal::Silent => continue,
        };
        words = words.seen_on(node, family, format!("{port}: {state}"));
    }

    let mut name = "the switch of these ports".to_owned();
    words = words.recovers_as("the links are back");
    if fault.symptom != SwitchSymptom::Unidentified {
        name = switch.to_string();
        words = words.recovers_as(format!("{switch} is back"));
    }

    if fault.has_no_quorum {
        words.headline.insert_str(0, "no quorum: ");
        return words.fix(format!(
            "Restore {name} (power, uplinks), and touch nothing else: no reboots, no `pvecm expected`."
        ));
    }
    words.fix(format!(
        "Check {name}: power, console, uplinks, log. Postpone reboots that are not urgent: one more network fault could cut nodes off."
    ))
}

fn symptom(switch: &Element, fault: &SwitchFault) -> Words {
    let (mut lost, mut silent) = (Vec::new(), BTreeSet::new());
    for (port, signal) in &fault.ports {
        match signal {
            PortSignal::Silent => silent.extend([&port.0]),
            // It is only suspected to fail with the others.
            PortSignal::Up if fault.symptom == SwitchSymptom::LacpUnanswered => {}
            _ => lost.push(port),
        }
    }
    let (count, ports, silent) = (lost.len(), list_ports(lost), listed(silent));

    match &fault.symptom {
        SwitchSymptom::AllLinksLost => {
            let detail = format!("all {} lost link ({ports})", counted(count, "port"));
            let words = Words::new(format!("{switch} is down"), detail);
            if silent.is_empty() {
                return words;
            }
            words.and(&format!("also connected to it, and silent: {silent}"))
        }
        SwitchSymptom::MostLinksLost { with_link } => Words::new(
            format!("{switch} seems to be down"),
            format!("{ports} lost link"),
        )
        .and(&format!("only {} reports one", list_ports(with_link))),
        SwitchSymptom::LacpUnanswered => Words::new(
            format!("{switch} passes no traffic, though its links are up"),
            format!("it stopped answering LACP ({ports})"),
        ),
        SwitchSymptom::NodesSilent => Words::new(
            format!("{switch} or its rack is down"),
            format!("{silent} went silent together"),
        )
        .seen("its agent stopped reporting"),
        SwitchSymptom::Flaps { of } => Words::new(
            format!("{switch} loses its links again and again"),
            format!("{count} of {} ({ports})", counted(*of, "port")),
        ),
        SwitchSymptom::SomeLinksLost { of } => Words::new(
            format!("{switch} lost {count} of {} at once", counted(*of, "port")),
            ports,
        ),
        SwitchSymptom::Unidentified => Words::new(
            format!("{} lost link together", counted(count, "port")),
            ports,
        )
        .and("their switch is unknown"),
    }
}

/// Lists the ports, grouped by node: `eno2, eno3 of pve-01, pve-02; eno1 of pve-03`.
fn list_ports<'a>(ports: impl IntoIterator<Item = &'a PortId>) -> String {
    let mut by_node: BTreeMap<&NodeName, BTreeSet<&IfaceName>> = BTreeMap::new();
    for (node, port) in ports {
        by_node.entry(node).or_default().insert(port);
    }

    let mut groups: Vec<(BTreeSet<&IfaceName>, Vec<&NodeName>)> = Vec::new();
    for (node, ifaces) in by_node {
        match groups.iter_mut().find(|(shared, _)| *shared == ifaces) {
            Some((_, nodes)) => nodes.push(node),
            None => groups.push((ifaces, vec![node])),
        }
    }

    let clauses: Vec<String> = groups
        .iter()
        .map(|(ifaces, nodes)| format!("{} of {}", listed(ifaces), listed(nodes)))
        .collect();
    clauses.join("; ")
}
