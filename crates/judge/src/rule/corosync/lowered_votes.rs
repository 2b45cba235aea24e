//! Helpers for clusters in which somebody ran `pvecm expected`.

use facts::corosync_conf::CorosyncConf;
use health::cluster::FreshNode;
use health::state::votes::forced_quorum;

/// For this long after quorum was forced, the incident of its loss is certain to go on.
const JUST_FORCED_MS: u64 = 60_000;

/// Whether the node's quorum was forced within the last minute.
pub(crate) fn is_just_forced(node: &FreshNode<'_>, conf: &CorosyncConf) -> bool {
    forced_quorum(node, conf).is_some()
        && node
            .now
            .is_within(node.node.past.regained_quorum_ms, JUST_FORCED_MS)
}
