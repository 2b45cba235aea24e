//! The cost of a problem: the nodes that went down during it, and the downtime of their guests.
//!
//! Only observed facts count. A new boot id proves a restart, and a guest is back when a node
//! reports it as running. A collector that restarts meanwhile claims nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use facts::name::NodeName;
use facts::name::list::listed;
use facts::proxmox::guests::Guest;
use facts::proxmox::ha::Armed;
use facts::report::{Facts as _, Family};
use health::cluster::{Cluster, FreshNode, Node, Now};
use health::state;
use health::words::format_duration;
use health::world::membership::{agreed_membership, id_of};
use health::world::watchdog;
use judge::finding::Prediction;
use judge::scene::Scene;

/// A node with an armed watchdog that goes silent this long after a loss was reset by it.
const RESET_AFTER_MS: std::ops::Range<u64> = 40_000..90_000;
/// The limit of guests recorded for one node.
const MAX_GUESTS: usize = 1_000;

/// The damage of an outage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    pub nodes: BTreeMap<NodeName, NodeRestart>,
    /// By name, such as `VM 102 "db"`.
    pub guests: BTreeMap<String, Downtime>,
    /// The same guests by id, so that the past of each has this outage.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub guest_ids: BTreeSet<u32>,
}

/// How a node came to boot again without an orderly shutdown being seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeRestart {
    /// The cause was not seen.
    Unexplained,
    /// The node went silent when its watchdog was due.
    Reset,
}

/// The time for which a guest did not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Downtime {
    Ms(i64),
    /// Counted from the last report of its node, which may have run on after that.
    AtMostMs(i64),
    /// The guest has not been reported as running since.
    Ongoing,
}

impl Downtime {
    /// Adds the downtime of a later outage. If either has no end, only the later one counts.
    fn plus(self, later: Self) -> Self {
        match (self, later) {
            (Self::Ms(first), Self::Ms(second)) => Self::Ms(first.saturating_add(second)),
            (
                Self::Ms(first) | Self::AtMostMs(first),
                Self::Ms(second) | Self::AtMostMs(second),
            ) => Self::AtMostMs(first.saturating_add(second)),
            _ => later,
        }
    }
}

impl Cost {
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.guests.is_empty()
    }

    /// Adds the cost of a later outage.
    pub fn add(&mut self, later: &Self) {
        for (node, restart) in &later.nodes {
            let known = self.nodes.entry(node.clone()).or_insert(*restart);
            *known = (*restart).max(*known);
        }

        for (guest, downtime) in &later.guests {
            let sum = match self.guests.get(guest) {
                Some(earlier) => earlier.plus(*downtime),
                None => *downtime,
            };
            self.guests.insert(guest.clone(), sum);
        }
        self.guest_ids.extend(&later.guest_ids);
    }

    /// Adds the cost that another finding observed at the same time, without counting a guest's
    /// downtime twice.
    pub(super) fn merge_concurrent(&mut self, other: &Self) {
        let mut new = other.clone();
        new.guests.retain(|guest, _| {
            let known = self.guests.get(guest);
            known.is_none_or(|known| *known == Downtime::Ongoing)
        });
        self.add(&new);
    }

    pub(super) fn add_resets(&mut self, nodes: &BTreeSet<NodeName>) {
        for node in nodes {
            self.nodes.insert(node.clone(), NodeRestart::Reset);
        }
    }

    /// Describes the damage: `pve-02 was reset`, `VM 102 was down for 2 min`.
    pub fn sentences(&self) -> Vec<String> {
        let clauses = [
            self.node_clause(NodeRestart::Reset),
            self.node_clause(NodeRestart::Unexplained),
            self.downtime_clause(),
            self.still_down_clause(),
        ];
        clauses.into_iter().flatten().collect()
    }

    /// Describes the nodes that restarted in this way: `pve-02 was reset`.
    fn node_clause(&self, restart: NodeRestart) -> Option<String> {
        let mut nodes = Vec::new();
        for (node, how) in &self.nodes {
            if *how == restart {
                nodes.push(node);
            }
        }

        let what = match (restart, nodes.len()) {
            (_, 0) => return None,
            (NodeRestart::Reset, 1) => "was reset",
            (NodeRestart::Reset, _) => "were reset",
            (NodeRestart::Unexplained, _) => "restarted",
        };
        Some(format!("{} {what}", listed(nodes)))
    }

    /// Describes the guests that run again: `VM 102 was down for 2 min`.
    fn downtime_clause(&self) -> Option<String> {
        let mut guests = Vec::new();
        let mut exact_times = BTreeSet::new();
        let mut longest_ms: i64 = 0;
        for (guest, downtime) in &self.guests {
            let (ms, exact) = match *downtime {
                Downtime::Ms(ms) => (ms, Some(format_duration(ms))),
                Downtime::AtMostMs(ms) => (ms, None),
                Downtime::Ongoing => continue,
            };
            guests.push(guest);
            exact_times.insert(exact);
            longest_ms = longest_ms.max(ms);
        }

        let subject = names_with_verb(&guests, "was", "were")?;
        if let Some(Some(time)) = exact_times.pop_first()
            && exact_times.is_empty()
        {
            return Some(format!("{subject} down for {time}"));
        }

        // `format_duration` rounds down, so round up to whole minutes first.
        let rounded_ms = longest_ms.saturating_add(59_999) / 60_000 * 60_000;
        Some(format!(
            "{subject} down for up to {}",
            format_duration(rounded_ms)
        ))
    }

    /// Describes the guests that have not run since.
    fn still_down_clause(&self) -> Option<String> {
        let mut guests = Vec::new();
        for (guest, downtime) in &self.guests {
            if *downtime == Downtime::Ongoing {
                guests.push(guest);
            }
        }

        let subject = names_with_verb(&guests, "has", "have")?;
        Some(format!("{subject} not been seen running since"))
    }
}

