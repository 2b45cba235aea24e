//! The bonds of a node, those of Linux and of Open vSwitch alike.

use facts::name::IfaceName;
use facts::network::bond::{BondMode, BondPort, LacpRate, MiiStatus};
use facts::network::ovs::{OvsBond, OvsBondMode, OvsLacpStatus};
use facts::report::{Facts, Family};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bond {
    pub name: IfaceName,
    /// The reading that describes it.
    pub family: Family,
    pub mode: Option<String>,
    pub is_lacp: bool,
    pub is_active_backup: bool,
    /// Whether it is known to check neither the carrier of its ports nor ARP.
    pub is_unmonitored: bool,
    /// With fewer working ports, it carries nothing.
    pub min_ports: usize,
    pub lacp_rate: Option<LacpRate>,
    /// `None` without LACP, or if it is unknown.
    pub has_lacp_partner: Option<bool>,
    pub active_aggregator: Option<u32>,
    pub ports: Vec<BondPort>,
}

impl Bond {
    pub fn all(node: &impl Facts) -> Vec<Self> {
        let mut bonds = Vec::from_iter(node.bonds().into_iter().flatten().map(Self::of_linux));
        if let Some(ovs) = node.ovs() {
            bonds.extend(ovs.bonds.iter().flatten().filter_map(Self::of_ovs));
        }
        bonds
    }

    pub fn find(node: &impl Facts, name: &IfaceName) -> Option<Self> {
        Self::all(node).into_iter().find(|bond| bond.name == *name)
    }

    pub fn with_port(node: &impl Facts, name: &IfaceName) -> Option<Self> {
        Self::all(node)
            .into_iter()
            .find(|bond| bond.port(name).is_some())
    }

    pub fn port(&self, name: &IfaceName) -> Option<&BondPort> {
        self.ports.iter().find(|port| port.name == *name)
    }

    fn of_linux(bond: &facts::network::bond::Bond) -> Self {
        let lacp = bond.lacp.clone().unwrap_or_default();
        Self {
            name: bond.name.clone(),
            family: Family::Bonds,
            mode: bond.mode.as_ref().map(ToString::to_string),
            is_lacp: bond.mode == Some(BondMode::Ieee8023ad),
            is_active_backup: bond.mode == Some(BondMode::ActiveBackup),
            is_unmonitored: bond.mii_polling_ms == Some(0) && bond.arp_polling_ms <= Some(0),
            min_ports: lacp.min_links.unwrap_or_default().max(1) as usize,
            lacp_rate: lacp.rate,
            has_lacp_partner: bond.partner_mac.as_ref().map(|mac| !mac.is_zero()),
            active_aggregator: lacp.active_aggregator,
            ports: bond.slaves.clone(),
        }
    }

    fn of_ovs(bond: &OvsBond) -> Option<Self> {
        let mut ports = Vec::new();
        for member in &bond.members {
            let mut port = BondPort::new(IfaceName::new(&member.name).ok()?);
            port.mii_status = match member.enabled {
                Some(true) => Some(MiiStatus::Up),
                Some(false) => Some(MiiStatus::Down),
                None => None,
            };
            ports.push(port);
        }

        let has_lacp_partner = match bond.lacp_status {
            Some(OvsLacpStatus::Negotiated) => Some(true),
            Some(OvsLacpStatus::Configured) => Some(false),
            _ => None,
        };
        Some(Self {
            name: IfaceName::new(&bond.name).ok()?,
            family: Family::Ovs,
            mode: bond.mode.as_ref().map(ToString::to_string),
            is_lacp: has_lacp_partner.is_some(),
            is_active_backup: bond.mode == Some(OvsBondMode::ActiveBackup),
            is_unmonitored: false,
            // Open vSwitch has no empty bonds, so its members are then unknown.
            min_ports: ports.len().min(1),
            lacp_rate: None,
            has_lacp_partner,
            active_aggregator: None,
            ports,
        })
    }
}
