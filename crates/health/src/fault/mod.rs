//! Faults: what is wrong, where, and who saw it.
//!
//! A fault has no severity and no effects. [`crate::state`] derives those, and [`crate::words`]
//! describes it.

mod ceph;
mod ha;
mod host;
mod link;
mod own;
mod qdevice;
mod setting;
mod storage;

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::delay::Delay;
use crate::element::Element;
use crate::guest::HurtGuest;

pub use ceph::*;
pub use ha::*;
pub use host::*;
pub use link::*;
pub use own::*;
pub use qdevice::*;
pub use setting::*;
pub use storage::*;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub at: Element,
    pub kind: Kind,
    /// The readings that show it. It is over only when they have been repeated.
    pub witnesses: Vec<(NodeName, Family)>,
}

/// What is wrong, by subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Link(LinkFault),
    Setting(SettingFault),
    Storage(StorageFault),
    Ceph(CephFault),
    Ha(HaFault),
    Qdevice(QdeviceFault),
    Host(HostFault),
    Own(OwnFault),
    /// Guests have lost a network or a storage, and no other fault explains that.
    Unexplained,
    OfRule(RuleFault),
}

/// What a rule has found. Rules still name the place and the effects of a fault themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleFault {
    pub headline: String,
    pub is_critical: bool,
    pub touches: BTreeSet<Element>,
    /// The guests that it hurts.
    pub hurt: Vec<HurtGuest>,
}

impl Fault {
    pub fn new(at: Element, kind: Kind) -> Self {
        Self {
            at,
            kind,
            witnesses: Vec::new(),
        }
    }

    /// Creates a fault of a node as a whole, which the node itself has read.
    pub(crate) fn on_node(node: &NodeName, kind: Kind, seen_in: Family) -> Self {
        Self::new(Element::Node(node.clone()), kind).seen_by([node], seen_in)
    }

    pub(crate) fn of_link(
        node: &NodeName,
        interface: &IfaceName,
        kind: LinkFault,
        seen_in: Family,
    ) -> Self {
        let at = Element::Iface(node.clone(), interface.clone());
        Self::new(at, Kind::Link(kind)).seen_by([node], seen_in)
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

    /// Returns how long the fault must last before it counts.
    pub fn delay(&self) -> Delay {
        match &self.kind {
            Kind::Setting(fault) => fault.delay(),
            Kind::Storage(fault) => fault.delay(),
            Kind::Ceph(fault) => fault.delay(),
            Kind::Ha(fault) => fault.delay(),
            Kind::Qdevice(fault) => fault.delay(),
            Kind::Host(fault) => fault.delay(),
            Kind::Own(fault) => fault.delay(),
            // The fault that explains it can need some time to show.
            Kind::Unexplained => Delay::LASTING,
            Kind::OfRule(_) => Delay::AT_ONCE,
            Kind::Link(fault) => fault.delay(),
        }
    }
}
