//! Derives everything else from the faults: states, what fails with each, and how severe that is.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};
use serde::{Deserialize, Serialize};

use super::{Health, State, Status, impact};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::fault::{Fault, Kind};
use crate::purpose::Purpose;
use crate::topology::{Failures, Need, PathState, PortFailure};
use crate::words;
use crate::world::Bond;

/// The time that everything on top of a card needs to recover after its reset.
const RETURNS_MS: i64 = 60_000;

/// The severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Worth knowing, but notifies nobody.
    Info,
    /// Something is worse than it should be; nothing has stopped.
    Warning,
    /// Guests, quorum or a node are lost, or the next failure loses them.
    Critical,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        })
    }
}

/// What a fault does to the traffic of its own interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    Harmless,
    /// Nothing yet, but it would spoil a failover.
    Latent,
    Impairs,
    /// It passes now, but has lately been cut.
    Interrupts,
    /// Its bond has taken the port out of use. If too few are left, that is a fault of the bond.
    Idles,
    Stops(PortFailure),
}

impl Effect {
    fn of(kind: &Kind) -> Self {
        match kind {
            Kind::Errors(errors) if errors.are_rare => Self::Harmless,
            Kind::Unmonitored => Self::Latent,
            Kind::Flaps { .. } => Self::Interrupts,
            Kind::Hung(hang) => match hang.reset_ago_ms {
                None => Self::Stops(PortFailure::NoTraffic),
                Some(..RETURNS_MS) => Self::Interrupts,
                Some(_) => Self::Impairs,
            },
            Kind::LacksPorts(count) if count.is_enough() => Self::Impairs,
            Kind::PortUnanswered(_) | Kind::Churned { .. } => Self::Idles,
            Kind::NoLink { .. } | Kind::LacksPorts(_) => Self::Stops(PortFailure::NoCarrier),
            Kind::HalfDuplex
            | Kind::Errors(_)
            | Kind::Overflows { .. }
            | Kind::Slow { .. }
            | Kind::FailsOver(_)
            | Kind::BondUnanswered { .. }
            | Kind::LacpSplit { .. } => Self::Impairs,
        }
    }

    fn state(self) -> State {
        match self {
            Self::Harmless | Self::Latent => State::Working,
            Self::Impairs | Self::Interrupts => State::Degraded,
            Self::Idles | Self::Stops(_) => State::Broken,
        }
    }
}

/// A fault with its consequences.
#[derive(Debug)]
pub struct Problem<'a> {
    pub fault: &'a Fault,
    pub severity: Severity,
    /// The elements at which it shows. Whatever explains all of them is its cause.
    pub shows_at: BTreeSet<Element>,
    /// The elements whose trouble it explains.
    pub explains: BTreeSet<Element>,
    /// The needs of its node that it leaves without a path.
    pub lost_needs: Vec<&'a Need>,
}

/// Returns the ports that keep their link and pass nothing. The graph alone takes them for working.
pub(super) fn mute_ports(faults: &[Fault]) -> Failures {
    let mut failures = Failures::default();
    for Fault {
        at: (node, port),
        kind,
        ..
    } in faults
    {
        if Effect::of(kind) == Effect::Stops(PortFailure::NoTraffic) {
            failures.fail(node, port, PortFailure::NoTraffic);
        }
    }
    failures
}

/// For each interface of each node, the places of the faults that touch it.
pub(super) type FaultIndex = BTreeMap<NodeName, BTreeMap<IfaceName, Vec<usize>>>;

pub(super) fn index(faults: &[Fault]) -> FaultIndex {
    let mut index = FaultIndex::new();
    for (place, fault) in faults.iter().enumerate() {
        let (node, interface) = &fault.at;
        let own = index.entry(node.clone()).or_default();
        for name in fault.ports().into_iter().chain([interface]) {
            own.entry(name.clone()).or_default().push(place);
        }
    }
    index
}

