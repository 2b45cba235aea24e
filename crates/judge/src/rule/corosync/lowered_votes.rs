//! Helpers for clusters in which somebody ran `pvecm expected`.

use crate::rule::outage::is_within;
use facts::corosync_conf::CorosyncConf;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::state::membership::is_quorate;

/// For this long after quorum was forced, the incident of its loss is certain to go on.
const JUST_FORCED_MS: u64 = 60_000;

/// Returns the votes of the nodelist, or `None` if the configuration lowers them on purpose.
pub(crate) fn listed_votes(conf: &CorosyncConf) -> Option<u32> {
    let quorum = &conf.quorum;
    let is_on_purpose = quorum.last_man_standing == Some(true)
        || quorum.allow_downscale == Some(true)
        || quorum.expected_votes.is_some();
    let votes = conf.nodes.iter().map(|entry| entry.votes.unwrap_or(1));
    (!is_on_purpose).then(|| votes.fold(0, u32::saturating_add))
}

/// If the node has quorum only because its expected votes were lowered, returns the votes that it
/// would need otherwise.
pub(crate) fn forced_quorum(node: &FreshNode<'_>, conf: &CorosyncConf) -> Option<u32> {
    let corosync = node.corosync()?;
    let listed = listed_votes(conf)?;
    let device = conf.quorum.device.as_ref().and_then(|device| device.votes);
    let needed = listed.saturating_add(device.unwrap_or_default()) / 2 + 1;
    // A node that is being added is in the file before corosync expects it.
    let is_forced = node.node.past.regained_quorum_ms.is_some()
        && corosync.config_version == conf.totem.config_version
        && is_quorate(node)
        && corosync.expected_votes? < listed
        && corosync.total_votes? < needed;
    is_forced.then_some(needed)
}

/// Whether the node's quorum was forced within the last minute.
pub(crate) fn is_just_forced(node: &FreshNode<'_>, conf: &CorosyncConf) -> bool {
    forced_quorum(node, conf).is_some()
        && is_within(node.node.past.regained_quorum_ms, JUST_FORCED_MS, node)
}
