//! The health of Quorate's own parts: the agents and the collector.

use std::collections::BTreeMap;

use facts::name::{NodeName, enumerated};
use facts::text::counted;

use super::{Health, State, Status};
use crate::cluster::{AgentRecord, CollectorRecord, Monitoring};
use crate::element::CollectorPart;

/// A fault of an agent that still reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentFault {
    pub kind: AgentFaultKind,
    /// A clause with the agent as its subject.
    pub words: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentFaultKind {
    Departed,
    Rival,
    SpoolWentBack,
    Unanswered,
    OtherClusterName,
    NotUnderstood,
    LostEvents,
}

impl Monitoring {
    /// Returns the faults of an agent, the worst first.
    pub fn faults_of(&self, node: &NodeName) -> Vec<AgentFault> {
        if self.departed.contains(node) {
            return vec![AgentFault {
                kind: AgentFaultKind::Departed,
                words: "still reports, but its node has left the nodelist".to_owned(),
            }];
        }

        self.agents.get(node).map(agent_faults).unwrap_or_default()
    }

    /// Returns the nodes whose agents are newer than the collector, by their version.
    pub fn newer_agents(&self) -> BTreeMap<&str, Vec<&NodeName>> {
        let mut newer: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
        for (node, agent) in &self.agents {
            if let Some(version) = &agent.newer_version {
                newer.entry(version).or_default().push(node);
            }
        }
        newer
    }
}

/// Describes each fault in an agent's record, the worst first.
fn agent_faults(agent: &AgentRecord) -> Vec<AgentFault> {
    let mut found = Vec::new();
    if let Some(rival) = &agent.rival {
        let result = if rival.is_ignored {
            "which no other node confirms"
        } else {
            "which stops all verdicts"
        };
        let (id, epoch) = (&rival.id, rival.epoch);
        let words = format!("names collector {id} (epoch {epoch}) as the one in charge, {result}");
        found.push((AgentFaultKind::Rival, words));
    }
    if let Some(number) = agent.reused_event {
        let words = format!("reuses event number {number}, so new events look like duplicates");
        found.push((AgentFaultKind::SpoolWentBack, words));
    }
    if agent.is_unanswered {
        let words = "gets no answer from the collector".to_owned();
        found.push((AgentFaultKind::Unanswered, words));
    }
    if let Some(name) = &agent.other_cluster_name {
        let words = format!("calls its cluster {name:?}");
        found.push((AgentFaultKind::OtherClusterName, words));
    }

    let mut topics = Vec::from_iter(
        agent
            .unreadable
            .iter()
            .map(|family| family.key().to_owned()),
    );
    // New families are expected of a newer agent.
    if agent.unknown_families > 0 && agent.newer_version.is_none() {
        topics.push(counted(agent.unknown_families, "unknown topic"));
    }
    if !topics.is_empty() {
        let words = format!(
            "sends data that the collector cannot read, on {}",
            enumerated(topics)
        );
        found.push((AgentFaultKind::NotUnderstood, words));
    }

    if agent.lost_events > 0 {
        let words = format!(
            "has lost {} since it started",
            counted(agent.lost_events, "event")
        );
        found.push((AgentFaultKind::LostEvents, words));
    }

    Vec::from_iter(
        found
            .into_iter()
            .map(|(kind, words)| AgentFault { kind, words }),
    )
}

impl Health<'_> {
    pub(super) fn agent_status(&self, name: &NodeName) -> Status {
        let faults = self.world.cluster.monitoring.faults_of(name);
        if faults.is_empty() {
            return self.on_node(name, |_| Status::new(State::Working, "reports"));
        }

        let parts = faults.into_iter();
        Status::worst(parts.map(|fault| Status::new(State::Degraded, fault.words)))
    }

    pub(super) fn collector_status(&self, part: &CollectorPart) -> Status {
        let monitoring = &self.world.cluster.monitoring;
        match (part, &monitoring.collector) {
            // Only an agent's report shows its version.
            (CollectorPart::Version, _) if self.world.nodes.is_empty() => {
                Status::new(State::Unknown, "no agent reports")
            }
            (CollectorPart::Version, _) => {
                let is_outdated = !monitoring.newer_agents().is_empty();
                working_unless(is_outdated, State::Degraded, "is older than an agent")
            }
            (CollectorPart::Renewals, _) => {
                working_unless(!monitoring.reminders.is_empty(), State::Degraded, "are due")
            }
            (_, Some(collector)) => shared_part_status(collector, part),
            (_, None) => Status::absent(),
        }
    }
}

/// Judges a part of the collector that all clusters share, such as its store or a receiver.
fn shared_part_status(collector: &CollectorRecord, part: &CollectorPart) -> Status {
    match part {
        CollectorPart::Store => match &collector.store_error {
            Some(why) => Status::new(State::Broken, why),
            None => Status::new(State::Working, "can be written"),
        },
        CollectorPart::Member(name) if collector.members_down.contains(name) => {
            Status::new(State::Broken, "is down")
        }
        CollectorPart::Member(_) => {
            let is_unknown = collector.store_error.is_some();
            working_unless(is_unknown, State::Unknown, "the store does not answer")
        }
        CollectorPart::Configuration => {
            working_unless(collector.has_reload_failed, State::Broken, "is invalid")
        }
        CollectorPart::Route(pattern) if collector.unmatched_routes.contains(pattern) => {
            Status::new(State::Broken, "matches no cluster")
        }
        CollectorPart::Route(_) => working_unless(
            !collector.has_clusters,
            State::Unknown,
            "no cluster is known",
        ),
        CollectorPart::Receiver(name) => match collector.failing_receivers.get(name) {
            Some(failure) => Status::new(State::Broken, &failure.why),
            None => Status::new(State::Working, "no delivery fails"),
        },
        CollectorPart::Version | CollectorPart::Renewals => Status::absent(),
    }
}

/// Returns a status with `state` and `words` if `has_fault` is set, and otherwise a working one.
fn working_unless(has_fault: bool, state: State, words: &str) -> Status {
    if has_fault {
        Status::new(state, words)
    } else {
        Status::new(State::Working, "is in order")
    }
}