/// Starts a sentence about guests: `VM 101 was`. Returns `None` if there are none.
fn names_with_verb(guests: &[&String], singular: &str, plural: &str) -> Option<String> {
    match guests {
        [] => None,
        [guest] => Some(format!("{guest} {singular}")),
        _ => Some(format!("{} {plural}", state::Guest::name_some(guests))),
    }
}

/// A node's absence, from its last report on.
#[derive(Debug, Clone)]
struct Absence {
    boot_id: String,
    last_report_ms: u64,
    restart: NodeRestart,
    /// When the node first reported a new boot, by the collector's wall clock.
    booted_unix_ms: Option<i64>,
    /// The guests that ran there, by id, each with its name and downtime.
    guests: BTreeMap<u32, (String, Downtime)>,
}

/// Follows nodes through their restarts, and their guests until they run again.
#[derive(Debug, Clone, Default)]
pub(super) struct CostWatch {
    /// Each node at the previous evaluation.
    before: BTreeMap<NodeName, Arc<Node>>,
    /// Each node's current absence.
    absent: BTreeMap<NodeName, Absence>,
    /// Each node's last absence that ended in a new boot.
    restarted: BTreeMap<NodeName, Absence>,
}

impl CostWatch {
    /// Follows the nodes, and returns those that have just booted after a reset.
    pub(super) fn update(
        &mut self,
        scene: &Scene<'_>,
        predictions: &[&Prediction],
    ) -> Vec<NodeName> {
        let (nodes, now) = (&scene.cluster.nodes, scene.now);
        let before = std::mem::replace(&mut self.before, nodes.clone());
        self.absent.retain(|name, _| nodes.contains_key(name));
        self.restarted.retain(|name, _| nodes.contains_key(name));

        let mut resets = Vec::new();
        for (name, node) in nodes {
            let boot_id = &node.seen.boot_id;
            let is_reporting = node.is_reporting(now);

            // An absence begins with silence, or shows only afterwards in a new boot id.
            let last_seen = match before.get(name) {
                Some(old) if old.seen.boot_id != *boot_id => Some(old),
                _ if !is_reporting => Some(node),
                _ => None,
            };
            if let Some(last) = last_seen
                && !self.absent.contains_key(name)
                && let Some(absence) =
                    Absence::from_last_report(scene.cluster, last, now, predictions)
            {
                self.absent.insert(name.clone(), absence);
            }

            if is_reporting
                && let Some(mut absence) = self.absent.remove(name)
                && absence.boot_id != *boot_id
            {
                if absence.restart == NodeRestart::Reset {
                    resets.push(name.clone());
                }
                absence.booted_unix_ms = Some(now.unix_ms);
                self.restarted.insert(name.clone(), absence);
            }
        }

        for (name, absence) in self.absent.iter_mut().chain(&mut self.restarted) {
            absence.end_downtimes(name, scene);
        }
        resets
    }

