//! The bonds of a node, those of Linux and of Open vSwitch alike.

use facts::bond::{Bond, LacpRate};
use facts::name::{IfaceName, NodeName};
use facts::ovs::{OvsBond, OvsLacpStatus};
use facts::report::{Facts, Family};

use super::{Health, Status, lacp};

/// The settings and the ports of a bond. [`Health::status`] says how well they work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BondSummary {
    pub name: IfaceName,
    pub mode: Option<String>,
    pub lacp_rate: Option<LacpRate>,
    /// `None` without LACP, or if it is unknown.
    pub has_lacp_partner: Option<bool>,
    pub ports: Vec<IfaceName>,
}

impl BondSummary {
    /// Describes the interface, if it is a bond.
    pub fn find(node: &impl Facts, name: &IfaceName) -> Option<Self> {
        if let Some(bond) = linux_bonds(node).find(|bond| bond.name == *name) {
            return Some(Self::of_linux(bond));
        }
        Self::of_ovs(ovs_bonds(node).find(|bond| bond.name == name.as_str())?)
    }

    fn of_linux(bond: &Bond) -> Self {
        Self {
            name: bond.name.clone(),
            mode: bond.mode.as_ref().map(ToString::to_string),
            lacp_rate: bond.lacp.as_ref().and_then(|lacp| lacp.rate.clone()),
            has_lacp_partner: lacp::has_partner(bond),
            ports: bond.slaves.iter().map(|port| port.name.clone()).collect(),
        }
    }

    fn of_ovs(bond: &OvsBond) -> Option<Self> {
        let members = bond.members.iter();
        Some(Self {
            name: IfaceName::new(&bond.name).ok()?,
            mode: bond.mode.as_ref().map(ToString::to_string),
            lacp_rate: None,
            has_lacp_partner: match bond.lacp_status {
                Some(OvsLacpStatus::Negotiated) => Some(true),
                Some(OvsLacpStatus::Configured) => Some(false),
                _ => None,
            },
            ports: members
                .filter_map(|member| IfaceName::new(&member.name).ok())
                .collect(),
        })
    }
}

/// Returns the names of a node's bonds.
pub fn bond_names(node: &impl Facts) -> Vec<&str> {
    let mut names = Vec::from_iter(linux_bonds(node).map(|bond| bond.name.as_str()));
    names.extend(ovs_bonds(node).map(|bond| bond.name.as_str()));
    names
}

fn linux_bonds(node: &impl Facts) -> impl Iterator<Item = &Bond> {
    node.bonds().into_iter().flatten()
}

fn ovs_bonds(node: &impl Facts) -> impl Iterator<Item = &OvsBond> {
    node.ovs()
        .into_iter()
        .flat_map(|ovs| ovs.bonds.iter().flatten())
}

impl Health<'_> {
    /// Returns the bonds of a node, or a status that says why they are unknown.
    pub fn bonds_of(&self, name: &NodeName) -> Result<Vec<BondSummary>, Status> {
        let Some(node) = self.node(name) else {
            return Err(self.silent_node_status(name));
        };
        if node.bonds().is_none() {
            let unread = Status::unread(node, Family::Bonds);
            if !unread.is_absent {
                return Err(unread);
            }
        }

        let mut bonds = Vec::from_iter(linux_bonds(node).map(BondSummary::of_linux));
        bonds.extend(ovs_bonds(node).filter_map(BondSummary::of_ovs));
        if bonds.is_empty() && node.has_failed(Family::Ovs) {
            return Err(Status::unread(node, Family::Ovs));
        }
        Ok(bonds)
    }
}
