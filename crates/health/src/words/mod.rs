//! Puts faults into words. The facts choose the step here, and no code reads a sentence.

mod boot;
mod card;
mod ceph;
mod change;
mod ha;
mod host;
mod knet;
mod link;
mod network;
mod news;
mod own;
mod path;
mod presence;
mod qdevice;
mod quorum;
mod rejoin;
mod setting;
mod storage;
mod time;
mod watchdog;

use std::collections::BTreeSet;
use std::fmt::Display;

use facts::name::{enumerated, first_few};

use crate::element::purpose::{self, Purpose};
use crate::fault::NETWORK_FILE;
use crate::fault::{ExitReason, Fault, Kind};
use crate::topology::Defect;
use crate::topology::Need;
use crate::world::World;
use facts::name::IfaceName;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;
use facts::text::counted;

/// The number of needs that a harm names.
const MAX_NEEDS: usize = 2;

pub use crate::element::vlan_set::VlanSet;
pub use crate::fault::Step;
pub use card::filter_step;
pub use change::describe as describe_change;
pub use host::symptom;
pub use news::{Attribution, Loss, News, PersonAction, describe_guests, same_on, step_line};
pub use own::unmatched_route;
pub use time::{
    clock, day, day_and_time, exact_time, format_duration, hour_and_minute, period, set_time_zone,
    time_of_day,
};
pub(crate) use watchdog::announce_resets;
pub use watchdog::describe as describe_stall;

/// Everything that a person reads about one fault, or about one objection to an action.
#[derive(Debug, Default)]
pub struct Words {
    pub news: News,
    /// The headline for a place that already names the node.
    pub clause: String,
    /// A short form of the readings that show the fault. Journal lines are verbatim.
    pub evidence: Vec<String>,
    /// The same, where the witnesses have read different things.
    pub readings: Vec<(NodeName, Family, String)>,
    /// The headline for its end, if that of its name is too general.
    pub recovery: String,
}

pub fn describe(world: &World<'_>, fault: &Fault) -> Words {
    match &fault.kind {
        Kind::Setting(kind) => setting::describe(world, &fault.at, kind),
        Kind::Network(kind) => network::describe(world, fault, kind),
        Kind::Path(kind) => path::describe(world, kind),
        Kind::Card(kind) => card::describe(&fault.at, kind),
        Kind::Knet(kind) => knet::describe(world, kind, &fault.witnesses),
        Kind::Loop(kind) => path::describe_loop(&fault.at, kind),
        Kind::Storage(kind) => storage::describe(world, &fault.at, kind),
        Kind::Ceph(kind) => ceph::describe(&fault.at, kind),
        Kind::Ha(kind) => ha::describe(&fault.at, kind),
        Kind::Qdevice(kind) => qdevice::describe(kind),
        Kind::Presence(kind) => presence::describe(&fault.at, kind),
        Kind::Quorum(kind) => quorum::describe(kind),
        Kind::Watchdog(kind) => watchdog::describe(&fault.at, kind),
        Kind::Host(kind) => host::describe(&fault.at, kind),
        Kind::Boot(kind) => boot::describe(world, &fault.at, kind),
        Kind::Start(kind) => boot::describe_start(&fault.at, kind),
        Kind::Rejoin(kind) => rejoin::describe(kind),
        Kind::Replication(kind) => storage::describe_replication(&fault.at, kind),
        Kind::Own(kind) => own::describe(&fault.at, kind),
        Kind::Unexplained => Words::new(format!(
            "{} is unreachable, for an unknown reason",
            fault.at
        ))
        .seen("no path works")
        .look(format!(
            "Follow its path with `quorate network {}`.",
            enumerated(fault.at.nodes())
        )),
        Kind::Link(kind) => link::describe(world, &fault.at, kind),
    }
}

/// Adds to the cause of a port's fault that further ports of its node had lost their links before.
pub(crate) fn with_further_ports(cause: &str, ports: &BTreeSet<&IfaceName>) -> String {
    format!("{cause}, after {}", enumerated(ports))
}

/// Describes the needs that are `lost`, or else those that are `impaired`. `None` if there are none.
pub(crate) fn harm_to_needs(
    lost: &[(&NodeName, &Need)],
    impaired: &[(&NodeName, &Need)],
) -> Option<(Loss, String)> {
    let mut needs = Vec::from_iter(if lost.is_empty() { impaired } else { lost });
    // One link of several is only redundancy, and so is a network in which no guest runs yet.
    let is_spare = |need: &Need| {
        need.is_corosync() || (need.purpose.is_guest_network() && need.guests.is_empty())
    };
    let mut loss = Loss::Redundancy;
    if needs.iter().any(|(_, need)| !is_spare(need)) {
        needs.retain(|(_, need)| !is_spare(need));
        loss = Loss::Service;
    }

    let nodes = BTreeSet::from_iter(needs.iter().map(|(node, _)| node));
    let purposes: BTreeSet<&Purpose> = needs.iter().map(|(_, need)| &need.purpose).collect();
    let names = purpose::names(purposes);
    let is = by_number(names.len(), "is", "are");
    let (what, nodes) = (first_few(names, MAX_NEEDS), listed(nodes));
    let guests = BTreeSet::from_iter(needs.iter().flat_map(|(_, need)| &need.guests));
    let harm = match (lost.is_empty(), guests.len()) {
        (false, _) => format!("{nodes} lost {what}"),
        (true, 0) => format!("{what} {is} unreliable on {nodes}"),
        (true, count) => format!(
            "{what} {is} unreliable for {} on {nodes}",
            counted(count, "guest")
        ),
    };
    (!needs.is_empty()).then_some((loss, harm))
}

