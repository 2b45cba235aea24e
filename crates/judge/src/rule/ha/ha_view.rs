//! Reads the HA manager's state from its witnesses, the nodes of the quorate partition.

use facts::ha::{Armed, Ha};
use facts::name::NodeName;
use facts::power::PowerState;
use facts::read_error::{ReadError, ReadErrorKind};
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};

/// Returns each witness with its report.
pub(crate) fn witnesses<'a>(nodes: &'a [FreshNode<'_>]) -> Vec<(&'a FreshNode<'a>, &'a Ha)> {
    let quorate = witness::quorate(nodes).into_iter();
    quorate
        .filter_map(|node| Some((node, node.ha()?)))
        .collect()
}

/// Returns the state that most witnesses report, and one of them. It is for descriptions; use
/// [`fault`] to decide whether something is wrong.
pub(crate) fn best<'a>(nodes: &'a [FreshNode<'_>]) -> Option<(&'a NodeName, &'a Ha)> {
    if witness::are_unanimous(nodes, Family::Ha) {
        let (node, ha) = witnesses(nodes).into_iter().next()?;
        return Some((node.name(), ha));
    }
    let content = |node: &'a FreshNode<'a>| node.ha().map(witness::ha_content);
    let accounts = witness::accounts(witness::quorate(nodes), content);
    let node: &'a FreshNode<'a> = accounts.first()?.witnesses.first()?;
    Some((node.name(), node.ha()?))
}

/// Returns a witness that reports the fault, unless two others deny it.
pub(crate) fn fault<'a>(
    nodes: &'a [FreshNode<'_>],
    has_fault: impl Fn(&Ha) -> bool,
) -> Option<&'a NodeName> {
    let all = witnesses(nodes).into_iter();
    let (reporting, denying): (Vec<_>, Vec<_>) = all.partition(|(_, ha)| has_fault(ha));
    let (first, _) = reporting.first()?;
    witness::is_fault(reporting.len(), denying.len()).then(|| first.name())
}

/// Returns whether the node's watchdog is armed. One report that it is armed is enough.
pub(crate) fn armed(nodes: &[FreshNode<'_>], name: &NodeName) -> Armed {
    witness::armed(witnesses(nodes).iter().map(|(_, ha)| ha.armed(name)))
}

/// Returns the error if pmxcfs does not answer on this node.
///
/// The member list is the probe, because pmxcfs generates it from memory. It does not exist yet
/// while the node boots.
pub(crate) fn pmxcfs_failure<'a>(node: &'a FreshNode<'_>) -> Option<&'a ReadError> {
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

/// Returns whether no live master leads the cluster according to this report. The master's own node
/// is the first to know of a hanging pmxcfs.
pub(crate) fn lacks_master(nodes: &[FreshNode<'_>], ha: &Ha) -> bool {
    let master = ha.manager.as_ref().and_then(|it| it.master_node.as_ref());
    let own = nodes.iter().find(|node| Some(node.name()) == master);
    ha.has_master() == Some(false) || own.is_some_and(pmxcfs_hangs)
}
