//! Lets the agents agree that the collector is gone.
//!
//! Each agent that has lost it maintains a file in `/etc/pve`. When more than half of the members
//! have one, the lowest id among them sends the mail.

use facts::corosync::Corosync;
use jiff::Timestamp;

use crate::host::Host;

/// How many seconds a vote file stays valid. An older file is from a dead agent. The value allows
/// for small clock differences.
const COUNTS_FOR_S: u64 = 90;

/// Records that this node cannot reach the collector, and returns whether this node should send the
/// outage mail. Performs blocking I/O.
pub(super) fn vote(host: &Host, corosync: &Corosync, has_sent: bool, now: Timestamp) -> bool {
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
    let text = format!("{} {has_sent}", now.as_second());
    if host.write(&path(own), text).is_err() {
        // The vote cannot be written (no quorum, or no Proxmox VE), so the member with the lowest
        // id sends the mail.
        return members.iter().min() == Some(&own);
    }
    let vote_of = |id: &u32| {
        let text = host.read(&path(*id)).ok()??.text;
        let (at, has_sent) = text.split_once(' ')?;
        (now.as_second().abs_diff(at.parse().ok()?) < COUNTS_FOR_S)
            .then_some((*id, has_sent == "true"))
    };
    let votes = Vec::from_iter(members.iter().filter_map(vote_of));
    votes.len() * 2 > members.len() && votes.iter().all(|(id, has_sent)| *id >= own && !has_sent)
}

/// Removes this node's vote once it reaches the collector again. Performs blocking I/O.
pub(super) fn withdraw(host: &Host, corosync: &Corosync) {
    if let Some(own) = own_id(corosync) {
        // Ignore errors: the vote soon expires anyway.
        let _ = host.remove(&path(own));
    }
}

fn own_id(corosync: &Corosync) -> Option<u32> {
    let mut members = corosync.members.iter().flatten();
    Some(members.find(|member| member.local == Some(true))?.node_id)
}

fn path(node_id: u32) -> String {
    format!("etc/pve/priv/quorate/no-collector-{node_id}")
}

#[cfg(test)]
mod tests {
    use facts::corosync::Member;

    use super::*;
    use crate::host::Timeouts;

    #[test]
    fn lowest_voting_node_sends_one_mail_once_a_majority_agrees() {
        let root = tempfile::tempdir().unwrap();
        let host = Host::live_below(
            root.path(),
            &Timeouts::new(std::time::Duration::from_secs(60)),
        );
        let speaks = |own, has_sent, second| {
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
                has_sent,
                Timestamp::from_second(second).unwrap(),
            )
        };
        assert!(
            speaks(1, false, 0) && !speaks(2, false, 0),
            "without /etc/pve"
        );
        std::fs::create_dir_all(root.path().join("etc/pve/priv")).unwrap();
        assert!(!speaks(1, false, 0), "only its own way is broken");
        assert!(
            !speaks(3, false, 100) && speaks(2, false, 100),
            "the first agent is dead"
        );
        assert!(!speaks(2, true, 110) && !speaks(1, false, 110) && !speaks(3, false, 110));
    }
}
