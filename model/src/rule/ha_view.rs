//! The HA manager, as the node that knows it best has it: one that is quorate now, because without quorum `/etc/pve`
//! reads as yesterday.

use jiff::Timestamp;

use super::membership::is_quorate;
use crate::cluster::FreshNode;
use facts::ha::Ha;
use facts::name::NodeName;
use facts::power::PowerState;
use facts::read_error::{ReadError, ReadErrorKind};
use facts::report::{Facts as _, Family};

pub(crate) fn best<'a>(nodes: &'a [FreshNode<'_>]) -> Option<(&'a NodeName, &'a Ha)> {
    let quorate = nodes.iter().filter(|node| is_quorate(node));
    let told = quorate.filter_map(|node| Some((node.name(), node.ha()?)));
    told.max_by_key(|(_, ha)| newest(ha))
}

/// Why pmxcfs gives no answer on this node. The list of members is made by it, from memory; while the node boots it is not there yet.
pub(super) fn pmxcfs_failure<'a>(node: &'a FreshNode<'_>) -> Option<&'a ReadError> {
    if node
        .power()
        .is_some_and(|power| power.state == PowerState::Booting)
    {
        return None;
    }
    node.fact(Family::Members)?.standing().failed
}

/// One that has died has left the others. One that hangs is still waited for.
pub(crate) fn pmxcfs_hangs(node: &FreshNode<'_>) -> bool {
    pmxcfs_failure(node).is_some_and(|error| error.kind == ReadErrorKind::Timeout)
}

/// Does a living manager lead the cluster? Of its own restart, and of a pmxcfs that hangs, the master's node knows first.
pub(crate) fn has_master(nodes: &[FreshNode<'_>]) -> Option<bool> {
    let (_, ha) = best(nodes)?;
    let master = ha.manager.as_ref()?.master_node.as_ref();
    let own = nodes.iter().find(|node| Some(node.name()) == master);
    let denies = own.is_some_and(|node| {
        pmxcfs_hangs(node) || node.ha().and_then(Ha::has_master) == Some(false)
    });
    if denies { Some(false) } else { ha.has_master() }
}

fn newest(ha: &Ha) -> Option<Timestamp> {
    ha.manager.as_ref()?.timestamp
}
