//! The details of ports and bonds that the graph does not need.

use facts::bond::LacpRate;
use facts::link::Link;
use facts::lldp::chassis_on;
use facts::name::{IfaceName, NodeName};
use facts::ovs::OvsLacpStatus;
use facts::report::Facts as _;
use health::state::lacp;
use health::topology::{FarEnd, PathState, Reporter, SwitchId, SwitchOf, Topology};

/// A network card, and the other end of its cable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    pub name: IfaceName,
    pub state: PortState,
    pub speed_mbps: Option<u32>,
    pub mtu_bytes: Option<u32>,
    /// The display name of the switch.
    pub switch: Option<String>,
    /// The switch's name for its port.
    pub switch_port: Option<String>,
    /// The node at the other end, if the cable joins two nodes.
    pub peer: Option<NodeName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortState {
    Up,
    Standby,
    Down,
    NoLacpPartner,
    NotAggregated,
    Unknown,
}

/// A bond of Linux or Open vSwitch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BondSummary {
    pub name: IfaceName,
    pub mode: Option<String>,
    pub lacp_rate: Option<LacpRate>,
    /// `None` without LACP, or if it is unknown.
    pub has_lacp_partner: Option<bool>,
}

impl Port {
    pub(super) fn new(
        topology: &Topology,
        node: &Reporter<'_>,
        name: &IfaceName,
        state: PathState,
        is_standby: bool,
    ) -> Self {
        let link = link(node, name);
        let known = topology.graph.nodes.get(node.name());
        let far_end = known.and_then(|it| it.ports.get(name));
        let far_end = far_end.map(|port| &port.far_end);
        // The topology has the switches of reporting nodes only.
        let switch = match (topology.switch_of(node.name(), name), far_end) {
            (SwitchOf::Known(id) | SwitchOf::System(id), _) => Some(id.clone()),
            (SwitchOf::Unknown, Some(FarEnd::Switch(chassis))) => Some(SwitchId(chassis.clone())),
            _ => None,
        };
        let label = |id: SwitchId| match topology.switches.get(&id) {
            Some(switch) => switch.label.clone(),
            None => id.0,
        };
        let speed_mbps = link.and_then(|it| it.speed_mbps);
        Self {
            name: name.clone(),
            state: match state {
                PathState::Down => PortState::Down,
                PathState::Unknown => PortState::Unknown,
                PathState::Up if is_standby => PortState::Standby,
                PathState::Up => lacp_fault(node, name).unwrap_or(PortState::Up),
            },
            // Some drivers keep reporting the last speed.
            speed_mbps: speed_mbps.filter(|_| state != PathState::Down),
            mtu_bytes: link.and_then(|it| it.mtu_bytes),
            switch_port: switch.as_ref().and_then(|_| switch_port(node, name)),
            peer: far_end
                .and_then(FarEnd::node)
                .filter(|_| switch.is_none())
                .cloned(),
            switch: switch.map(label),
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let what = match self.state {
            PortState::Down => "is down",
            PortState::NoLacpPartner => "has no LACP partner",
            PortState::NotAggregated => "is not in the active LACP aggregator",
            PortState::Up | PortState::Standby | PortState::Unknown => return None,
        };
        Some(format!("{} {what}", self.name))
    }
}

impl BondSummary {
    /// Describes the interface, if it is a bond.
    pub(super) fn find(node: &Reporter<'_>, name: &IfaceName) -> Option<Self> {
        let mut linux = node.bonds().into_iter().flatten();
        if let Some(bond) = linux.find(|bond| bond.name == *name) {
            return Some(Self {
                name: name.clone(),
                mode: bond.mode.as_ref().map(ToString::to_string),
                lacp_rate: bond.lacp.as_ref().and_then(|it| it.rate.clone()),
                has_lacp_partner: bond.partner_mac.as_ref().map(|mac| !mac.is_zero()),
            });
        }
        let mut ovs = node.ovs()?.bonds.iter().flatten();
        let bond = ovs.find(|bond| bond.name == name.as_str())?;
        Some(Self {
            name: name.clone(),
            mode: bond.mode.as_ref().map(ToString::to_string),
            lacp_rate: None,
            has_lacp_partner: match bond.lacp_status {
                Some(OvsLacpStatus::Negotiated) => Some(true),
                Some(OvsLacpStatus::Configured) => Some(false),
                _ => None,
            },
        })
    }
}

pub(super) fn link<'a>(node: &'a Reporter<'_>, name: &IfaceName) -> Option<&'a Link> {
    node.links()?.iter().find(|link| link.name == *name)
}

fn lacp_fault(node: &Reporter<'_>, name: &IfaceName) -> Option<PortState> {
    let mut bonds = node.bonds()?.iter().filter(|bond| lacp::is_lacp(bond));
    bonds.find_map(|bond| {
        let port = bond.slaves.iter().find(|port| port.name == *name)?;
        if lacp::is_unanswered(port) {
            return Some(PortState::NoLacpPartner);
        }
        let is_outside = lacp::outside(bond).contains(&port);
        is_outside.then_some(PortState::NotAggregated)
    })
}

fn switch_port(node: &Reporter<'_>, name: &IfaceName) -> Option<String> {
    let all = node.lldp()?;
    let (chassis, _) = chassis_on(all, name)?;
    let mut here = all.iter().filter(|it| it.interface.as_ref() == Some(name));
    let switch = here.find(|it| it.chassis.id.as_ref() == Some(&chassis))?;
    switch.port.clone()
}
