//! The QDevice's vote. Each node gets it by itself.

use facts::corosync::Corosync;
use facts::report::Facts as _;

use crate::cluster::FreshNode;

/// The reason why a node lacks the QDevice's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    NotRunning,
    NoVote,
}

/// Returns the votes that the node gets from the QDevice, if corosync lists one.
pub fn votes(node: &FreshNode<'_>) -> Option<u32> {
    node.corosync()?.qdevice.as_ref()?.votes
}

/// Returns why the node lacks the vote, and corosync's flags: `A` alive, `V` voting, `NA` not alive,
/// `NV` not voting, `NR` not registered.
pub fn fault(corosync: &Corosync, is_configured: bool) -> Option<(Fault, &str)> {
    let device = corosync.qdevice.as_ref();

    // Corosync lists a removed device, with no votes to cast, until it restarts.
    let has_nothing_to_cast = device.is_some_and(|device| device.votes_if_cast == Some(0));
    if has_nothing_to_cast && !is_configured {
        return None;
    }

    let text = qdevice_flags(corosync);
    let flags = Vec::from_iter(text.split(',').map(str::trim));
    if flags.contains(&"NA") || (is_configured && flags.contains(&"NR")) {
        return Some((Fault::NotRunning, text));
    }

    let withholds = !has_nothing_to_cast && device.is_some_and(|device| device.votes == Some(0));
    (withholds || flags.contains(&"NV")).then_some((Fault::NoVote, text))
}

/// Returns corosync's flags for the QDevice on this node, such as `A,V,NMW`.
fn qdevice_flags(corosync: &Corosync) -> &str {
    if let Some(flags) = corosync
        .qdevice
        .as_ref()
        .and_then(|device| device.flags.as_ref())
    {
        return flags;
    }
    for member in corosync.members.iter().flatten() {
        if let (Some(true), Some(flags)) = (member.local, &member.qdevice_flags) {
            return flags;
        }
    }

    // Corosync shows no flags at all until the daemon has registered on some node.
    if corosync.qdevice.is_none() && corosync.flags.is_some() {
        "NR"
    } else {
        "none"
    }
}
