//! When a port last carried traffic, and for how long it could have.

use facts::name::{IfaceName, VlanId};
use facts::network::guest_ports::GuestPort;
use facts::network::guest_traffic::CardTraffic;
use facts::network::port_proof::PortProof;
use facts::proof::Readings;
use facts::report::Facts as _;
use jiff::{SignedDuration, Timestamp};

use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;

/// Returns what the agent remembers of a port. The port is checked again, because the agent reports
/// its memory only once a minute, and a snapshot reads it from a file.
pub(crate) fn remembered<'a>(node: &'a FreshNode<'_>, port: &IfaceName) -> Option<&'a PortProof> {
    let mut proofs = node.agent()?.proofs.iter();
    proofs.find(|proof| proof.name == *port && Readings::of(node).confirms(proof))
}

/// Returns when the agent last saw a port carry a VLAN.
pub(crate) fn carried_at(
    node: &FreshNode<'_>,
    port: &IfaceName,
    vlan: Option<VlanId>,
) -> Option<Timestamp> {
    remembered(node, port)?.carried_at(vlan)
}

/// Returns the network that a guest's card is configured for.
pub(crate) fn network_of_port(port: &GuestPort) -> Purpose {
    Purpose::guests(&port.bridge, port.vlan)
}

/// Returns what the agent has counted at a guest's card.
pub(crate) fn card_traffic<'a>(
    node: &'a FreshNode<'_>,
    port: &GuestPort,
) -> Option<&'a CardTraffic> {
    node.guest_traffic()?.cards.get(&port.name)
}

/// Whether the port has been able to learn MAC addresses for this long. Only then does a lack of
/// traffic mean anything.
pub(crate) fn has_listened_for(
    node: &FreshNode<'_>,
    port: &IfaceName,
    time: SignedDuration,
) -> bool {
    let (past, now) = (&node.node.past, node.now);
    let time_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);

    let booted_at = node.power().and_then(|power| power.booted_at);
    if past.boots.within(time_ms, now) > 0
        || booted_at.is_some_and(|at| i128::from(node.age_ms(at)) < time.as_millis())
    {
        return false;
    }

    let Some(port) = past.ports.get(port) else {
        return false;
    };
    // The counter also shows a loss of carrier between two reports.
    port.carrier_changes.rose_within(time_ms, now) == 0
        && port
            .learns_since_ms
            .is_none_or(|since_ms| now.mono_ms.saturating_sub(since_ms) > time_ms)
}
