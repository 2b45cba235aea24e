//! Derives everything else from the faults: states, what fails with each, and how severe that is.
//!
//! A detector knows only what is wrong at one place. The same dead port can be unused, cost a bond
//! its spare, or cut off guests. So severity follows from the harm, which this module finds by
//! taking the element out of the graph. It also records where each fault shows and what fails with
//! it. One finding is the cause of another if it takes down all that the other shows at.

// A new kind of fault must not get the consequences of others unnoticed.
#![warn(clippy::wildcard_enum_match_arm)]

mod card;
mod describe;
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

use super::{ExplainedBy, Finding, Health, State, Status};
use crate::cluster::settings::{Setting, SettingChange};
use crate::element::Element;
use crate::fault::{Effect, Fault, Kind, LinkFault, OwnFault, Properties, Seen};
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

/// A finding while it is worked out, with what only that work needs.
struct Spread<'a> {
    fault: &'a Fault,
    properties: Properties,
    found: Finding,
    /// The needs that it leaves without a path or a server.
    lost_needs: Vec<(&'a NodeName, &'a Need)>,
    /// The needs that still work, but worse.
    impaired_needs: Vec<(&'a NodeName, &'a Need)>,
    /// The node's other ports without which it would do less harm. It stands for their faults too.
    together_with: BTreeSet<&'a IfaceName>,
    /// The resets that it is about to cause.
    resets: Vec<Reset>,
}

impl<'a> Spread<'a> {
    /// Adds elements that fail with it. It explains the faults that show only at those.
    fn take_down(&mut self, elements: impl IntoIterator<Item = Element>) {
        self.found.effects.extend(elements);
    }

    /// Takes down a need, and leaves it without a path or a server.
    fn lose(&mut self, node: &'a NodeName, need: &'a Need) {
        self.take_down([need.on(node)]);
        self.lost_needs.push((node, need));
    }

    fn suffering_needs(&self) -> Vec<(&'a NodeName, &'a Need)> {
        [self.lost_needs.as_slice(), &self.impaired_needs].concat()
    }

