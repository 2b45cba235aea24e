//! Faults: what is wrong, where, and who saw it.
//!
//! A fault has no severity and no effects. [`crate::state`] derives those, and [`crate::words`]
//! describes it.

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
mod storage;
mod watchdog;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::cluster::RememberedValue;
use crate::element::Element;
use crate::world::delay::Delay;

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
pub use storage::*;
pub use watchdog::*;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub at: Element,
    pub kind: Kind,
    /// The readings that show it. It is over only when they have been repeated.
    pub witnesses: Vec<(NodeName, Family)>,
    /// The past values that show it. A collector needs them to find it again after a restart.
    pub recalls: Vec<(NodeName, RememberedValue)>,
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

impl Fault {
    pub fn new(at: Element, kind: Kind) -> Self {
        Self {
            at,
            kind,
            witnesses: Vec::new(),
            recalls: Vec::new(),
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

    pub(crate) fn of_link(
        node: &NodeName,
        interface: &IfaceName,
        kind: LinkFault,
        seen_in: Family,
    ) -> Self {
        let value = kind.remembered_value(interface);
        Self::on_iface(node, interface, Kind::Link(kind), seen_in).recalling(node, value)
    }

    #[must_use]
    pub(crate) fn recalling(mut self, node: &NodeName, value: Option<RememberedValue>) -> Self {
        self.recalls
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

    /// Whether a healthy cluster shows it for a while, so that it says nothing before its delay is over.
    pub fn can_be_spike(&self) -> bool {
        match &self.kind {
            Kind::Knet(fault) => matches!(
                fault.trouble,
                KnetTrouble::Slow { .. } | KnetTrouble::Narrow { .. }
            ),
            _ => false,
        }
    }

    /// Returns how long the fault must last before it counts.
    pub fn delay(&self) -> Delay {
        match &self.kind {
            Kind::Setting(fault) => fault.delay(),
            Kind::Network(fault) => fault.delay(),
            Kind::Path(fault) => fault.delay(),
            Kind::Card(fault) => fault.delay(),
            Kind::Knet(fault) => fault.delay,
            Kind::Loop(fault) => fault.delay(),
            Kind::Storage(fault) => fault.delay(),
            Kind::Ceph(fault) => fault.delay(),
            Kind::Ha(fault) => fault.delay(),
            Kind::Qdevice(fault) => fault.delay(),
            Kind::Presence(fault) => fault.delay(),
            Kind::Quorum(fault) => fault.delay(),
            Kind::Watchdog(fault) => fault.delay(),
            Kind::Host(fault) => fault.delay(),
            Kind::Boot(fault) => fault.delay(),
            // The other guests of the boot are still being started.
            Kind::Start(_) => Delay::LASTING,
            // A changed file has to reach all nodes, and corosync has to reload it.
            Kind::Rejoin(_) => Delay::SPREAD,
            Kind::Replication(fault) => fault.delay(),
            Kind::Own(fault) => fault.delay(),
            // The fault that explains it can need some time to show.
            Kind::Unexplained => Delay::LASTING,
            Kind::Link(fault) => fault.delay(),
        }
    }
}
