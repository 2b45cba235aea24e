//! Faults: what is wrong, where, and who saw it.
//!
//! The file of each subject says how its faults are named, how long they must last, and what they do
//! to their own element. [`crate::state`] derives the severity and all other consequences, and
//! [`crate::words`] describes them.

// A new kind of fault must not get the answers of others unnoticed.
#![warn(clippy::wildcard_enum_match_arm)]

mod boot;
mod card;
mod ceph;
mod ha;
mod host;
mod link;
mod network;
mod own;
pub mod panic_guard;
mod path;
mod presence;
mod qdevice;
mod quorum;
mod rejoin;
mod setting;
mod step;
mod storage;
mod watchdog;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::cluster::RememberedValue;
use crate::element::Element;
use crate::rule::RuleId;
use crate::topology::PortFailure;
use crate::world::delay::Delay;
use Effect::{Breaks, Latent};
use Seen::{Cause, Symptom};

pub use boot::*;
pub use card::*;
pub use ceph::*;
pub use ha::*;
pub use host::*;
pub use link::*;
pub use network::*;
pub use own::*;
pub use path::*;
pub use presence::*;
pub use qdevice::*;
pub use quorum::*;
pub use rejoin::*;
pub use setting::*;
pub(crate) use step::NETWORK_FILE;
pub use step::Step;
pub use storage::*;
pub use watchdog::*;

crate::rules! {
    NEED_UNEXPLAINED: "cause-unknown", GuestNetwork, IfItLasts, Expected, ACCEPTABLE, "it works again (or is no longer needed)";
}

/// Returns the rules of all faults.
pub fn rules() -> impl Iterator<Item = RuleId> + Clone {
    let subjects = [
        boot::RULES,
        card::RULES,
        ceph::RULES,
        ha::RULES,
        host::RULES,
        link::RULES,
        network::RULES,
        own::RULES,
        path::RULES,
        presence::RULES,
        qdevice::RULES,
        quorum::RULES,
        rejoin::RULES,
        setting::RULES,
        storage::RULES,
        watchdog::RULES,
        RULES,
    ];
    subjects.into_iter().flatten().copied()
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub at: Element,
    pub kind: Kind,
    /// The readings that show it. It is over only when they have been repeated.
    pub witnesses: Vec<(NodeName, Family)>,
    /// The past values that show it. A collector needs them to find it again after a restart.
    pub remembered: Vec<(NodeName, RememberedValue)>,
    /// The monotonic time of the latest event, if the fault is a count of past events, such as flaps.
    /// If that time is unknown, it is the earliest possible one.
    pub last_event_ms: Option<u64>,
}

/// The kinds of fault, by subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Link(LinkFault),
    Setting(SettingFault),
    Network(NetworkFault),
    Path(PathFault),
    Card(CardFault),
    Knet(KnetFault),
    Loop(LoopFault),
    Storage(StorageFault),
    Ceph(CephFault),
    Ha(HaFault),
    Qdevice(QdeviceFault),
    Presence(PresenceFault),
    Quorum(QuorumFault),
    Watchdog(WatchdogFault),
    Host(HostFault),
    Boot(BootFault),
    Start(StartFault),
    Rejoin(RejoinFault),
    Replication(ReplicationFault),
    Own(OwnFault),
    /// Guests have lost a network or a storage, and no other fault explains that.
    Unexplained,
}

/// The effect of a fault on its own element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Harmless,
    /// The element is not as it should be, but needs nobody yet.
    Minor,
    /// Nothing yet, but it would spoil a failover or other work.
    Latent,
    Impairs,
    /// The element stays in use, and loses some of its traffic.
    Drops,
    /// The interface passes traffic now, but has lately been cut.
    Interrupts,
    /// The element does not do its job. For a port, its bond has taken it out of use.
    Breaks,
    /// The interface passes nothing.
    Cuts(PortFailure),
}

impl Effect {
    /// Whether an interface stays in use with this effect, and loses frames.
    pub(crate) fn loses_frames(self) -> bool {
        match self {
            Self::Drops | Self::Interrupts => true,
            Self::Cuts(failure) => failure == PortFailure::NoTraffic,
            Self::Harmless | Self::Minor | Self::Latent | Self::Impairs | Self::Breaks => false,
        }
    }
}

/// The way in which a fault shows on the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seen {
    /// They read what is wrong.
    Cause,
    /// Its part is plainly out of service. What still works without it has only less redundancy.
    Outage,
    /// They read what has changed, so no other change of a setting is suspect.
    Change,
    /// They only see that a path fails, and not why.
    Symptom,
    /// A symptom that a healthy cluster also shows for a while. It says nothing before its delay is over.
    Spike,
    /// A plan, a weak point, or a state that ordinary work passes through. Its node still counts as healthy.
    Hint,
}

