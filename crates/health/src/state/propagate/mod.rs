//! Derives everything else from the faults: states, what fails with each, and how severe that is.

mod card;
mod effect;
mod host;
mod loss;
mod network;
mod path;
mod presence;
mod spread;
mod stakes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;
use serde::{Deserialize, Serialize};

use super::{Health, HurtGuest, State, Status};
use crate::element::Element;
use crate::fault::{CephFault, Effect, Fault, Kind, LinkFault, OwnFault};
use crate::rule::RuleId;
use crate::topology::{Failures, Need, PortFailure};
use crate::words;
use crate::world::World;
use crate::world::reset::Reset;

pub use stakes::{Stake, Stakes};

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

/// A fault with its consequences.
#[derive(Debug)]
pub struct Consequences<'a> {
    pub fault: &'a Fault,
    pub severity: Severity,
    /// The elements at which it shows. Whatever explains all of them is its cause.
    pub shows_at: BTreeSet<Element>,
    /// The elements whose trouble it explains.
    pub explains: BTreeSet<Element>,
    /// The needs that it leaves without a path or a server.
    pub lost_needs: Vec<(&'a NodeName, &'a Need)>,
    /// The needs that still work, but worse.
    pub impaired_needs: Vec<(&'a NodeName, &'a Need)>,
    pub hurt: Vec<HurtGuest>,
    pub stakes: Stakes,
    /// The places at one of which it is, if only probes show it.
    pub suspects: BTreeSet<Element>,
    /// The element that must work before it is over, if the fault's own is too coarse for that.
    pub ends_with: Option<Element>,
    /// The node's other ports without which it would do less harm. It stands for their faults too.
    pub together_with: BTreeSet<&'a IfaceName>,
    /// The resets that it is about to cause.
    pub resets: Vec<Reset>,
    /// Whether its cause has just ended, so that it should pass by itself.
    pub is_recovering: bool,
    /// The nodes that suffer, unless the fault's element tells.
    pub nodes: BTreeSet<&'a NodeName>,
}

impl Consequences<'_> {
    /// Returns the name under which it is reported. `None` if it only shows as a state.
    pub fn rule(&self) -> Option<RuleId> {
        match &self.fault.kind {
            // A backup server can sleep between jobs.
            Kind::Storage(_) if self.lost_needs.is_empty() => None,
            // Ceph warns during each recovery, and `ceph health` is the place for that.
            Kind::Ceph(CephFault::Complains { .. }) if self.severity == Severity::Info => None,
            _ => self.fault.rule(),
        }
    }
}

/// The faults of one snapshot, and the elements whose state they lower.
#[derive(Debug, Clone, Default)]
pub(super) struct Found {
    faults: Vec<Fault>,
    /// For each element, the places of its faults, each with the state that it leaves.
    marks: BTreeMap<Element, Vec<(usize, State)>>,
    /// The ports that keep their link and pass nothing. The graph alone takes them for working.
    mute_ports: Failures,
    /// Whether some code that finds faults has panicked.
    is_incomplete: bool,
}

impl Found {
    pub(super) fn new(world: &World<'_>, faults: Vec<Fault>) -> Self {
        let mut found = Self::default();
        for fault in faults {
            for (element, state) in effect::marks(world, &fault) {
                found
                    .marks
                    .entry(element)
                    .or_default()
                    .push((found.faults.len(), state));
            }

            if let Some((node, port)) = fault.at.interface()
                && fault.kind.effect() == Effect::Cuts(PortFailure::NoTraffic)
            {
                found.mute_ports.fail(node, port, PortFailure::NoTraffic);
            }
            found.is_incomplete |= matches!(fault.kind, Kind::Own(OwnFault::Panicked { .. }));
            found.faults.push(fault);
        }
        found
    }
}