/// Chooses the word that agrees with a number of things.
pub(crate) fn by_number<'w>(count: usize, one: &'w str, several: &'w str) -> &'w str {
    if count == 1 { one } else { several }
}

/// Names a port or bond with the switch ports of its cables: `pve-02 eno1 (sw-a port 3)`.
fn name_port(world: &World<'_>, node: &NodeName, interface: &IfaceName) -> String {
    let mut ends = Vec::new();
    for cabled in world.cabled_ports_below(node, interface) {
        ends.extend(cabled.switch.map(|switch| match cabled.switch_port {
            Some(number) => format!("{switch} port {number}"),
            None => switch,
        }));
    }
    ends.dedup();

    match ends.is_empty() {
        true => format!("{node} {interface}"),
        false => format!("{node} {interface} ({})", first_few(ends, 2)),
    }
}

impl Step {
    /// Returns a reload if the node's file undoes the `defect` and breaks nothing else. Otherwise the
    /// mistake can be in the file, and a reload would only apply it again.
    fn reload_or_look(
        world: &World<'_>,
        node: &NodeName,
        defect: Option<&Defect>,
        what: impl Display,
    ) -> Self {
        if !world.can_reload(node, defect) {
            return Self::Look(format!("Check {what} in {NETWORK_FILE} on {node}."));
        }
        Self::run(node, "ifreload -a")
    }
}

impl Words {
    pub fn new(cause: impl Into<String>) -> Self {
        let cause = cause.into();
        Self {
            clause: cause.clone(),
            news: cause.into(),
            ..Self::default()
        }
    }

    /// For a part whose own error message is the best cause that is known.
    fn failed(harm: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(message).harm(Loss::Part, harm)
    }

    /// Sets the kind of harm, where the cause already says who suffers.
    #[must_use]
    pub fn loses(self, loss: Loss) -> Self {
        self.harm(loss, String::new())
    }

    /// Says who suffers.
    #[must_use]
    pub fn harm(mut self, loss: Loss, sentence: impl Into<String>) -> Self {
        (self.news.loss, self.news.harm) = (loss, sentence.into());
        self.clause = self.news.headline().to_owned();
        self
    }

    fn in_short(mut self, clause: impl Into<String>) -> Self {
        self.clause = clause.into();
        self
    }

    /// Makes the reason why a daemon has exited the cause, if the journal has one.
    fn quoting(mut self, reason: Option<&ExitReason>) -> Self {
        let Some(ExitReason { node, line }) = reason else {
            return self;
        };
        let state = std::mem::replace(&mut self.news.cause, format!("{node} logs \"{line}\""));
        if self.news.harm.is_empty() {
            self.news.harm = state;
            self.news.loss = self.news.loss.min(Loss::Part);
        }
        self
    }

    fn seen(mut self, reading: impl Into<String>) -> Self {
        self.evidence.push(reading.into());
        self
    }

    fn seen_on(mut self, node: &NodeName, family: Family, reading: impl Into<String>) -> Self {
        self.readings.push((node.clone(), family, reading.into()));
        self
    }

    fn recovers_as(mut self, headline: impl Into<String>) -> Self {
        self.recovery = headline.into();
        self
    }

    #[must_use]
    pub fn step(mut self, step: Step) -> Self {
        self.news.step = Some(step);
        self
    }

    #[must_use]
    pub fn look(self, sentence: impl Into<String>) -> Self {
        self.step(Step::Look(sentence.into()))
    }

    #[must_use]
    pub fn run(self, node: impl Display, command: impl Display) -> Self {
        self.step(Step::run(node, command))
    }

    #[must_use]
    pub fn read(self, node: impl Display, command: impl Display) -> Self {
        self.step(Step::read(node, command))
    }

    #[must_use]
    pub fn wait(self, sentence: impl Into<String>) -> Self {
        self.step(Step::Wait(sentence.into()))
    }

    #[must_use]
    pub fn by(mut self, people: impl IntoIterator<Item = Attribution>) -> Self {
        self.news.people.extend(people);
        self
    }

    #[must_use]
    pub fn caution(mut self, sentence: impl Into<String>) -> Self {
        self.news.caution = sentence.into();
        self
    }
}
