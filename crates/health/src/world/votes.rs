//! The votes that each node and each partition reports: present, needed and spare.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::corosync::Corosync;
use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::{Facts as _, Family};

use crate::cluster::{Cluster, FreshNode, Now, witness};
use crate::world::ha::pmxcfs_hangs;
use crate::world::membership::{is_quorate, members};

/// The maximum number of nodes listed by name. More are only counted.
const MAX_NAMED: usize = 4;
/// For this long after quorum was forced, the problem of its loss is certain to go on.
const JUST_FORCED_MS: u64 = 60_000;

/// Returns the vote counts and members that the node's corosync reports, as a value to compare with
/// that of other nodes.
pub fn content(node: &FreshNode<'_>) -> Option<impl PartialEq + use<>> {
    let corosync = node.corosync()?;
    let members = corosync.members.as_ref()?.iter();
    let members = BTreeSet::from_iter(members.map(|member| (member.node_id, member.votes)));

    let counts = [
        corosync.total_votes,
        corosync.quorum,
        corosync.expected_votes,
    ];
    Some((corosync.quorate, counts, members))
}

/// Returns the votes of the nodelist, or `None` if the configuration lowers them on purpose.
pub fn listed_votes(conf: &CorosyncConf) -> Option<u32> {
    let quorum = &conf.quorum;
    let is_on_purpose = quorum.last_man_standing == Some(true)
        || quorum.allow_downscale == Some(true)
        || quorum.expected_votes.is_some();
    if is_on_purpose {
        return None;
    }

    let votes = conf.nodes.iter().map(|entry| entry.votes.unwrap_or(1));
    Some(votes.fold(0, u32::saturating_add))
}

/// If the node has quorum only because its expected votes were lowered, returns the votes that it
/// would need otherwise.
pub fn forced_quorum(node: &FreshNode<'_>, conf: &CorosyncConf) -> Option<u32> {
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
        && node
            .now
            .is_within(node.node.past.regained_quorum_ms, JUST_FORCED_MS)
}

/// If corosync's libraries and `corosync-quorumtool` contradict each other, describes what each of
/// them says, in this order.
pub fn tool_disagreement(node: &FreshNode<'_>) -> Option<(String, String)> {
    let (libraries, tool) = (node.corosync()?, node.quorumtool()?);

    // The tool runs some seconds after each change of the membership.
    let read_at = |family| node.fact(family)?.read_state().at;
    if libraries.ring_id != tool.ring_id && read_at(Family::Quorumtool) < read_at(Family::Corosync)
    {
        return None;
    }

    let (libraries, tool) = (describe_votes(libraries)?, describe_votes(tool)?);
    (libraries != tool).then_some((libraries, tool))
}

/// Returns `3 of 4 votes, 3 needed, members 1 2 4`, or `None` if a value is unknown.
fn describe_votes(corosync: &Corosync) -> Option<String> {
    let members = corosync.members.as_ref()?;
    let ids = BTreeSet::from_iter(members.iter().map(|member| member.node_id));
    let ids = Vec::from_iter(ids.iter().map(u32::to_string));

    Some(format!(
        "{} of {} votes, {} needed, members {}",
        corosync.total_votes?,
        corosync.expected_votes?,
        corosync.quorum?,
        ids.join(" ")
    ))
}

/// The votes of one partition, as its nodes agree on them. Two halves of the same size are separate
/// values, because their members differ.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionVotes {
    pub quorate: bool,
    pub votes: Option<u32>,
    pub needed: Option<u32>,
    pub expected: Option<u32>,
    members: Vec<u32>,
    /// Whether some member has more than one vote.
    has_heavy_member: bool,
    /// Whether the cluster file system (pmxcfs) hangs. No node can then leave safely, whatever the
    /// votes.
    is_pmxcfs_hanging: bool,
    /// The nodes that report these numbers.
    pub nodes: Vec<NodeName>,
}

