//! Lets the agents agree that the collector is gone.
//!
//! Each agent that has lost it maintains a file in `/etc/pve`. When more than half of the members
//! have one, the lowest id among them sends the alert. If it fails, the next one does.

use std::time::Duration;

use facts::corosync::Corosync;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::host::Host;

/// How many seconds a vote file stays valid. An older file is from a dead agent. The value allows
/// for small clock differences.
const COUNTS_FOR_S: u64 = 90;
/// Without votes, no node knows whether another has sent the alert. Each waits this long for the one
/// before it.
const TURN: Duration = Duration::from_secs(900);

/// The state of a node's own alert about the outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AlertState {
    Pending,
    Failed,
    Sent,
}

/// Records that this node cannot reach the collector, and returns whether this node should send the
/// outage alert. Performs blocking I/O.
pub(super) fn vote(
    host: &Host,
    corosync: &Corosync,
    state: AlertState,
    gone_for: Duration,
    now: Timestamp,
) -> bool {
    let Some(own) = own_id(corosync) else {
        return true;
    };
    let members = Vec::from_iter(
        corosync
            .members
            .iter()
            .flatten()
            .map(|member| member.node_id),
    );

    let text = serde_json::json!([now.as_second(), state]).to_string();
    if host.write(&vote_path(own), text).is_err() {
        // There is no quorum, or no Proxmox VE.
        let before = members.iter().filter(|id| **id < own).count();
        return gone_for.as_secs() / TURN.as_secs() >= before as u64;
    }

    let mut votes = 0;
    let mut is_own_turn = true;
    for &id in &members {
        let Some(state) = read_vote(host, id, now) else {
            continue;
        };
        votes += 1;
        is_own_turn &= match state {
            AlertState::Pending => id >= own,
            AlertState::Failed => true,
            AlertState::Sent => false,
        };
    }
    votes * 2 > members.len() && is_own_turn
}

/// Returns `None` if the node has not voted recently.
fn read_vote(host: &Host, node_id: u32, now: Timestamp) -> Option<AlertState> {
    let text = host.read(&vote_path(node_id)).ok()??.text;
    let (at, state): (i64, AlertState) = serde_json::from_str(&text).ok()?;
    (now.as_second().abs_diff(at) < COUNTS_FOR_S).then_some(state)
}

/// Removes this node's vote once it reaches the collector again. Performs blocking I/O.
pub(super) fn withdraw(host: &Host, corosync: &Corosync) {
    if let Some(own) = own_id(corosync) {
        // Ignore errors: the vote soon expires anyway.
        let _ = host.remove(&vote_path(own));
    }
}

fn own_id(corosync: &Corosync) -> Option<u32> {
    let mut members = corosync.members.iter().flatten();
    Some(members.find(|member| member.local == Some(true))?.node_id)
}

fn vote_path(node_id: u32) -> String {
    format!("etc/pve/priv/quorate/no-collector-{node_id}")
}

#[cfg(test)]
mod tests {
    use facts::corosync::Member;

    use super::*;
    use crate::host::Timeouts;

    #[test]
    fn lowest_voting_node_sends_one_alert_once_a_majority_agrees() {
        use AlertState::{Failed, Pending, Sent};

        let root = tempfile::tempdir().unwrap();
        let host = Host::live_below(root.path(), &Timeouts::new(Duration::from_secs(60)));
        let speaks = |own, state, second: i64| {
            let member = |node_id| Member {
                node_id,
                local: Some(node_id == own),
                ..Member::default()
            };
            let corosync = Corosync {
                members: Some([3, 1, 2].map(member).into()),
                ..Corosync::default()
            };
            vote(
                &host,
                &corosync,
                state,
                Duration::from_secs(second.unsigned_abs()),
                Timestamp::from_second(second).unwrap(),
            )
        };
        assert!(
            speaks(1, Pending, 0) && !speaks(2, Pending, 0),
            "without /etc/pve"
        );
        assert!(speaks(2, Pending, 900) && !speaks(3, Pending, 900));
        std::fs::create_dir_all(root.path().join("etc/pve/priv")).unwrap();
        assert!(!speaks(1, Pending, 0), "only its own way is broken");
        assert!(
            !speaks(3, Pending, 100) && speaks(2, Pending, 100),
            "the first agent is dead"
        );
        assert!(!speaks(2, Sent, 110) && !speaks(1, Pending, 110) && !speaks(3, Pending, 110));

        assert!(!speaks(1, Pending, 300) && !speaks(2, Pending, 300));
        assert!(speaks(1, Failed, 310) && speaks(2, Pending, 310) && !speaks(3, Pending, 310));
    }
}
