//! The cost of an incident: the nodes that went down during it, and the downtime of their guests.
//!
//! Only observed facts count. A new boot id proves a restart, and a guest is back when a node
//! reports it as running. A collector that restarts meanwhile claims nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use facts::guests::Guest;
use facts::ha::Armed;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Fact, Facts as _, Family};
use health::cluster::witness::nodelist;
use health::cluster::{Cluster, FreshNode, Node, Now};
use health::state;
use health::state::membership::{all_have, id_of};
use judge::prediction::Prediction;
use judge::scene::Scene;
use judge::text::lasting;

/// A node with an armed watchdog that goes silent this long after a loss was reset by it.
const RESET_AFTER_MS: std::ops::Range<u64> = 40_000..90_000;
/// The limit of guests recorded for one node.
const MAX_GUESTS: usize = 1_000;

/// The damage of an outage. `Display` gives `pve-02 was reset; VM 102 was down for 2 min`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    pub nodes: BTreeMap<NodeName, NodeRestart>,
    /// By name, such as `VM 102 "db"`.
    pub guests: BTreeMap<String, Downtime>,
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
            let sum = match (self.guests.get(guest).copied(), *downtime) {
                (Some(Downtime::Ms(one)), Downtime::Ms(other)) => {
                    Downtime::Ms(one.saturating_add(other))
                }
                (
                    Some(Downtime::Ms(one) | Downtime::AtMostMs(one)),
                    Downtime::Ms(other) | Downtime::AtMostMs(other),
                ) => Downtime::AtMostMs(one.saturating_add(other)),
                (_, later) => later,
            };
            self.guests.insert(guest.clone(), sum);
        }
    }

    /// Adds what another fault of the same time has observed.
    pub(super) fn include(&mut self, other: &Self) {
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

    fn node_clause(&self, restart: NodeRestart) -> Option<String> {
        let nodes = self.nodes.iter().filter(|(_, how)| **how == restart);
        let nodes: Vec<&NodeName> = nodes.map(|(node, _)| node).collect();
        let what = match (restart, nodes.len()) {
            (_, 0) => return None,
            (NodeRestart::Reset, 1) => "was reset",
            (NodeRestart::Reset, _) => "were reset",
            (NodeRestart::Unexplained, _) => "restarted",
        };
        Some(format!("{} {what}", listed(nodes)))
    }

    fn guest_clauses(&self) -> [Option<String>; 2] {
        let (mut back, mut down) = (Vec::new(), Vec::new());
        let (mut longest_ms, mut times) = (0, BTreeSet::new());
        for (guest, downtime) in &self.guests {
            let (ms, exact) = match *downtime {
                Downtime::Ms(ms) => (ms, Some(lasting(ms))),
                Downtime::AtMostMs(ms) => (ms, None),
                Downtime::Ongoing => {
                    down.push(guest);
                    continue;
                }
            };
            back.push(guest);
            times.insert(exact);
            longest_ms = ms.max(longest_ms);
        }
        let time = match times.pop_first() {
            Some(Some(time)) if times.is_empty() => time,
            // `lasting` rounds down.
            _ => format!(
                "up to {}",
                lasting(longest_ms.saturating_add(59_999) / 60_000 * 60_000)
            ),
        };
        [
            named(&back, "was", "were").map(|who| format!("{who} down for {time}")),
            named(&down, "has", "have").map(|who| format!("{who} not been seen running since")),
        ]
    }
}

fn named(guests: &[&String], one: &str, many: &str) -> Option<String> {
    match guests {
        [] => None,
        [guest] => Some(format!("{guest} {one}")),
        _ => Some(format!(
            "{} {many}",
            state::Guest::name_some(guests, guests.len())
        )),
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = [NodeRestart::Reset, NodeRestart::Unexplained].map(|how| self.node_clause(how));
        let clauses = nodes.into_iter().chain(self.guest_clauses());
        f.write_str(&Vec::from_iter(clauses.flatten()).join("; "))
    }
}

/// A node's absence, from its last report on.
#[derive(Debug, Clone)]
struct Absence {
    boot_id: String,
    heard_ms: u64,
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
            let old_boot = before.get(name).filter(|old| old.seen.boot_id != *boot_id);
            let is_speaking = node.is_speaking(now);
            let last = old_boot.or((!is_speaking).then_some(node));
            if !self.absent.contains_key(name)
                && let Some(absence) =
                    last.and_then(|last| Absence::after(scene.cluster, last, now, predictions))
            {
                self.absent.insert(name.clone(), absence);
            }
            if is_speaking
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
            absence.find_guests(name, scene);
        }
        resets
    }

    /// The cost of the restarts of these nodes since the given time.
    pub(super) fn cost(&self, nodes: &BTreeSet<&NodeName>, since_unix_ms: i64) -> Cost {
        let mut cost = Cost::default();
        for (name, absence) in &self.restarted {
            if nodes.contains(name) && absence.booted_unix_ms >= Some(since_unix_ms) {
                cost.nodes.insert(name.clone(), absence.restart);
                cost.guests.extend(absence.guests.values().cloned());
            }
        }
        cost
    }
}