impl PartitionVotes {
    fn from_node(node: &FreshNode<'_>) -> Option<Self> {
        let corosync = node.corosync()?;
        Some(Self {
            quorate: corosync.quorate?,
            votes: corosync.total_votes,
            needed: corosync.quorum,
            expected: corosync.expected_votes,
            members: witness::member_ids(node).unwrap_or_default(),
            has_heavy_member: false,
            is_pmxcfs_hanging: false,
            nodes: Vec::new(),
        })
    }

    /// Returns the number of spare votes, or `None` without quorum or if it is unknown.
    pub fn spare_votes(&self) -> Option<u32> {
        let left = self.votes?.checked_sub(self.needed?)?;
        self.quorate.then_some(left)
    }

    /// Describes which nodes report these votes: `all 8 nodes agree`, `reported by pve-07, pve-08`.
    /// `of` is the total number of nodes.
    pub fn describe_reporters(&self, of: usize) -> String {
        match self.nodes.as_slice() {
            nodes if of > 1 && nodes.len() >= of => format!("all {of} nodes agree"),
            nodes if nodes.len() <= MAX_NAMED => format!("reported by {}", listed(nodes)),
            nodes => format!("reported by {} of {of} nodes", nodes.len()),
        }
    }
}

/// Formats the votes as `OK, 8 of 8 votes, 5 needed, can lose 3 nodes`.
impl fmt::Display for PartitionVotes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.quorate { "OK, " } else { "lost, " })?;
        match (self.votes, self.expected) {
            (Some(votes), Some(expected)) => write!(f, "{votes} of {expected} votes")?,
            (Some(1), None) => f.write_str("1 vote")?,
            (Some(votes), None) => write!(f, "{votes} votes")?,
            (None, _) => f.write_str("unknown how many votes")?,
        }

        let Some(needed) = self.needed else {
            return f.write_str(", unknown how many are needed");
        };
        write!(f, ", {needed} needed")?;

        let Some(votes) = self.votes else {
            return Ok(());
        };
        match (self.quorate, votes.checked_sub(needed)) {
            (true, Some(0)) => f.write_str(", no vote to spare"),
            (true, Some(_)) if self.is_pmxcfs_hanging => Ok(()),
            (true, Some(left)) => {
                let is_one_each =
                    u32::try_from(self.members.len()) == Ok(votes) && !self.has_heavy_member;
                let unit = if is_one_each { "node" } else { "vote" };
                write!(f, ", can lose {}", facts::text::counted(left, unit))
            }
            (false, None) => write!(f, ", {} too few", needed - votes),
            // Either corosync waits for all nodes, or the numbers are older than the quorate flag.
            (false, Some(_)) => f.write_str(", but corosync still reports no quorum"),
            (true, None) => f.write_str(", too few, but corosync reports quorum"),
        }
    }
}

