//! All incidents seen across collector restarts, compared with what really happened to the cables.

use std::collections::{BTreeMap, BTreeSet};

use collector::keeper::URGENT_RULE_INTERVAL_MS;
use collector::keeper::view::ClusterView;
use facts::bond::MiiStatus;
use facts::report::{Fact, Family};
use model::finding::{SETTLES_MS, Thing};
use model::fleet::Hearing;
use model::incident::{Incident, Number};
use model::rule::RuleId;
use model::rule::bond_degraded::RULE;
use quorate_collector as collector;

use super::node::{BONDS, Node};

/// How long a problem must be gone before its incident closes.
const CALM_MS: u64 = 30_000;
const RETURN_MS: i64 = 600_000;
/// The most that the collector's view may lag behind a connected node, because of missed heartbeats
/// and messages in flight.
const MAX_LAG_MS: u64 = 15_000;

type Key = (RuleId, Thing);

#[derive(Debug, Default)]
pub(crate) struct History {
    seed: u64,
    numbers: BTreeMap<Number, Key>,
    /// The last incident of each subject, and when it closed.
    last: BTreeMap<Key, (Number, Option<i64>)>,
    /// For each bond, the time since which it has had a port down with no incident and no pending
    /// write.
    unreported_since_ms: BTreeMap<Thing, u64>,
}

impl History {
    pub(crate) fn of(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// The total number of incidents seen.
    pub(crate) fn incidents(&self) -> u64 {
        self.numbers.len() as u64
    }

    /// Records that the stored incidents cannot be seen.
    pub(crate) fn blind(&mut self) {
        self.unreported_since_ms.clear();
    }

    pub(crate) fn look(&mut self, view: &ClusterView, nodes: &[Node], now_ms: u64) {
        let mut open = BTreeSet::new();
        for incident in view.incidents.open() {
            let key = (incident.rule, incident.subject.clone());
            assert!(
                open.insert(key),
                "seed {}: two are open: {incident:?}",
                self.seed
            );
        }
        for incident in view.incidents.open().chain(view.incidents.closed()) {
            self.meet(incident, nodes);
        }
        self.check_reported(view, now_ms);
    }

    fn meet(&mut self, incident: &Incident, nodes: &[Node]) {
        let (seed, number) = (self.seed, incident.number);
        let key = (incident.rule, incident.subject.clone());
        let before = self.numbers.entry(number).or_insert_with(|| key.clone());
        assert_eq!(
            *before, key,
            "seed {seed}: the number {number} was given twice"
        );
        if let Some((last, over)) = self.last.get(&key) {
            let is_late = over.is_some_and(|over| incident.opened_unix_ms - over >= RETURN_MS);
            assert!(
                *last == number || is_late || *last > number,
                "seed {seed}: {key:?} was {last}, over at {over:?}, and is {number}"
            );
            if *last > number {
                return;
            }
        }
        let seen = (number, incident.closed_unix_ms);
        let before = self.last.insert(key, seen);
        if let Some(over) = incident.closed_unix_ms
            && before != Some(seen)
        {
            self.check_over(incident, over.cast_unsigned(), nodes);
        }
    }

    /// Checks that the incident did not close while the cable was still pulled.
    fn check_over(&self, incident: &Incident, over_ms: u64, nodes: &[Node]) {
        let Some((node, bond)) = bond_of(incident, nodes) else {
            return;
        };
        let calm_ms = over_ms.saturating_sub(CALM_MS);
        let down_ms = node.longest_down_ms(bond, calm_ms, over_ms);
        assert!(
            down_ms <= MAX_LAG_MS,
            "seed {}: over at {over_ms}, and down for {down_ms} ms just before: {incident:?}",
            self.seed
        );
    }

    /// Checks that every visible fault has an incident, once the rules have run and no ledger write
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
                now_ms - since_ms <= SETTLES_MS + URGENT_RULE_INTERVAL_MS + 1_000,
                "seed {}: {thing:?} is shown as degraded since {since_ms}, and no incident is open at {now_ms}",
                self.seed
            );
        }
    }
}

/// The bonds with an open incident.
pub(crate) fn open_bonds(view: &ClusterView) -> BTreeSet<Thing> {
    let open = view.incidents.open();
    let open = open.filter(|incident| incident.rule == RULE);
    open.map(|incident| incident.subject.clone()).collect()
}

/// The bonds that have a port down.
pub(crate) fn down_bonds(nodes: &[Node]) -> BTreeSet<Thing> {
    let all = nodes
        .iter()
        .flat_map(|node| (0..BONDS).map(move |bond| (node, bond)));
    let down = all.filter(|(node, bond)| node.is_down(*bond));
    down.map(|(node, bond)| thing(node, bond)).collect()
}

/// The bonds of connected nodes that the collector shows with a port down.
fn shown_down(view: &ClusterView) -> BTreeSet<Thing> {
    let connected = view.nodes.iter();
    let connected = connected.filter(|(_, node)| node.hearing == Hearing::Connected);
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
                down.insert(Thing::Iface(name.clone(), bond.name.clone()));
            }
        }
    }
    down
}

fn thing(node: &Node, bond: usize) -> Thing {
    let name = format!("bond{bond}");
    Thing::Iface(
        node.name.clone(),
        facts::name::IfaceName::new(name).unwrap(),
    )
}

fn bond_of<'a>(incident: &Incident, nodes: &'a [Node]) -> Option<(&'a Node, usize)> {
    let mut all = nodes
        .iter()
        .flat_map(|node| (0..BONDS).map(move |bond| (node, bond)));
    let is_match = |(node, bond): &(&Node, usize)| thing(node, *bond) == incident.subject;
    all.find(is_match).filter(|_| incident.rule == RULE)
}
