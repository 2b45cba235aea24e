//! HA's state and pmxcfs. The nodes of the quorate partition are the witnesses.

use facts::name::NodeName;
use facts::proxmox::ha::Ha;
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::{Facts as _, Family};

use crate::cluster::{FreshNode, witness};
use crate::world::delay::Delay;

/// Returns each quorate node with the HA state that it reports.
pub fn witnesses<'a>(nodes: &'a [FreshNode<'_>]) -> Vec<(&'a FreshNode<'a>, &'a Ha)> {
    let quorate = witness::quorate(nodes).into_iter();
    quorate
        .filter_map(|node| Some((node, node.ha()?)))
        .collect()
}

/// Whether a node that has just come back still reports its old copy of `/etc/pve`. In that copy, a
/// master that another node sees working looks dead.
pub fn is_catching_up(node: &FreshNode<'_>, ha: &Ha, witnesses: &[(&FreshNode<'_>, &Ha)]) -> bool {
    let past = &node.node.past;
    if ha.has_master() != Some(false) || !past.has_returned_within(Delay::LASTING.ms(), node.now) {
        return false;
    }

    let written_at = |ha: &Ha| ha.manager.as_ref()?.timestamp;
    witnesses
        .iter()
        .any(|(_, other)| other.has_master() == Some(true) && written_at(other) > written_at(ha))
}

/// Returns the state that most witnesses report, and one of them. It is for descriptions; use
/// [`fault`] to decide whether something is wrong.
pub fn majority_view<'a>(nodes: &'a [FreshNode<'_>]) -> Option<(&'a NodeName, &'a Ha)> {
    if witness::are_unanimous(nodes, Family::Ha) {
        let (node, ha) = witnesses(nodes).into_iter().next()?;
        return Some((node.name(), ha));
    }
    let content = |node: &'a FreshNode<'a>| node.ha().map(witness::ha_content);
    let accounts = witness::accounts(witness::quorate(nodes), content);
    let node: &'a FreshNode<'a> = accounts.first()?.witnesses.first()?;
    Some((node.name(), node.ha()?))
}

/// Returns a quorate node whose HA state satisfies `has_fault`, unless two others report no such
/// fault.
pub fn fault<'a>(
    nodes: &'a [FreshNode<'_>],
    has_fault: impl Fn(&Ha) -> bool,
) -> Option<&'a NodeName> {
    let all = witnesses(nodes).into_iter();
    let (reporting, denying): (Vec<_>, Vec<_>) = all.partition(|(_, ha)| has_fault(ha));
    let (first, _) = reporting.first()?;
    witness::is_fault(reporting.len(), denying.len()).then(|| first.name())
}

/// Returns the error if pmxcfs does not answer on this node.
///
/// The member list is the probe, because pmxcfs generates it from memory. It does not exist yet
/// while the node boots.
pub fn pmxcfs_failure<'a>(node: &'a FreshNode<'_>) -> Option<&'a ReadError> {
    if node.is_booting() {
        return None;
    }
    node.read_error(Family::Members)
}

/// Returns whether pmxcfs hangs. A dead pmxcfs has left its peers, but they still wait for one that
/// hangs.
pub fn pmxcfs_hangs(node: &FreshNode<'_>) -> bool {
    pmxcfs_failure(node).is_some_and(|error| error.kind == ReadErrorKind::Timeout)
}

/// Returns whether no live master leads the cluster according to this report. The master's own node
/// is the first to know of a hanging pmxcfs.
pub fn lacks_master(nodes: &[FreshNode<'_>], ha: &Ha) -> bool {
    let own = nodes.iter().find(|node| Some(node.name()) == ha.master());
    ha.has_master() == Some(false) || own.is_some_and(pmxcfs_hangs)
}