/// Returns the votes of each partition, the quorate one first. Empty if no node reports them.
///
/// This needs no graph, so it is cheap enough for every message and every scrape of the metrics.
pub fn partitions(cluster: &Cluster, now: Now) -> Vec<PartitionVotes> {
    let (mut has_heavy_member, mut is_pmxcfs_hanging) = (false, false);
    let mut reporters: BTreeMap<PartitionVotes, Vec<NodeName>> = BTreeMap::new();
    for node in cluster.fresh(now) {
        has_heavy_member |= members(&node).any(|member| member.votes > Some(1));
        is_pmxcfs_hanging |= pmxcfs_hangs(&node);
        if let Some(votes) = PartitionVotes::from_node(&node) {
            reporters
                .entry(votes)
                .or_default()
                .push(node.name().clone());
        }
    }

    let mut partitions = Vec::new();
    for (votes, nodes) in reporters.into_iter().rev() {
        partitions.push(PartitionVotes {
            has_heavy_member,
            is_pmxcfs_hanging,
            nodes,
            ..votes
        });
    }
    partitions
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::cluster::ConnectionState;
    use crate::cluster::testing::{ClusterFixture, value};

    #[track_caller]
    fn check(fixture: &ClusterFixture, expect: &Expect) {
        let of = fixture.cluster.nodes.len();
        let partitions = partitions(&fixture.cluster, fixture.now);
        let reported = partitions
            .iter()
            .map(|votes| format!("{votes} ({})\n", votes.describe_reporters(of)));
        expect.assert_eq(&reported.collect::<String>());
    }

    /// Makes the nodes in `ids` a partition of their own.
    fn part(fixture: &mut ClusterFixture, ids: std::ops::RangeInclusive<u32>, quorate: bool) {
        for id in ids.clone() {
            fixture.edit(&format!("pve-{id:02}"), |report| {
                let corosync = value(&mut report.corosync);
                corosync.quorate = Some(quorate);
                corosync.total_votes = Some(ids.clone().count().try_into().unwrap());
                let members = corosync.members.as_mut().unwrap();
                members.retain(|member| ids.contains(&member.node_id));
            });
        }
    }

    #[test]
    fn healthy_cluster_shows_spare_nodes() {
        let mut fixture = ClusterFixture::healthy();
        check(
            &fixture,
            &expect![[r#"
                OK, 8 of 8 votes, 5 needed, can lose 3 nodes (all 8 nodes agree)
            "#]],
        );
        fixture.connection("pve-03", ConnectionState::Silent);
        check(
            &fixture,
            &expect![[r#"
                OK, 8 of 8 votes, 5 needed, can lose 3 nodes (reported by 7 of 8 nodes)
            "#]],
        );
    }

    #[test]
    fn quorate_partition_is_listed_first() {
        let mut fixture = ClusterFixture::healthy();
        part(&mut fixture, 1..=5, true);
        part(&mut fixture, 6..=8, false);
        check(
            &fixture,
            &expect![[r#"
                OK, 5 of 8 votes, 5 needed, no vote to spare (reported by 5 of 8 nodes)
                lost, 3 of 8 votes, 5 needed, 2 too few (reported by pve-06..08)
            "#]],
        );
    }

    #[test]
    fn equal_halves_are_two_partitions() {
        let mut fixture = ClusterFixture::healthy();
        part(&mut fixture, 1..=4, false);
        part(&mut fixture, 5..=8, false);
        let reported = partitions(&fixture.cluster, fixture.now);
        assert_eq!(reported.len(), 2);
        assert!(reported.iter().all(|votes| votes.spare_votes().is_none()));
    }

    #[test]
    fn stale_or_missing_votes_are_unknown() {
        let mut fixture = ClusterFixture::with_nodes(1);
        fixture.edit("pve-01", |report| {
            value(&mut report.corosync).total_votes = None;
        });
        check(
            &fixture,
            &expect![[r#"
                OK, unknown how many votes, 1 needed (reported by pve-01)
            "#]],
        );
        fixture.now.mono_ms += COROSYNC_AGE_MS;
        check(&fixture, &expect![""]);
    }

    const COROSYNC_AGE_MS: u64 = crate::cluster::limit_ms(facts::report::Family::Corosync) + 1;

    #[test]
    fn missing_quorum_despite_enough_votes_is_pointed_out() {
        let mut fixture = ClusterFixture::healthy();
        part(&mut fixture, 1..=8, false);
        check(
            &fixture,
            &expect![[r#"
                lost, 8 of 8 votes, 5 needed, but corosync still reports no quorum (all 8 nodes agree)
            "#]],
        );
    }

    #[test]
    fn no_spare_nodes_while_pmxcfs_hangs() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            let error = facts::report::read_error::ReadError::timeout("did not answer");
            report.members = facts::report::reading::Reading::Failed(error);
        });
        expect!["OK, 3 of 3 votes, 2 needed"]
            .assert_eq(&partitions(&fixture.cluster, fixture.now)[0].to_string());
    }
}
