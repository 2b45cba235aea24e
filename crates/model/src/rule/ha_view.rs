//! Selects the most reliable view of the HA manager. It comes from a quorate node, because
//! `/etc/pve` is stale without quorum.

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
    let views = quorate.filter_map(|node| Some((node.name(), node.ha()?)));
    views.max_by_key(|(_, ha)| newest(ha))
}

/// Returns the error if pmxcfs does not answer on this node.
///
/// The member list is the probe, because pmxcfs generates it from memory. It does not exist yet
/// while the node boots.
pub(super) fn pmxcfs_failure<'a>(node: &'a FreshNode<'_>) -> Option<&'a ReadError> {
    if node
        .power()
        .is_some_and(|power| power.state == PowerState::Booting)
    {
        return None;
    }
    node.fact(Family::Members)?.standing().failed
}

/// Returns whether pmxcfs hangs. A dead pmxcfs has left its peers, but they still wait for one that
/// hangs.
pub(crate) fn pmxcfs_hangs(node: &FreshNode<'_>) -> bool {
    pmxcfs_failure(node).is_some_and(|error| error.kind == ReadErrorKind::Timeout)
}

/// Returns whether a live master leads the cluster. The master's own node is the first to know of
/// its restart or of a hanging pmxcfs.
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