    /// The cost of the restarts of these nodes since the given time.
    pub(super) fn restart_cost_since(
        &self,
        nodes: &BTreeSet<&NodeName>,
        since_unix_ms: i64,
    ) -> Cost {
        let mut cost = Cost::default();
        for (name, absence) in &self.restarted {
            if nodes.contains(name) && absence.booted_unix_ms >= Some(since_unix_ms) {
                cost.nodes.insert(name.clone(), absence.restart);
                cost.guests.extend(absence.guests.values().cloned());
                cost.guest_ids.extend(absence.guests.keys());
            }
        }
        cost
    }
}

impl Absence {
    /// Starts an absence from a node's last report. Returns `None` if the node never reported, or
    /// announced its shutdown.
    fn from_last_report(
        cluster: &Cluster,
        last: &Node,
        now: Now,
        predictions: &[&Prediction],
    ) -> Option<Self> {
        let last_report_ms = last.seen.heard_at_ms?;
        if last.seen.boot_id.is_empty() || last.going_down().is_some() {
            return None;
        }

        let ago_ms = now.mono_ms.saturating_sub(last_report_ms);
        let then = Now {
            mono_ms: last_report_ms,
            unix_ms: now.unix_ms.saturating_sub_unsigned(ago_ms),
        };
        let last = FreshNode {
            cluster,
            node: last,
            now: then,
        };

        let was_predicted = predictions
            .iter()
            .any(|prediction| prediction.is_due(last.name(), then.unix_ms));
        let restart = if was_predicted || is_reset_due(&last) {
            NodeRestart::Reset
        } else {
            NodeRestart::Unexplained
        };

        Some(Self {
            boot_id: last.node.seen.boot_id.clone(),
            last_report_ms,
            restart,
            booted_unix_ms: None,
            guests: begin_downtimes(&last),
        })
    }

    /// Ends the downtime of the guests that a node reports as running.
    fn end_downtimes(&mut self, name: &NodeName, scene: &Scene<'_>) {
        let mut guests = self.guests.values();
        if !guests.any(|(_, downtime)| *downtime == Downtime::Ongoing) {
            return;
        }

        // A guest that leaves a running member has migrated: only the agent is away.
        let world = scene.world();
        let id = world.nodelist().and_then(|conf| id_of(conf, name));
        let has_migrated = self.booted_unix_ms.is_none()
            && id.and_then(|id| agreed_membership(&world.nodes, id)) == Some(true);

        let absent_ms = scene.now.mono_ms.saturating_sub(self.last_report_ms);
        let downtime = match self.restart {
            NodeRestart::Reset => Downtime::Ms(absent_ms.cast_signed()),
            NodeRestart::Unexplained => Downtime::AtMostMs(absent_ms.cast_signed()),
        };

        for node in &world.nodes {
            for guest in guests_read_after(node.node, self.last_report_ms) {
                let Some((_, recorded)) = self.guests.get_mut(&guest.id) else {
                    continue;
                };
                if guest.running != Some(true) || *recorded != Downtime::Ongoing {
                    continue;
                }

                if has_migrated {
                    self.guests.remove(&guest.id);
                } else {
                    *recorded = downtime;
                }
            }
        }
    }
}

/// Returns an ongoing downtime for each guest that runs on the node, by id and with its name.
fn begin_downtimes(node: &FreshNode<'_>) -> BTreeMap<u32, (String, Downtime)> {
    let mut downtimes = BTreeMap::new();
    let running = node
        .known_guests()
        .filter(|guest| guest.running == Some(true));
    for guest in running.take(MAX_GUESTS) {
        let name = state::Guest::new(node.name(), guest).to_string();
        downtimes.insert(guest.id, (name, Downtime::Ongoing));
    }
    downtimes
}