/// The decisions that each kind of fault states beside its definition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Properties {
    /// The name under which it is reported. `None` if it only shows as a state.
    pub(crate) rule: Option<RuleId>,
    pub(crate) seen: Seen,
    pub(crate) effect: Effect,
    /// How long it must last before it counts.
    pub(crate) delay: Delay,
    /// For how long the watched software has already waited when it names the fault.
    pub(crate) waited_ms: u64,
}

impl Properties {
    fn new(rule: impl Into<Option<RuleId>>, seen: Seen, effect: Effect, delay: Delay) -> Self {
        Self {
            rule: rule.into(),
            seen,
            effect,
            delay,
            waited_ms: 0,
        }
    }
}

impl Fault {
    pub fn new(at: Element, kind: Kind) -> Self {
        Self {
            at,
            kind,
            witnesses: Vec::new(),
            remembered: Vec::new(),
            last_event_ms: None,
        }
    }

    /// Creates a fault of a node as a whole, which the node itself has read.
    pub(crate) fn on_node(node: &NodeName, kind: Kind, seen_in: Family) -> Self {
        Self::new(Element::Node(node.clone()), kind).seen_by([node], seen_in)
    }

    /// Creates a fault of an interface, which its node has read.
    pub(crate) fn on_iface(node: &NodeName, name: &IfaceName, kind: Kind, seen_in: Family) -> Self {
        Self::new(Element::Iface(node.clone(), name.clone()), kind).seen_by([node], seen_in)
    }

    pub(crate) fn of_host(node: &NodeName, kind: HostFault, seen_in: Family) -> Self {
        Self::on_node(node, Kind::Host(kind), seen_in)
    }

    pub(crate) fn of_link(
        node: &NodeName,
        interface: &IfaceName,
        kind: LinkFault,
        seen_in: Family,
    ) -> Self {
        Self::on_iface(node, interface, Kind::Link(kind), seen_in)
    }

    #[must_use]
    pub(crate) fn remembering(mut self, node: &NodeName, value: Option<RememberedValue>) -> Self {
        self.remembered
            .extend(value.map(|value| (node.clone(), value)));
        self
    }

    #[must_use]
    pub(crate) fn seen_by<'a>(
        mut self,
        nodes: impl IntoIterator<Item = &'a NodeName>,
        family: Family,
    ) -> Self {
        self.witnesses
            .extend(nodes.into_iter().map(|node| (node.clone(), family)));
        self
    }

    pub(crate) fn properties(&self) -> Properties {
        match &self.kind {
            Kind::Link(fault) => fault.properties(&self.at),
            Kind::Setting(fault) => fault.properties(),
            Kind::Network(fault) => fault.properties(),
            Kind::Path(fault) => fault.properties(),
            Kind::Card(fault) => fault.properties(),
            Kind::Knet(fault) => fault.properties(),
            Kind::Loop(fault) => fault.properties(),
            Kind::Storage(fault) => fault.properties(),
            Kind::Ceph(fault) => fault.properties(),
            Kind::Ha(fault) => fault.properties(),
            Kind::Qdevice(fault) => fault.properties(),
            Kind::Presence(fault) => fault.properties(),
            Kind::Quorum(fault) => fault.properties(),
            Kind::Watchdog(fault) => fault.properties(),
            Kind::Host(fault) => fault.properties(),
            Kind::Boot(fault) => fault.properties(),
            Kind::Rejoin(fault) => fault.properties(),
            Kind::Replication(fault) => fault.properties(),
            Kind::Own(fault) => fault.properties(),
            // The node works, and a stopped guest has its state already. The other guests of the boot
            // are still being started.
            Kind::Start(_) => Properties::new(GUEST_NOT_STARTED, Cause, Latent, Delay::LASTING),
            // The fault that explains it can need some time to show.
            Kind::Unexplained => Properties::new(NEED_UNEXPLAINED, Symptom, Breaks, Delay::LASTING),
        }
    }

    /// Returns the numbers that tell two faults of one element apart. An accepted fault warns again
    /// when they change.
    pub(crate) fn magnitudes(&self) -> Vec<u32> {
        match &self.kind {
            Kind::Link(fault) => fault.magnitudes(),
            Kind::Network(fault) => fault.magnitudes(),
            Kind::Path(fault) => fault.magnitudes(),
            Kind::Card(fault) => count(fault.cards.len()),
            Kind::Knet(fault) => fault.magnitudes(),
            Kind::Host(fault) => fault.magnitudes(),
            Kind::Boot(fault) => fault.magnitudes(),
            Kind::Setting(_)
            | Kind::Loop(_)
            | Kind::Storage(_)
            | Kind::Ceph(_)
            | Kind::Ha(_)
            | Kind::Qdevice(_)
            | Kind::Presence(_)
            | Kind::Quorum(_)
            | Kind::Watchdog(_)
            | Kind::Start(_)
            | Kind::Rejoin(_)
            | Kind::Replication(_)
            | Kind::Own(_)
            | Kind::Unexplained => Vec::new(),
        }
    }
}

/// Returns the magnitudes of a fault that grows with a number of things.
fn count(things: usize) -> Vec<u32> {
    Vec::from_iter(u32::try_from(things))
}
