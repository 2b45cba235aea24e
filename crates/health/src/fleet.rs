//! Problems of the monitoring itself: the agents, their connections and their clocks. Problems of
//! the monitored nodes are found by rules instead.

use std::fmt;

use serde::{Deserialize, Serialize};

use facts::name::NodeName;
use facts::name_list::listed;

/// The state of the connection from a node's agent to the collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hearing {
    /// The stream is open and active.
    Connected,
    /// The node has stopped reporting.
    Silent,
    /// The node is enrolled, but has not reported since the collector started.
    NeverHeard,
    /// The node's certificate was revoked.
    Revoked,
}

/// A problem with the agents or the collector that needs a person's attention.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FleetFinding {
    /// The spool reuses event numbers that the collector already has.
    SpoolWentBack {
        node: NodeName,
        next: u64,
        kept_up_to: u64,
    },
    /// The agent contradicts this collector about which collector is in charge of the cluster.
    OtherAuthority {
        node: NodeName,
        collector: String,
        epoch: u64,
        own_collector: String,
        own_epoch: u64,
        /// Whether no other node has confirmed the agent's claim for so long that this collector
        /// stays in charge.
        is_alone: bool,
    },
    /// Another collector has taken over: it wrote to the event log with a higher epoch.
    Superseded {
        epoch: u64,
        own_epoch: u64,
    },
    /// The agent reports a different cluster name. The collector keeps its own.
    OtherClusterName {
        node: NodeName,
        said: String,
        name: String,
    },
    /// The agent of a node that left the nodelist still reports.
    Left {
        node: NodeName,
    },
    /// The agent's reports arrive, but it receives no answers.
    HearsNothing {
        node: NodeName,
        for_s: u64,
    },
    Silent {
        node: NodeName,
    },
    NotHeardSinceStart {
        node: NodeName,
        /// When the node's last report was saved to disk. That saved report is not used as
        /// evidence.
        before: Option<jiff::Timestamp>,
    },
    Skewed {
        node: NodeName,
        skew_ms: i64,
    },
    NotUnderstood {
        node: NodeName,
        version: String,
        families: Vec<&'static str>,
    },
    UnknownFamilies {
        node: NodeName,
        version: String,
        count: u32,
    },
    /// The agents on these nodes have a later version than the collector.
    NewerAgents {
        nodes: Vec<NodeName>,
        version: String,
        collector: String,
    },
    /// Events were dropped by the agent's queue on disk, or because announcements came too fast.
    Dropped {
        node: NodeName,
        events: u64,
        announcements: u64,
    },
    LedgerNotWritten {
        why: String,
        waiting: u64,
    },
    /// A file, a token or the CA expires soon.
    EndsSoon {
        sentence: String,
    },
    /// Events were rejected because the collector could not write its event log. They will be
    /// requested again.
    EventsNotTaken {
        node: NodeName,
        count: u64,
    },
}