impl Health<'_> {
    pub fn faults(&self) -> &[Fault] {
        &self.found().faults
    }

    pub(crate) fn mute_ports(&self) -> &Failures {
        &self.found().mute_ports
    }

    /// Returns the faults that touch an element, each with the state that it leaves.
    pub fn faults_on(&self, element: &Element) -> impl Iterator<Item = (&Fault, State)> + use<'_> {
        let found = self.found();
        let marks = found.marks.get(element).into_iter().flatten();
        marks.filter_map(|(place, state)| Some((found.faults.get(*place)?, *state)))
    }

    /// Whether a fault breaks the element itself. Its other evidence then adds nothing.
    pub(super) fn has_breaking_fault(&self, element: &Element) -> bool {
        self.faults_on(element)
            .any(|(_, state)| state == State::Broken)
    }

    /// Works out what one of the [`Self::faults`] does to the cluster.
    pub fn problem<'h>(&'h self, fault: &'h Fault) -> Consequences<'h> {
        let mut problem = Consequences {
            fault,
            severity: Severity::Info,
            shows_at: BTreeSet::from([fault.at.clone()]),
            explains: BTreeSet::new(),
            lost_needs: Vec::new(),
            impaired_needs: Vec::new(),
            suspects: BTreeSet::new(),
            ends_with: None,
            hurt: Vec::new(),
            stakes: Stakes::new(),
            together_with: BTreeSet::new(),
            resets: Vec::new(),
            is_recovering: false,
            nodes: BTreeSet::new(),
        };
        let effect = fault.kind.effect();
        if effect.matters() {
            problem.severity = Severity::Warning;
        }
        self.spread(effect, &mut problem);
        self.join_cut_links(&mut problem);
        self.add_connections(&mut problem.explains);

        // Guests can lose everything behind an element that is only degraded itself.
        let is_severe = problem.severity == Severity::Critical
            && matches!(fault.kind, Kind::Network(_) | Kind::Loop(_));
        if is_severe || effect.state() == State::Broken || !problem.lost_needs.is_empty() {
            let mut lost = Vec::from_iter(problem.explains.iter().cloned());
            lost.push(fault.at.clone());
            for (node, need) in &problem.lost_needs {
                lost.push(need.on(node));
            }
            problem.hurt = self.hurt_by(&lost);
        }

        let loses_vital_need = problem.lost_needs.iter().any(|(_, need)| need.is_vital());
        if loses_vital_need || !problem.hurt.is_empty() {
            problem.severity = Severity::Critical;
        }
        problem.stakes = self.stakes(&problem);
        problem
    }

    /// Lowers the `status` of a port or bond by its own faults, which all its traffic suffers.
    pub(super) fn apply_link_faults(&self, element: &Element, status: &mut Status) {
        for (fault, state) in self.faults_on(element) {
            let Kind::Link(kind) = &fault.kind else {
                continue;
            };

            // A fault of both a bond and its ports is named only where it adds something.
            if state > status.state || kind.ports().is_empty() {
                status.include(status_of(fault, state));
            }
            if let LinkFault::NoLink {
                driver_error: Some(line),
                ..
            } = kind
            {
                status.add(state, line);
            }
        }
    }

    /// Lowers the `status` of an element by all other faults that touch it.
    pub(super) fn apply_faults(&self, element: &Element, status: &mut Status) {
        for (fault, state) in self.faults_on(element) {
            match fault.kind {
                Kind::Link(_) => continue,
                // The evidence of a broken element says it all.
                Kind::Path(_) | Kind::Knet(_) | Kind::Loop(_)
                    if status.is_absent || status.state == State::Broken =>
                {
                    continue;
                }
                _ => {}
            }

            let part = status_of(fault, state);
            if status.is_absent && fault.at == *element {
                *status = part;
            } else if !status.is_absent
                && !part
                    .evidence
                    .iter()
                    .all(|seen| status.evidence.contains(seen))
            {
                status.include(part);
            }
        }

        if self.found().is_incomplete && !status.is_absent && status.state < State::Unknown {
            status.add(State::Unknown, "a bug in Quorate can hide its problems");
        }
    }

    /// Lowers the `status` of a need by the faults of its VLANs.
    pub(super) fn apply_vlan_faults(&self, node: &NodeName, need: &Need, status: &mut Status) {
        for element in self.found().marks.keys() {
            if let Element::Vlan(owner, interface, vlan) = element
                && owner == node
                && need.uses_vlan(interface, *vlan)
            {
                self.apply_faults(element, status);
            }
        }
    }

    /// Returns a fault for each need that guests have lost, unless it `is_explained`.
    pub fn unexplained_harm(&self, is_explained: impl Fn(&Element) -> bool) -> Vec<Fault> {
        let mut faults = Vec::new();
        for node in &self.world.nodes {
            for need in self.needs_of(node.name()) {
                if need.guests.is_empty() || !self.can_be_broken(node, need) {
                    continue;
                }

                let at = need.on(node.name());
                let has_cause = self.has_breaking_fault(&at);
                if !has_cause && !is_explained(&at) && self.state(&at) == State::Broken {
                    let fault = Fault::new(at, Kind::Unexplained)
                        .seen_by([node.name()], Family::Links)
                        .seen_by([node.name()], Family::Guests);
                    faults.push(fault);
                }
            }
        }
        faults
    }
}

fn status_of(fault: &Fault, state: State) -> Status {
    Status::new(state, words::describe(fault).clause)
}