impl Health<'_> {
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    pub fn faults_at(
        &self,
        node: &NodeName,
        interface: &IfaceName,
    ) -> impl Iterator<Item = &Fault> {
        self.faults_touching(node, interface)
            .filter(move |fault| fault.at.1 == *interface)
    }

    /// Returns the faults of an interface, and those of its bond that show at it.
    fn faults_touching(
        &self,
        node: &NodeName,
        interface: &IfaceName,
    ) -> impl Iterator<Item = &Fault> {
        let places = self
            .faults_by_interface
            .get(node)
            .and_then(|own| own.get(interface));
        places
            .into_iter()
            .flatten()
            .filter_map(|place| self.faults.get(*place))
    }

    /// Works out what one of the [`Self::faults`] does to the cluster.
    pub fn problem<'h>(&'h self, fault: &'h Fault) -> Problem<'h> {
        let (name, interface) = &fault.at;
        let mut problem = Problem {
            fault,
            severity: Severity::Info,
            shows_at: BTreeSet::new(),
            explains: BTreeSet::new(),
            lost_needs: Vec::new(),
        };
        for port in fault.ports() {
            problem
                .shows_at
                .insert(Element::Iface(name.clone(), port.clone()));
        }
        if problem.shows_at.is_empty() {
            problem.shows_at.insert(fault.element());
        }

        let effect = Effect::of(&fault.kind);
        let node = self
            .world
            .node(name)
            .filter(|node| self.world.is_in_use(node.node, interface));
        let Some(node) = node.filter(|_| effect != Effect::Harmless) else {
            return problem;
        };
        problem.severity = Severity::Warning;

        // A bond that lacks a port is not the cause of that port's own faults.
        if effect != Effect::Latent && !matches!(fault.kind, Kind::LacksPorts(_)) {
            problem.explains.clone_from(&problem.shows_at);
        }
        match effect {
            Effect::Harmless | Effect::Latent | Effect::Impairs | Effect::Idles => {}
            Effect::Interrupts => problem
                .explains
                .extend(impact::of_interface(node, interface)),
            Effect::Stops(failure) => self.add_losses(node, failure, &mut problem),
        }
        problem
    }

    /// Adds what stops together with the problem's interface.
    fn add_losses<'h>(
        &'h self,
        node: &FreshNode<'_>,
        failure: PortFailure,
        problem: &mut Problem<'h>,
    ) {
        let (name, interface) = &problem.fault.at;
        problem
            .explains
            .extend(impact::of_interface(node, interface));

        // Failing a bond itself would also fail a bridge that has another way out.
        let mut failures = Failures::default();
        for port in Bond::find(node, interface)
            .iter()
            .flat_map(|bond| &bond.ports)
        {
            failures.fail(name, &port.name, failure);
        }
        if failures.interfaces.is_empty() {
            failures.fail(name, interface, failure);
        }

        let graph = &self.world.graph;
        let mut rings = self.needs_of(name).filter(|need| is_ring(need));
        let keeps_a_ring =
            rings.any(|ring| graph.state_after(name, ring, &failures) == PathState::Up);
        for effect in graph.evaluate(&failures) {
            let still_works = effect.after == PathState::Up && effect.lost_peers.is_empty();
            if effect.node != name || still_works {
                continue;
            }

            // A need whose state is unknown raises the severity too.
            if effect.need.is_vital() || (is_ring(effect.need) && !keeps_a_ring) {
                problem.severity = Severity::Critical;
            }
            if effect.after == PathState::Down {
                problem
                    .explains
                    .extend(impact::of_need(node, name, effect.need));
                problem.lost_needs.push(effect.need);
            }
        }

        // Without these readings, the needs of guests are unknown, so assume the worst.
        if node.guests().is_none() || node.links().is_none() {
            problem.severity = Severity::Critical;
        }
    }

    /// Lowers the `status` of a port or bond by its faults.
    pub(super) fn apply_faults(&self, node: &NodeName, interface: &IfaceName, status: &mut Status) {
        for fault in self.faults_touching(node, interface) {
            // A fault of both a bond and its ports is named only where it adds something.
            let state = Effect::of(&fault.kind).state();
            if state == State::Working || (state <= status.state && !fault.ports().is_empty()) {
                continue;
            }

            let mut part = Status::new(
                state,
                format!("{} {}", fault.at.1, words::predicate(&fault.kind)),
            );
            if let Kind::NoLink {
                driver_error: Some(line),
                ..
            } = &fault.kind
            {
                part.include(Status::new(state, line).read_from(node, Family::Journal));
            }
            if let Some((witness, family)) = fault.witnesses.first() {
                part = part.read_from(witness, *family);
            }
            status.include(part);
        }
    }
}

fn is_ring(need: &Need) -> bool {
    matches!(need.purpose, Purpose::Corosync(_))
}