impl fmt::Display for FleetFinding {
    #[allow(clippy::too_many_lines, reason = "a table of sentences")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SpoolWentBack {
                node,
                next,
                kept_up_to,
            } => write!(
                f,
                "the spool of {node} was restored or copied: its next event would be number {next}, but events up to \
                 {kept_up_to} are kept already, and new ones would look like duplicates; remove the spool on {node}"
            ),
            Self::OtherAuthority {
                node,
                collector,
                epoch,
                own_collector,
                own_epoch,
                is_alone,
            } => write!(
                f,
                "{node} was told that collector {collector} (epoch {epoch}) decides for this cluster, but this \
                 collector is {own_collector} (epoch {own_epoch}): {}",
                if *is_alone {
                    "no other node says so, and this collector still decides; check the agent on that node"
                } else {
                    "it gives no verdicts until that is settled"
                }
            ),
            Self::Superseded { epoch, own_epoch } => write!(
                f,
                "another collector wrote to this cluster's ledger with epoch {epoch}, and this collector has epoch \
                 {own_epoch}: it does not decide, and keeps no events"
            ),
            Self::OtherClusterName { node, said, name } => write!(
                f,
                "{node} calls its cluster {said:?}, but the name stays {name:?}: if the cluster was renamed, run \
                 `quorate-collector node rename-cluster`; if not, check the agent there"
            ),
            Self::Left { node } => write!(
                f,
                "{node} is not in the nodelist any more, but its agent still reports: Quorate ignores it. If the node was \
                 removed, stop the agent; if not, put it back into /etc/pve/corosync.conf"
            ),
            Self::HearsNothing { node, for_s } => write!(
                f,
                "{node} reports, but has had no answer from this collector for {for_s} s"
            ),
            Self::Silent { node } => write!(f, "the agent on {node} stopped reporting"),
            Self::NotHeardSinceStart { node, before: None } => {
                write!(f, "{node} has not reported since the collector started")
            }
            Self::NotHeardSinceStart {
                node,
                before: Some(before),
            } => write!(
                f,
                "{node} has not reported since the collector started; its last report was at about {before:.0}"
            ),
            Self::Skewed { node, skew_ms } => write!(
                f,
                "the clock of {node} is {}.{} s {} that of the collector",
                skew_ms.unsigned_abs() / 1000,
                skew_ms.unsigned_abs() % 1000 / 100,
                if *skew_ms > 0 { "ahead of" } else { "behind" }
            ),
            Self::NotUnderstood {
                node,
                version,
                families,
            } => write!(
                f,
                "the agent on {node} (version {version}) sends data on {} that this collector cannot read",
                families.join(", ")
            ),
            Self::UnknownFamilies {
                node,
                version,
                count,
            } => write!(
                f,
                "the agent on {node} (version {version}) sends {count} kinds of data that this collector does not know: upgrade the collector"
            ),
            Self::NewerAgents {
                nodes,
                version,
                collector,
            } => write!(
                f,
                "upgrade the collector: it has version {collector}, and the agent on {} has {version}. Until then, it ignores data that it does not know",
                listed(nodes)
            ),
            Self::Dropped {
                node,
                events,
                announcements,
            } => write!(
                f,
                "since its agent started, {node} lost {events} events and merged {announcements} announcements"
            ),
            Self::EndsSoon { sentence } => f.write_str(sentence),
            Self::LedgerNotWritten { why, waiting } => write!(
                f,
                "the ledger cannot be written ({why}): {waiting} events wait, and the agents keep theirs; check the collector's disk"
            ),
            Self::EventsNotTaken { node, count } => write!(
                f,
                "{count} events of {node} are not saved yet because the ledger could not be written; the agent will send them again"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[allow(clippy::too_many_lines, reason = "a table of findings")]
    fn one_of_each() -> Vec<FleetFinding> {
        let node = || NodeName::new("pve-03").unwrap();
        let (version, why) = ("0.2.0".to_owned(), "the disk is full".to_owned());
        let of_other = |is_alone| FleetFinding::OtherAuthority {
            node: node(),
            collector: "2222".to_owned(),
            epoch: 9,
            own_collector: "1111".to_owned(),
            own_epoch: 3,
            is_alone,
        };
        let not_heard = |before| FleetFinding::NotHeardSinceStart {
            node: node(),
            before,
        };
        let skewed = |skew_ms| FleetFinding::Skewed {
            node: node(),
            skew_ms,
        };
        vec![
            FleetFinding::SpoolWentBack {
                node: node(),
                next: 5,
                kept_up_to: 9,
            },
            of_other(false),
            of_other(true),
            FleetFinding::Superseded {
                epoch: 4,
                own_epoch: 3,
            },
            FleetFinding::OtherClusterName {
                node: node(),
                said: "lab".to_owned(),
                name: "pve".to_owned(),
            },
            FleetFinding::Left { node: node() },
            FleetFinding::HearsNothing {
                node: node(),
                for_s: 34,
            },
            FleetFinding::Silent { node: node() },
            not_heard(None),
            not_heard(jiff::Timestamp::from_second(1_700_000_000).ok()),
            skewed(2_500),
            skewed(-5_230),
            FleetFinding::NotUnderstood {
                node: node(),
                version: version.clone(),
                families: vec!["links", "bonds"],
            },
            FleetFinding::UnknownFamilies {
                node: node(),
                version: version.clone(),
                count: 1,
            },
            FleetFinding::NewerAgents {
                nodes: vec![node()],
                version,
                collector: "0.1.0".to_owned(),
            },
            FleetFinding::Dropped {
                node: node(),
                events: 12,
                announcements: 3,
            },
            FleetFinding::LedgerNotWritten { why, waiting: 7 },
            FleetFinding::EventsNotTaken {
                node: node(),
                count: 5,
            },
        ]
    }

    #[test]
    fn findings_display_as_sentences() {
        let lines: Vec<String> = one_of_each().iter().map(FleetFinding::to_string).collect();
        expect![[r#"
            the spool of pve-03 was restored or copied: its next event would be number 5, but events up to 9 are kept already, and new ones would look like duplicates; remove the spool on pve-03
            pve-03 was told that collector 2222 (epoch 9) decides for this cluster, but this collector is 1111 (epoch 3): it gives no verdicts until that is settled
            pve-03 was told that collector 2222 (epoch 9) decides for this cluster, but this collector is 1111 (epoch 3): no other node says so, and this collector still decides; check the agent on that node
            another collector wrote to this cluster's ledger with epoch 4, and this collector has epoch 3: it does not decide, and keeps no events
            pve-03 calls its cluster "lab", but the name stays "pve": if the cluster was renamed, run `quorate-collector node rename-cluster`; if not, check the agent there
            pve-03 is not in the nodelist any more, but its agent still reports: Quorate ignores it. If the node was removed, stop the agent; if not, put it back into /etc/pve/corosync.conf
            pve-03 reports, but has had no answer from this collector for 34 s
            the agent on pve-03 stopped reporting
            pve-03 has not reported since the collector started
            pve-03 has not reported since the collector started; its last report was at about 2023-11-14T22:13:20Z
            the clock of pve-03 is 2.5 s ahead of that of the collector
            the clock of pve-03 is 5.2 s behind that of the collector
            the agent on pve-03 (version 0.2.0) sends data on links, bonds that this collector cannot read
            the agent on pve-03 (version 0.2.0) sends 1 kinds of data that this collector does not know: upgrade the collector
            upgrade the collector: it has version 0.1.0, and the agent on pve-03 has 0.2.0. Until then, it ignores data that it does not know
            since its agent started, pve-03 lost 12 events and merged 3 announcements
            the ledger cannot be written (the disk is full): 7 events wait, and the agents keep theirs; check the collector's disk
            5 events of pve-03 are not saved yet because the ledger could not be written; the agent will send them again"#]].assert_eq(&lines.join("\n"));
    }
}