impl Absence {
    /// Returns `None` if the node never reported, or announced its shutdown.
    fn after(
        cluster: &Cluster,
        last: &Node,
        now: Now,
        predictions: &[&Prediction],
    ) -> Option<Self> {
        let heard_ms = last.seen.heard_at_ms?;
        if last.seen.boot_id.is_empty() || last.going_down().is_some() {
            return None;
        }
        let ago_ms = now.mono_ms.saturating_sub(heard_ms);
        let then = Now {
            mono_ms: heard_ms,
            unix_ms: now.unix_ms.saturating_sub_unsigned(ago_ms),
        };
        let last = FreshNode {
            cluster,
            node: last,
            now: then,
        };
        let here = last.guests().into_iter().flat_map(|guests| &guests.here);
        let running = here.filter(|guest| guest.running == Some(true));
        let guests = running.map(|guest| {
            let name = state::Guest::new(last.name(), guest).to_string();
            (guest.id, (name, Downtime::Ongoing))
        });
        let was_predicted = predictions
            .iter()
            .any(|prediction| prediction.is_due(last.name(), then.unix_ms));
        Some(Self {
            boot_id: last.node.seen.boot_id.clone(),
            heard_ms,
            restart: if was_predicted || is_reset_due(&last) {
                NodeRestart::Reset
            } else {
                NodeRestart::Unexplained
            },
            booted_unix_ms: None,
            guests: guests.take(MAX_GUESTS).collect(),
        })
    }

    /// Ends the downtime of the guests that a node reports as running.
    fn find_guests(&mut self, name: &NodeName, scene: &Scene<'_>) {
        let is_down = |(_, downtime): &(String, Downtime)| *downtime == Downtime::Ongoing;
        if !self.guests.values().any(is_down) {
            return;
        }
        let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
        let id = nodelist(&nodes).and_then(|(_, conf)| id_of(conf, name));
        // A guest that leaves a running member has migrated: only the agent is away.
        let has_migrated =
            self.booted_unix_ms.is_none() && id.and_then(|id| all_have(&nodes, id)) == Some(true);
        let ms = scene
            .now
            .mono_ms
            .saturating_sub(self.heard_ms)
            .cast_signed();
        let downtime = match self.restart {
            NodeRestart::Reset => Downtime::Ms(ms),
            NodeRestart::Unexplained => Downtime::AtMostMs(ms),
        };
        let reports = nodes.iter().filter_map(|node| {
            let held = node.node.held(Family::Guests)?;
            match &*held.fact {
                Fact::Guests(guests) if held.read_at_ms > self.heard_ms.cast_signed() => {
                    guests.known()
                }
                _ => None,
            }
        });
        let all = reports.flat_map(|guests| &guests.here);
        let running: Vec<&Guest> = all.filter(|guest| guest.running == Some(true)).collect();
        for guest in running {
            match self.guests.get_mut(&guest.id).filter(|one| is_down(one)) {
                Some(_) if has_migrated => drop(self.guests.remove(&guest.id)),
                Some((_, ongoing)) => *ongoing = downtime,
                None => {}
            }
        }
    }
}

/// Whether the node's watchdog was about to reset it at the time of this view.
fn is_reset_due(node: &FreshNode<'_>) -> bool {
    let (past, now) = (&node.node.past, node.now);
    let has_alarm = node
        .journal()
        .is_some_and(|journal| journal.standing().iter().any(|line| line.is_alarm()));
    let is_armed = node
        .ha()
        .is_some_and(|ha| ha.armed(node.name()) == Armed::Yes);
    let lost_for_ms = past
        .lost_quorum_ms
        .map(|lost_ms| now.mono_ms.saturating_sub(lost_ms));
    has_alarm || (is_armed && lost_for_ms.is_some_and(|ms| RESET_AFTER_MS.contains(&ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use facts::guests::{GuestKind, Guests};
    use facts::journal::{Journal, JournalEvent, Meaning};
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
            self.fixture.hearing("pve-02", ConnectionState::Silent);
            self.after_s(0);
        }

        fn boots(&mut self, running: &[u32]) {
            self.fixture
                .reboot("pve-02")
                .hearing("pve-02", ConnectionState::Connected);
            self.runs("pve-02", running);
        }

        fn cost(&self) -> String {
            let node = name("pve-02");
            self.watch.cost(&BTreeSet::from([&node]), 0).to_string()
        }
    }

    #[test]
    fn silence_without_a_boot_costs_nothing() {
        let mut watched = Watched::new();
        watched.goes_silent();
        watched.after_s(300);
        watched
            .fixture
            .hearing("pve-02", ConnectionState::Connected);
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
        expect![
            "pve-02 was reset; VM 102 was down for 2 min; VM 101 has not been seen running since"
        ]
        .assert_eq(&watched.cost());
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
