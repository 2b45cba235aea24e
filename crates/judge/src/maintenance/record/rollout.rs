//! The stored part of a rollout: its nodes, and which of them are finished. It is saved with the
//! maintenances. [`crate::maintenance::rollout`] derives everything else from the facts.

use serde::{Deserialize, Serialize};

use super::Number;
use facts::name::NodeName;
use health::words::News;

/// An update of a cluster, one node at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// Counts up within the cluster.
    pub number: u64,
    pub owner: String,
    pub reason: String,
    pub began_unix_ms: i64,
    /// Maintenances from this one on belong to the rollout.
    pub first_maintenance: Number,
    /// The nodes, in the order of work.
    pub nodes: Vec<RolloutNode>,
    pub cancelled: Option<Decision>,
    /// The message for the chat. `None` from a change until its message is written.
    pub news: Option<Announcement>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutNode {
    pub name: NodeName,
    /// The boot id when the rollout began.
    pub boot_id: String,
    /// Whether only a reboot can finish it: that was asked for, or its facts showed no work then.
    pub must_reboot: bool,
    /// Whether it reported its waiting updates then.
    pub lists_updates: bool,
    /// Whether a run has moved its guests away, and has not brought them back yet.
    #[serde(default)]
    pub is_evacuated: bool,
    pub finish: Option<Finish>,
}

/// The way in which a node left the list. It is final: tomorrow's updates belong to the next rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Finish {
    Done,
    Skipped(Decision),
}

/// Who decided something, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub by: String,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The progress of the rollout.
    #[serde(alias = "text")]
    pub progress: News,
    /// What stands in the way of the next node.
    #[serde(default)]
    pub obstacle: Option<News>,
    pub at_unix_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutStep {
    Started(Box<Rollout>),
    Finished {
        nodes: Vec<NodeName>,
        finish: Finish,
    },
    Evacuated {
        nodes: Vec<NodeName>,
        is_evacuated: bool,
    },
    /// From now on, only a reboot can finish a node.
    RebootsRequired,
    Cancelled(Decision),
    Announced(Box<Announcement>),
}

impl Rollout {
    pub fn is_open(&self) -> bool {
        self.cancelled.is_none() && self.nodes.iter().any(|node| node.finish.is_none())
    }

    /// Applies a step. One that does not fit, such as a second start, changes nothing.
    pub(super) fn apply(latest: &mut Option<Self>, step: &RolloutStep) {
        let is_open = latest.as_ref().is_some_and(Self::is_open);
        match (step, latest) {
            (RolloutStep::Started(new), latest) if !is_open => *latest = Some(Self::clone(new)),
            (RolloutStep::Finished { nodes, finish }, Some(rollout)) if is_open => {
                for node in &mut rollout.nodes {
                    if nodes.contains(&node.name) && node.finish.is_none() {
                        node.finish = Some(finish.clone());
                    }
                }
                rollout.news = None;
            }
            (
                RolloutStep::Evacuated {
                    nodes,
                    is_evacuated,
                },
                Some(rollout),
            ) if is_open => {
                for node in &mut rollout.nodes {
                    if nodes.contains(&node.name) {
                        node.is_evacuated = *is_evacuated;
                    }
                }
            }
            (RolloutStep::RebootsRequired, Some(rollout)) if is_open => {
                for node in &mut rollout.nodes {
                    node.must_reboot = true;
                }
            }
            (RolloutStep::Cancelled(decision), Some(rollout)) if is_open => {
                (rollout.cancelled, rollout.news) = (Some(decision.clone()), None);
            }
            (RolloutStep::Announced(news), Some(rollout)) => rollout.news = Some(*news.clone()),
            _ => {}
        }
    }
}
