//! Selects the findings that concern one way out of a node.

use super::Attachment;
use crate::finding::{Finding, Severity};
use crate::rule::Urgency;
use crate::rule::network::path_test_failed;
use facts::name::{IfaceName, NodeName};
use health::element::Element;
use health::purpose::Purpose;

/// Whether the finding is a present fault, rather than a weak point, a plan or a passing state.
pub(crate) fn is_fault(found: &Finding) -> bool {
    found.severity > Severity::Info
        && found.rule.urgency > Urgency::WeakPoint
        && !found.is_plan()
        && !found.is_settling
}

/// Whether the finding is about this attachment, and says more than the states of its ports do.
pub(super) fn concerns(
    found: &Finding,
    name: &NodeName,
    purpose: &Purpose,
    attachment: &Attachment,
) -> bool {
    if !found.nodes.contains(name) || is_shown_by_ports(found, name, attachment) {
        return false;
    }

    // A failed test says nothing about the port's other networks.
    if found.rule == path_test_failed::RULE {
        let need = Element::Need(name.clone(), purpose.clone());
        return found.takes.contains(&need);
    }

    let uses = |node: &NodeName, interface: &IfaceName| node == name && attachment.uses(interface);
    let things = std::iter::once(&found.subject).chain(&found.symptoms);
    let named = things.chain(&found.takes).filter_map(|thing| match thing {
        Element::Need(node, lost) if node == name => Some(lost == purpose),
        Element::Vlan(node, interface, id) if node == name => {
            Some(uses(node, interface) && attachment.vlans.contains(id))
        }
        _ => None,
    });
    match named.max() {
        Some(true) => return true,
        // A fault in one VLAN of a bond does not concern the bond's other networks.
        Some(false) if !found.takes.contains(&found.subject) => return false,
        Some(false) | None => {}
    }

    match (&found.subject, purpose) {
        (Element::Iface(node, interface), _) => uses(node, interface),
        (Element::Network(link) | Element::Knet { link, .. }, Purpose::Corosync(own)) => {
            link == own
        }
        _ => false,
    }
}

fn is_shown_by_ports(found: &Finding, name: &NodeName, attachment: &Attachment) -> bool {
    let is_shown = |thing: &Element| {
        let mut ports = attachment.ports.iter();
        matches!(thing, Element::Iface(node, port)
            if node == name && ports.any(|own| own.name == *port && own.has_problem()))
    };
    !found.symptoms.is_empty() && found.symptoms.iter().all(is_shown)
}
