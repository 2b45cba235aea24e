//! Selects the findings that concern one way out of a node.

use super::Attachment;
use crate::finding::{Finding, Severity};
use crate::rule::Urgency;
use crate::rule::network::path_test_failed;
use facts::name::NodeName;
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
pub(super) fn concerns_attachment(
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
        return found.impact.contains(&need);
    }

    match names_need(found, name, purpose, attachment) {
        Some(true) => return true,
        // A fault in one VLAN of a bond does not concern the bond's other networks.
        Some(false) if !found.impact.contains(&found.subject) => return false,
        Some(false) | None => {}
    }

    match (&found.subject, purpose) {
        (Element::Iface(node, interface), _) => node == name && attachment.uses(interface),
        (Element::Network(link) | Element::Knet { link, .. }, Purpose::Corosync(own)) => {
            link == own
        }
        _ => false,
    }
}

/// Whether the finding names this need, or one of its VLANs. `None` if it names no need or VLAN of
/// the node at all.
fn names_need(
    found: &Finding,
    name: &NodeName,
    purpose: &Purpose,
    attachment: &Attachment,
) -> Option<bool> {
    let elements = std::iter::once(&found.subject)
        .chain(&found.symptoms)
        .chain(&found.impact);

    let mut is_named = None;
    for element in elements {
        let is_own = match element {
            Element::Need(node, lost) if node == name => lost == purpose,
            Element::Vlan(node, interface, id) if node == name => {
                attachment.uses(interface) && attachment.vlans.contains(id)
            }
            _ => continue,
        };
        if is_own {
            return Some(true);
        }
        is_named = Some(false);
    }
    is_named
}

/// Whether all symptoms of the finding are ports that the attachment already shows as degraded or
/// broken.
fn is_shown_by_ports(found: &Finding, name: &NodeName, attachment: &Attachment) -> bool {
    if found.symptoms.is_empty() {
        return false;
    }

    found.symptoms.iter().all(|symptom| {
        let Element::Iface(node, port) = symptom else {
            return false;
        };
        let mut ports = attachment.ports.iter();
        node == name && ports.any(|own| own.name == *port && own.has_problem())
    })
}
