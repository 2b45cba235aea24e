//! Converts the answers of libquorum and libvotequorum to the same structure that parsing
//! `corosync-quorumtool` gives.
//!
//! Flag names and the vote total follow corosync's `tools/corosync-quorumtool.c` and
//! `exec/votequorum.c`.

use std::collections::{BTreeMap, BTreeSet};

use facts::corosync::{Corosync, Member, Qdevice};
use facts::report::reading::ReadProblem;
use rust_corosync::votequorum::{NodeInfo, NodeInfoFlags};

use super::connection::RingMembership;

/// The votequorum flags, each with the name that corosync's tools print for it.
const FLAGS: &[(NodeInfoFlags, &str)] = &[
    (NodeInfoFlags::VOTEQUORUM_INFO_TWONODE, "2Node"),
    (NodeInfoFlags::VOTEQUORUM_INFO_QUORATE, "Quorate"),
    (NodeInfoFlags::VOTEQUORUM_INFO_WAIT_FOR_ALL, "WaitForAll"),
    (
        NodeInfoFlags::VOTEQUORUM_INFO_LAST_MAN_STANDING,
        "LastManStanding",
    ),
    (
        NodeInfoFlags::VOTEQUORUM_INFO_AUTO_TIE_BREAKER,
        "AutoTieBreaker",
    ),
    (
        NodeInfoFlags::VOTEQUORUM_INFO_ALLOW_DOWNSCALE,
        "AllowDownscale",
    ),
    (NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_REGISTERED, "Qdevice"),
];

const SOURCE: &str = "libvotequorum";

/// Adds the answers of libquorum and libvotequorum to `corosync`, which was built from corosync's
/// key-value map. `votes` holds votequorum's data for this node and each member it knows.
pub(super) fn add_quorum_state(
    corosync: &mut Corosync,
    membership: &RingMembership,
    quorate: bool,
    own_id: u32,
    votes: &BTreeMap<u32, NodeInfo>,
    problems: &mut Vec<ReadProblem>,
) {
    corosync.node_id = Some(own_id);
    corosync.quorate = Some(quorate);
    corosync.ring_id = Some(format!(
        "{:x}.{:x}",
        membership.ring_node, membership.ring_sequence
    ));

    let has_qdevice = votes
        .values()
        .any(|vote| has_flag(vote, NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_REGISTERED));

    let mut members = members_of_ring(corosync.members.take(), membership, own_id, problems);
    for member in &mut members {
        let vote = votes.get(&member.node_id);
        member.votes = vote.map(|vote| vote.node_votes);
        member.qdevice_flags = vote.filter(|_| has_qdevice).map(qdevice_flags);
    }

    if let Some(own) = votes.get(&own_id) {
        corosync.expected_votes = Some(own.node_expected_votes);
        corosync.highest_expected = Some(own.highest_expected);
        corosync.quorum = Some(own.quorum);
        corosync.total_votes = total_votes(&members, own);
        set_flags(corosync, own, quorate, problems);
        corosync.qdevice = has_qdevice.then(|| qdevice_state(own));
    }
    corosync.members = Some(members);
}

/// Builds the member list from libquorum's membership. `from_map` only adds details, because it was
/// read a moment later and can differ.
fn members_of_ring(
    from_map: Option<Vec<Member>>,
    membership: &RingMembership,
    own_id: u32,
    problems: &mut Vec<ReadProblem>,
) -> Vec<Member> {
    let mut known: BTreeMap<u32, Member> = from_map
        .into_iter()
        .flatten()
        .map(|member| (member.node_id, member))
        .collect();
    let ids: BTreeSet<u32> = membership.members.iter().copied().collect();

    let mut members = Vec::new();
    for node_id in ids {
        let mut member = match known.remove(&node_id) {
            Some(member) => member,
            None => {
                let why = format!("corosync's map does not list node {node_id} as a member");
                problems.push(ReadProblem::whole("libcmap", why));
                Member::default()
            }
        };
        member.node_id = node_id;
        member.local = Some(node_id == own_id);
        members.push(member);
    }

    for node_id in known.keys() {
        let why =
            format!("corosync's map calls node {node_id} joined, but it is not among the members");
        problems.push(ReadProblem::whole("libcmap", why));
    }
    members
}

/// Sums the votes. Returns `None` if a member's votes are unknown, as the sum would be too small.
fn total_votes(members: &[Member], own: &NodeInfo) -> Option<u32> {
    let device_votes = if has_flag(own, NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_CAST_VOTE) {
        own.qdevice_votes
    } else {
        0
    };
    members
        .iter()
        .try_fold(device_votes, |sum, member| sum.checked_add(member.votes?))
}

/// Sets the names of this node's votequorum flags, or records that they are unknown.
fn set_flags(
    corosync: &mut Corosync,
    own: &NodeInfo,
    quorate: bool,
    problems: &mut Vec<ReadProblem>,
) {
    // The library returns no flags at all if it does not recognise one of them.
    if own.flags.is_empty() && quorate {
        let why = "the node's flags are unknown: one of them is newer than the library";
        problems.push(ReadProblem::whole(SOURCE, why));
        return;
    }

    let words = FLAGS
        .iter()
        .filter(|(flag, _)| own.flags.bits() & flag.bits() != 0);
    corosync.flags = Some(words.map(|(_, word)| (*word).to_owned()).collect());
}