    fn affect<'n>(&mut self, nodes: impl IntoIterator<Item = &'n NodeName>) {
        self.found.nodes.extend(nodes.into_iter().cloned());
    }

    /// Makes a fault that takes down all these elements the cause of this one.
    fn show_at(&mut self, elements: impl IntoIterator<Item = Element>) {
        self.found.explained_by = ExplainedBy::loss_of(elements);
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
                && fault.properties().effect == Effect::Cuts(PortFailure::NoTraffic)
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

    /// Works out what one of the [`Self::faults`] does to the cluster. The finding has no rule yet.
    pub fn finding(&self, fault: &Fault) -> Finding {
        self.describe(self.follow(fault))
    }

    /// Returns the finding under which a fault is reported. `None` if it only shows as a state.
    pub fn reported_finding(&self, fault: &Fault) -> Option<Finding> {
        let spread = self.follow(fault);
        let (properties, suffering) = (spread.properties, spread.suffering_needs());
        let rule = properties.rule?;
        let mut found = self.describe(spread).named(rule);
        found.is_symptom = matches!(properties.seen, Seen::Symptom | Seen::Spike);
        found.waited_ms = properties.waited_ms;
        if properties.seen != Seen::Change {
            found.changes = self.suspect_changes(fault, &found, &suffering);
        }
        Some(found)
    }

    /// Returns the changed settings that can have caused a fault.
    fn suspect_changes(
        &self,
        fault: &Fault,
        found: &Finding,
        suffering: &[(&NodeName, &Need)],
    ) -> Vec<(NodeName, SettingChange)> {
        let is_of_votes = matches!(fault.kind, Kind::Presence(_) | Kind::Quorum(_));

        let mut changes = Vec::new();
        for name in &found.nodes {
            let suffers = |need: &Need| {
                let element = need.on(name);
                suffering.contains(&(name, need))
                    || (is_of_votes && need.is_corosync())
                    || found.elements().any(|it| *it == element)
                    || self.faults_on(&element).any(|(other, _)| other == fault)
            };

            for change in &self.world.cluster.past(name).changes {
                let changed = change.interface();
                let uses_it = |need: &&Need| changed.as_ref().is_some_and(|it| need.uses(it));
                let users = Vec::from_iter(self.needs_of(name).filter(uses_it));
                let is_on_path = users.iter().any(|need| suffers(need))
                    || changed.is_some_and(|it| fault.at.interface() == Some((name, &it)));

                let is_suspect = if change.setting == Setting::Version {
                    is_of_votes || matches!(fault.kind, Kind::Watchdog(_))
                } else if found.is_symptom {
                    is_on_path
                } else {
                    // Routes also change because an interface or an address has gone. Another change can
                    // have taken the interface off its path.
                    let is_route = matches!(change.setting, Setting::Route | Setting::Gateway);
                    !is_route && (is_on_path || users.is_empty())
                };
                if is_suspect {
                    changes.push((name.clone(), change.clone()));
                }
            }
        }
        changes
    }

    fn follow<'h>(&'h self, fault: &'h Fault) -> Spread<'h> {
        let properties = fault.properties();
        let mut spread = Spread {
            fault,
            properties,
            found: Finding {
                delay: properties.delay,
                values: fault.magnitudes(),
                can_be_spike: properties.seen == Seen::Spike,
                is_plain_outage: properties.seen == Seen::Outage,
                last_event_ms: fault.last_event_ms,
                remembered: fault.remembered.iter().cloned().collect(),
                ..Finding::new(Severity::Info, fault.at.clone(), "")
            },
            lost_needs: Vec::new(),
            impaired_needs: Vec::new(),
            together_with: BTreeSet::new(),
            resets: Vec::new(),
        };
        let effect = properties.effect;
        if effect.matters() {
            spread.found.severity = Severity::Warning;
        }
        self.spread(effect, &mut spread);
        self.join_cut_links(&mut spread);
        self.add_connections(&mut spread.found.effects);

        // Guests can lose everything behind an element that is only degraded itself.
        let is_severe = spread.found.severity == Severity::Critical
            && matches!(fault.kind, Kind::Network(_) | Kind::Loop(_));
        if is_severe || effect.state() == State::Broken || !spread.lost_needs.is_empty() {
            let mut lost = Vec::from_iter(spread.found.effects.iter().cloned());
            lost.push(fault.at.clone());
            for (node, need) in &spread.lost_needs {
                lost.push(need.on(node));
            }
            spread.found.news.hurt = self.hurt_by(&lost);
        }

        let loses_vital_need = spread.lost_needs.iter().any(|(_, need)| need.is_vital());
        if loses_vital_need || !spread.found.news.hurt.is_empty() {
            spread.found.severity = Severity::Critical;
        }
        for (_, need) in &spread.impaired_needs {
            spread.found.troubled_guests.extend(&need.guests);
        }
        spread.found.stakes = self.stakes(&spread);
        spread
    }

    /// Lowers the `status` of a port or bond by its own faults, which all its traffic suffers.
    pub(super) fn apply_link_faults(&self, element: &Element, status: &mut Status) {
        for (fault, state) in self.faults_on(element) {
            let Kind::Link(kind) = &fault.kind else {
                continue;
            };

            // A fault of both a bond and its ports is named only where it adds something.
            if state > status.state || kind.ports().is_empty() {
                status.include(status_of(&self.world, fault, state));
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
            // The evidence of a broken element says more than its lost probes.
            let adds_nothing = fault.properties().effect == Effect::Drops
                && (status.is_absent || status.state == State::Broken);
            if adds_nothing || matches!(fault.kind, Kind::Link(_)) {
                continue;
            }

            let part = status_of(&self.world, fault, state);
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

fn status_of(world: &World<'_>, fault: &Fault, state: State) -> Status {
    Status::new(state, words::describe(world, fault).clause)
}
