//! All problems seen across collector restarts, compared with what really happened to the cables.

use std::collections::{BTreeMap, BTreeSet};

use alerts::problem::{FindingRecord, RecordId};
use facts::network::bond::MiiStatus;
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::element::Element;
use health::world::delay::Delay;
use judge::rule::RuleId;
use judge::rule::names::BOND_DEGRADED as RULE;
use site::{Node, Simulator};

use crate::cluster::keeper::URGENT_RULE_INTERVAL_MS;
use crate::cluster::keeper::view::ClusterView;
use crate::simulation::START_UNIX_MS;
use crate::simulation::collector::node_name;

/// The number of bonds per node. Each has two ports.
pub(super) const BONDS: usize = 2;
/// How long a problem must be gone before its problem closes.
const CALM_MS: u64 = 30_000;
const RETURN_MS: i64 = 600_000;
/// The most that the collector's view may lag behind a connected node, because of missed heartbeats
/// and messages in flight.
const MAX_LAG_MS: u64 = 15_000;

type Key = (RuleId, Element);

/// For each bond, the times at which its second cable was pulled and plugged in, in turn.
#[derive(Debug, Default)]
pub(super) struct Cables(BTreeMap<Element, Vec<u64>>);

impl Cables {
    pub(super) fn toggle(&mut self, site: &mut Simulator, node: Node, bond: usize) {
        let action = match self.is_pulled(node, bond) {
            true => "mended",
            false => "cut",
        };
        let line = format!("cable {node}/eno{} {action}", 2 * bond + 1);
        site.play(&line).unwrap();
        self.0
            .entry(thing(node, bond))
            .or_default()
            .push(site.now_ms());
    }

    pub(super) fn is_pulled(&self, node: Node, bond: usize) -> bool {
        self.degraded_bonds().contains(&thing(node, bond))
    }

    pub(super) fn degraded_bonds(&self) -> BTreeSet<Element> {
        let pulled = self.0.iter().filter(|(_, times)| times.len() % 2 == 1);
        pulled.map(|(bond, _)| bond.clone()).collect()
    }

    /// Returns the longest continuous time in this interval for which the bond's cable was pulled.
    fn longest_pull_ms(&self, bond: &Element, from_ms: u64, to_ms: u64) -> u64 {
        let mut longest_ms = 0;
        for pull in self
            .0
            .get(bond)
            .into_iter()
            .flat_map(|times| times.chunks(2))
        {
            let end_ms = pull.get(1).map_or(to_ms, |end_ms| to_ms.min(*end_ms));
            longest_ms = longest_ms.max(end_ms.saturating_sub(pull[0].max(from_ms)));
        }
        longest_ms
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    seed: u64,
    numbers: BTreeMap<RecordId, Key>,
    /// The last problem of each subject, and when it closed.
    last: BTreeMap<Key, (RecordId, Option<i64>)>,
    /// For each bond, the time since which it has had a port down with no problem and no pending
    /// write.
    unreported_since_ms: BTreeMap<Element, u64>,
}

impl History {
    pub(super) fn of(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// The total number of problems seen.
    pub(super) fn problems(&self) -> usize {
        self.numbers.len()
    }

    /// Records that the stored problems cannot be seen.
    pub(super) fn blind(&mut self) {
        self.unreported_since_ms.clear();
    }

    pub(super) fn look(&mut self, view: &ClusterView, cables: &Cables, now_ms: u64) {
        let mut open = BTreeSet::new();
        for problem in view.problems.open() {
            let key = (problem.rule, problem.subject.clone());
            assert!(
                open.insert(key),
                "seed {}: two are open: {problem:?}",
                self.seed
            );
        }
        for problem in view.problems.open().chain(view.problems.closed()) {
            self.meet(problem, cables);
        }
        self.check_reported(view, now_ms);
    }

    fn meet(&mut self, problem: &FindingRecord, cables: &Cables) {
        let (seed, number) = (self.seed, problem.id);
        let key = (problem.rule, problem.subject.clone());
        let before = self.numbers.entry(number).or_insert_with(|| key.clone());
        assert_eq!(
            *before, key,
            "seed {seed}: the number {number} was given twice"
        );
        if let Some((last, over)) = self.last.get(&key) {
            let is_late = over.is_some_and(|over| problem.opened_unix_ms - over >= RETURN_MS);
            assert!(
                *last == number || is_late || *last > number,
                "seed {seed}: {key:?} was {last}, over at {over:?}, and is {number}"
            );
            if *last > number {
                return;
            }
        }
        let seen = (number, problem.closed_unix_ms);
        let before = self.last.insert(key, seen);
        if let Some(over) = problem.closed_unix_ms
            && before != Some(seen)
        {
            self.check_over(problem, (over - START_UNIX_MS).cast_unsigned(), cables);
        }
    }

    /// Checks that the problem did not close while the cable was still pulled.
    fn check_over(&self, problem: &FindingRecord, over_ms: u64, cables: &Cables) {
        if problem.rule != RULE {
            return;
        }
        let calm_ms = over_ms.saturating_sub(CALM_MS);
        let down_ms = cables.longest_pull_ms(&problem.subject, calm_ms, over_ms);
        assert!(
            down_ms <= MAX_LAG_MS,
            "seed {}: over at {over_ms}, and down for {down_ms} ms just before: {problem:?}",
            self.seed
        );
    }

    /// Checks that every visible fault has a problem, once the rules have run and no ledger write
    /// is pending.
    fn check_reported(&mut self, view: &ClusterView, now_ms: u64) {
        let open = open_bonds(view);
        let shown = if view.steps_waiting == 0 {
            shown_down(view)
        } else {
            BTreeSet::new()
        };
        self.unreported_since_ms
            .retain(|thing, _| shown.contains(thing) && !open.contains(thing));
        for thing in shown.difference(&open) {
            let since_ms = *self
                .unreported_since_ms
                .entry(thing.clone())
                .or_insert(now_ms);
            assert!(
                now_ms - since_ms <= Delay::CONFIRM.ms() + URGENT_RULE_INTERVAL_MS + 1_000,
                "seed {}: {thing:?} is shown as degraded since {since_ms}, and no problem is open at {now_ms}",
                self.seed
            );
        }
    }
}

/// The bonds with an open problem.
pub(super) fn open_bonds(view: &ClusterView) -> BTreeSet<Element> {
    let open = view.problems.open();
    let open = open.filter(|problem| problem.rule == RULE);
    open.map(|problem| problem.subject.clone()).collect()
}

/// The bonds of connected nodes that the collector shows with a port down.
fn shown_down(view: &ClusterView) -> BTreeSet<Element> {
    let connected = view.nodes.iter();
    let connected = connected.filter(|(_, node)| node.connection == ConnectionState::Connected);
    let mut down = BTreeSet::new();
    for (name, node) in connected {
        let Some(aged) = node.facts.get(&Family::Bonds) else {
            continue;
        };
        let Fact::Bonds(reading) = &*aged.fact else {
            continue;
        };
        for bond in reading.known().into_iter().flatten() {
            let is_down = |status: &MiiStatus| *status != MiiStatus::Up;
            if bond
                .slaves
                .iter()
                .any(|port| port.mii_status.as_ref().is_some_and(is_down))
            {
                down.insert(Element::Iface(name.clone(), bond.name.clone()));
            }
        }
    }
    down
}

fn thing(node: Node, bond: usize) -> Element {
    let name = facts::name::IfaceName::new(format!("bond{bond}"));
    Element::Iface(node_name(node), name.unwrap())
}