fn qdevice_state(own: &NodeInfo) -> Qdevice {
    let mut qdevice = Qdevice {
        flags: Some(qdevice_flags(own)),
        ..Qdevice::default()
    };
    // Use only this node's own quorum device flags: other nodes' flags say nothing about its votes.
    if has_flag(own, NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_REGISTERED) {
        let casts = has_flag(own, NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_CAST_VOTE);
        qdevice.votes = Some(if casts { own.qdevice_votes } else { 0 });
        qdevice.votes_if_cast = (!casts).then_some(own.qdevice_votes);
    }
    qdevice
}

/// Formats the quorum device flags as corosync's tools do: for example `A,V,NMW`, or `NR` if no
/// device is registered.
fn qdevice_flags(vote: &NodeInfo) -> String {
    if !has_flag(vote, NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_REGISTERED) {
        return "NR".to_owned();
    }

    let word = |flag, yes, no| if has_flag(vote, flag) { yes } else { no };
    [
        word(NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_ALIVE, "A", "NA"),
        word(NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_CAST_VOTE, "V", "NV"),
        word(
            NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_MASTER_WINS,
            "MW",
            "NMW",
        ),
    ]
    .join(",")
}

fn has_flag(vote: &NodeInfo, flag: NodeInfoFlags) -> bool {
    vote.flags.contains(flag)
}

#[cfg(test)]
mod tests {
    use rust_corosync::NodeId;
    use rust_corosync::votequorum::NodeState;

    use super::*;

    fn vote(node_id: u32, flags: NodeInfoFlags) -> (u32, NodeInfo) {
        let info = NodeInfo {
            node_id: NodeId::from(node_id),
            node_state: NodeState::Member,
            node_votes: 1,
            node_expected_votes: 3,
            highest_expected: 3,
            quorum: 2,
            flags,
            qdevice_votes: 1,
            qdevice_name: "Qdevice".to_owned(),
        };
        (node_id, info)
    }

    fn laid(
        votes: impl IntoIterator<Item = (u32, NodeInfo)>,
        quorate: bool,
    ) -> (Corosync, Vec<ReadProblem>) {
        let membership = RingMembership {
            ring_node: 1,
            ring_sequence: 0x19,
            members: vec![1, 2],
        };
        let mut problems = Vec::new();
        let in_map = |node_id| Member {
            node_id,
            ..Member::default()
        };
        let mut corosync = Corosync {
            members: Some(vec![in_map(1), in_map(2)]),
            ..Corosync::default()
        };
        let votes = votes.into_iter().collect();
        add_quorum_state(
            &mut corosync,
            &membership,
            quorate,
            1,
            &votes,
            &mut problems,
        );
        (corosync, problems)
    }

    const QUORATE: NodeInfoFlags = NodeInfoFlags::VOTEQUORUM_INFO_QUORATE;

    #[test]
    fn qdevice_votes_count_only_while_it_casts_them() {
        let device = || {
            NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_REGISTERED
                | NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_ALIVE
        };
        let casts = device() | QUORATE | NodeInfoFlags::VOTEQUORUM_INFO_QDEVICE_CAST_VOTE;
        let (corosync, problems) = laid([vote(1, casts), vote(2, QUORATE)], true);
        assert_eq!(problems, []);
        assert_eq!(corosync.total_votes, Some(3));
        assert_eq!(corosync.ring_id.as_deref(), Some("1.19"));
        assert_eq!(corosync.flags.unwrap(), ["Quorate", "Qdevice"]);
        let qdevice = corosync.qdevice.unwrap();
        assert_eq!((qdevice.votes, qdevice.votes_if_cast), (Some(1), None));
        assert_eq!(qdevice.flags.as_deref(), Some("A,V,NMW"));
        let rows = corosync.members.unwrap();
        assert_eq!(rows[1].qdevice_flags.as_deref(), Some("NR"));

        let (corosync, _) = laid([vote(1, device()), vote(2, device())], false);
        assert_eq!(corosync.total_votes, Some(2));
        let qdevice = corosync.qdevice.unwrap();
        assert_eq!((qdevice.votes, qdevice.votes_if_cast), (Some(0), Some(1)));
    }

    #[test]
    fn total_is_unknown_if_a_members_votes_are_unknown() {
        let (corosync, _) = laid([vote(1, QUORATE)], true);
        assert_eq!(corosync.total_votes, None);
        assert_eq!(corosync.members.unwrap()[1].votes, None);
    }

    #[test]
    fn one_unrecognised_flag_makes_all_flags_unknown() {
        let none = NodeInfoFlags::empty;
        let (corosync, problems) = laid([vote(1, none()), vote(2, none())], true);
        assert_eq!(corosync.flags, None);
        assert_eq!(problems.len(), 1);
        let (corosync, problems) = laid([vote(1, none()), vote(2, none())], false);
        assert_eq!((corosync.flags, problems), (Some(Vec::new()), Vec::new()));
    }

    #[test]
    fn member_missing_from_corosync_map_is_listed_and_reported() {
        let membership = RingMembership {
            ring_node: 1,
            ring_sequence: 1,
            members: vec![2],
        };
        let mut corosync = Corosync {
            members: Some(vec![Member {
                node_id: 3,
                ..Member::default()
            }]),
            ..Corosync::default()
        };
        let mut problems = Vec::new();
        add_quorum_state(
            &mut corosync,
            &membership,
            true,
            1,
            &BTreeMap::new(),
            &mut problems,
        );
        let ids: Vec<u32> = corosync
            .members
            .unwrap()
            .iter()
            .map(|member| member.node_id)
            .collect();
        assert_eq!(ids, [2]);
        assert_eq!(problems.len(), 2);
        assert_eq!(corosync.total_votes, None);
    }
}