/// Returns the guests of a node if it read them after this time, and otherwise none.
fn guests_read_after(node: &Node, mono_ms: u64) -> &[Guest] {
    if let Some(held) = node.held(Family::Guests)
        && held.read_at_ms > mono_ms.cast_signed()
        && let Some(guests) = node.seen.guests()
    {
        return &guests.here;
    }
    &[]
}

/// Whether the node's watchdog was about to reset it at the time of this view.
fn is_reset_due(node: &FreshNode<'_>) -> bool {
    let has_alarm = node
        .journal()
        .is_some_and(|journal| journal.active_events().iter().any(|line| line.is_alarm()));
    if has_alarm {
        return true;
    }

    let Some(lost_ms) = node.node.past.lost_quorum_ms else {
        return false;
    };
    let is_armed = watchdog::armed(&[*node], node.name()) == Armed::Yes;
    is_armed && RESET_AFTER_MS.contains(&node.now.mono_ms.saturating_sub(lost_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use facts::journal::{Journal, JournalEvent, Meaning};
    use facts::proxmox::guests::{GuestKind, Guests};
    use health::cluster::ConnectionState;
    use judge::testing::{ClusterFixture, known, name};

    struct Watched {
        fixture: ClusterFixture,
        watch: CostWatch,
    }

    impl Watched {
        /// Three nodes. pve-02 runs the guests 101 and 102.
        fn new() -> Self {
            let mut watched = Self {
                fixture: ClusterFixture::with_nodes(3),
                watch: CostWatch::default(),
            };
            watched.runs("pve-02", &[101, 102]);
            watched
        }

        fn after_s(&mut self, seconds: u64) {
            self.fixture.advance_s(seconds);
            self.watch.update(&self.fixture.scene(), &[]);
        }

        fn runs(&mut self, node: &str, ids: &[u32]) {
            let guest = |id: &u32| Guest {
                id: *id,
                kind: GuestKind::Machine,
                running: Some(true),
                config: None,
            };
            let guests = known(Guests {
                here: ids.iter().map(guest).collect(),
                ..Guests::default()
            });
            self.fixture.edit(node, |report| report.guests = guests);
            self.after_s(0);
        }

        fn goes_silent(&mut self) {
            self.fixture.connection("pve-02", ConnectionState::Silent);
            self.after_s(0);
        }

        fn boots(&mut self, running: &[u32]) {
            self.fixture
                .reboot("pve-02")
                .connection("pve-02", ConnectionState::Connected);
            self.runs("pve-02", running);
        }

        fn cost(&self) -> String {
            let node = name("pve-02");
            self.watch
                .restart_cost_since(&BTreeSet::from([&node]), 0)
                .sentences()
                .join("; ")
        }
    }

    #[test]
    fn silence_without_a_boot_costs_nothing() {
        let mut watched = Watched::new();
        watched.goes_silent();
        watched.after_s(300);
        watched
            .fixture
            .connection("pve-02", ConnectionState::Connected);
        watched.after_s(1);
        assert_eq!(watched.cost(), "");
    }

    #[test]
    fn watchdog_alarm_makes_a_restart_a_reset() {
        let mut watched = Watched::new();
        let alarm = JournalEvent {
            meaning: Some(Meaning::WatchdogRanOut),
            ..JournalEvent::default()
        };
        let journal = known(Journal {
            events: vec![alarm],
            ..Journal::default()
        });
        watched
            .fixture
            .edit("pve-02", |report| report.journal = journal);
        watched.goes_silent();
        watched.after_s(130);
        watched.boots(&[102]);
        expect![[
            "pve-02 was reset; VM 102 was down for 2 min; VM 101 has not been seen running since"
        ]]
        .assert_eq(&watched.cost());

        let cost = watched
            .watch
            .restart_cost_since(&[&name("pve-02")].into(), 0);
        assert_eq!(cost.guest_ids, [101, 102].into());
    }

    #[test]
    fn guest_that_migrated_was_not_down() {
        let mut watched = Watched::new();
        watched.goes_silent();
        watched.after_s(60);
        watched.runs("pve-01", &[101]);
        watched.after_s(70);
        watched.boots(&[102]);
        expect!["pve-02 restarted; VM 102 was down for up to 3 min"].assert_eq(&watched.cost());
    }
}
