//! The words for a storage that is down.

use facts::name_list::listed;
use facts::shell;

use super::Words;
use crate::element::Element;
use crate::fault::StorageFault;

pub(super) fn describe(at: &Element, fault: &StorageFault) -> Words {
    let id = match at {
        Element::Storage(id) => id.as_str(),
        _ => "",
    };
    let outages = &fault.outages;
    let nodes = listed(outages.iter().map(|outage| &outage.node));

    let mut words =
        Words::new(format!("{at} is down on {nodes}"), "").in_short(format!("{at} is down"));
    if !outages.iter().any(|outage| outage.was_active) {
        words = words.and("an HA guest or a running job needs it");
    }
    if let Some((hop, interface)) = outages.iter().find_map(|outage| outage.silent_hop.as_ref()) {
        words = words.and(&format!("{hop} does not answer on {interface}"));
    }

    let reading = match outages.iter().any(|outage| outage.is_unanswered) {
        true => format!("the server of {id} does not answer"),
        false => format!("{id} is inactive"),
    };
    words.seen(reading).fix(format!(
        "Check the server of {id} and the path to it. `{}` on a node shows the error.",
        shell!("pvesm status --storage {}", id)
    ))
}
