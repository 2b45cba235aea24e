//! The current problems, each cause once, or an all-clear with the age of the data.

use proto::v1::{AgentState, Incident, NodeStatus};

use super::NowPage;
use crate::causes::CauseList;
use crate::convert::HasText;
use crate::leases;
use crate::parts::{self, Symbol};
use crate::text::{self, count};

/// The headline shown for a cluster without an open incident.
pub(super) struct Calm {
    pub(super) symbol: Symbol,
    pub(super) news: String,
    pub(super) details: String,
}

impl NowPage<'_> {
    pub(super) fn causes(&self) -> CauseList<'_> {
        CauseList::of(self.status)
    }

    /// Returns a note on unconfirmed incidents, such as `3 more are unconfirmed: they have just
    /// ended, or their data is missing`.
    pub(super) fn not_found(&self) -> Option<String> {
        match self.causes().not_found.len() {
            0 => None,
            1 => {
                Some("1 more is unconfirmed: it has just ended, or its data is missing".to_owned())
            }
            many => Some(format!(
                "{many} more are unconfirmed: they have just ended, or their data is missing"
            )),
        }
    }

    /// Returns a note on the incident's further findings: `and 2 effects of it`.
    pub(super) fn hides(one: &Incident) -> Option<String> {
        let open = one.effects().iter().filter(|effect| !effect.is_over);
        let effects = open.count();
        (effects > 0).then(|| format!("and {} of it", count(effects, "effect")))
    }

    /// The status mark for the browser's tab.
    pub(super) fn mark(&self) -> String {
        match self.causes().found.len() {
            0 => self.calm().symbol.mark().to_owned(),
            wrong => format!("{} {wrong}", Symbol::Bad.mark()),
        }
    }

    pub(super) fn calm(&self) -> Calm {
        let nodes = &self.status.nodes;
        if nodes.is_empty() {
            return Calm {
                symbol: Symbol::Unknown,
                news: "No node has joined".to_owned(),
                details: "`quorate-collector token create`, on the collector, shows how".to_owned(),
            };
        }
        let is_reporting = |node: &&NodeStatus| node.agent_state() == AgentState::Connected;
        let (speaking, silent): (Vec<_>, Vec<_>) = nodes.iter().partition(is_reporting);
        let oldest = speaking
            .iter()
            .filter_map(|node| node.last_seen_ago_ms)
            .max();
        let oldest = text::age(round_up_age(oldest.unwrap_or_default()));
        if silent.is_empty() && self.is_all_seen() {
            return Calm {
                symbol: Symbol::Good,
                news: "Nothing is wrong".to_owned(),
                details: match nodes.len() {
                    1 => format!("The node reported within {oldest}"),
                    all => format!("All {all} nodes reported within {oldest}"),
                },
            };
        }
        let names: Vec<&str> = silent.iter().map(|node| node.node.as_str()).collect();
        Calm {
            symbol: Symbol::Unknown,
            news: "No incident is open, but some data is missing".to_owned(),
            details: silence(&names).unwrap_or_else(|| {
                format!(
                    "All {} reported within {oldest}",
                    count(nodes.len(), "node")
                )
            }),
        }
    }

    /// Whether the data is complete enough that any incident would be visible.
    fn is_all_seen(&self) -> bool {
        let status = self.status;
        let is_quorate = !status.votes.is_empty() && status.votes.iter().all(|word| word.quorate);
        is_quorate
            && self.collector_incidents.is_empty()
            && status.unsaved_incident_updates == 0
            && self.causes().not_found.is_empty()
            && self.without_agent().is_empty()
    }

    /// The cluster's nodes that never joined the collector.
    fn without_agent(&self) -> Vec<&str> {
        let all = self
            .status
            .link_matrix
            .iter()
            .flat_map(|matrix| &matrix.nodes);
        let has_joined = |name: &&String| self.status.nodes.iter().any(|node| node.node == **name);
        all.filter(|name| !has_joined(name))
            .map(String::as_str)
            .collect()
    }

    /// Names the nodes that stopped reporting, unless the headline or an incident does.
    fn unexplained_silence(&self) -> Option<String> {
        let listed = self.causes().found;
        listed.first()?;
        // Rules see only fresh facts, so what they find about a silent node is its absence.
        let is_explained = |name: &str| {
            let found = listed.iter().filter(|one| one.is_found);
            found
                .flat_map(|one| &one.subject)
                .any(|it| it.is_on_node(name))
        };
        let nodes = self.status.nodes.iter();
        let silent = nodes.filter(|node| node.agent_state() == AgentState::Silent);
        let silent = silent.map(|node| node.node.as_str());
        silence(&Vec::from_iter(silent.filter(|name| !is_explained(name))))
    }

    /// Describes the current maintenance.
    pub(super) fn at_work(&self) -> Option<String> {
        let lease = self.leases.iter().find(|lease| lease.is_held())?;
        Some(match self.shows_people {
            true => leases::work(lease),
            false => format!("{} is in maintenance", lease.target()),
        })
    }

    /// Returns notices about the monitoring itself, such as nodes without an agent or a second
    /// collector that claims the cluster.
    pub(super) fn notices(&self) -> Vec<String> {
        let status = self.status;
        let mut notices = Vec::new();
        if !status.is_authority && !status.nodes.is_empty() {
            notices.push(
                "This collector gives no verdicts while another one also claims the cluster"
                    .to_owned(),
            );
        }
        let agentless = self.without_agent();
        if !agentless.is_empty() {
            let names = parts::names(&agentless);
            let verb = if agentless.len() == 1 { "has" } else { "have" };
            notices.push(format!(
                "{names} {verb} no agent: Quorate knows only what other nodes report. Run `quorate install` again"
            ));
        }
        notices.extend(self.unexplained_silence());
        for incident in self.collector_incidents {
            notices.push(format!("Quorate: {}", incident.text()));
        }
        if status.unsaved_incident_updates > 0 {
            let waiting = "Newer changes are not shown: the collector has not saved them yet";
            notices.push(waiting.to_owned());
        }
        notices
    }
}

fn silence(names: &[&str]) -> Option<String> {
    match names {
        [] => None,
        [one] => Some(format!("{one} does not report")),
        several => Some(format!("{} do not report", parts::names(several))),
    }
}

/// Rounds an age up, so that it does not change with every heartbeat.
fn round_up_age(ms: u64) -> u64 {
    let steps = [1_500, 3_000, 5_000, 10_000, 30_000];
    let step = steps.into_iter().find(|step| ms <= *step);
    step.unwrap_or(ms + 999)
}
