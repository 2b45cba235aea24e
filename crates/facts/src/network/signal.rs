//! The link of a port, as the kernel and the port's bond report it.

use super::view::NodeView;
use crate::name::IfaceName;
use crate::network::bond::{Bond, BondMode, BondPort, MiiStatus, is_passing};
use crate::network::link::Link;
use crate::network::ovs::Ovs;

use super::PathState;

/// Whether a port has a link that it can use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    Up,
    Disabled,
    NoCarrier,
    /// The port has a carrier, but its bond has given up on it or still waits.
    UnusedByBond,
    Unknown,
}

impl Signal {
    /// Judges an interface alone, without what its bond knows.
    pub fn of(link: &Link) -> Self {
        match link.carrier {
            _ if link.admin_up == Some(false) => Self::Disabled,
            Some(true) => Self::Up,
            Some(false) => Self::NoCarrier,
            None => Self::Unknown,
        }
    }

    /// Judges a port as its bond sees it. The bond uses a port until its `downdelay` is over.
    pub fn in_bond(port: &BondPort) -> Self {
        match port.mii_status {
            Some(MiiStatus::Up | MiiStatus::GoingDown) => Self::Up,
            Some(MiiStatus::Down) => Self::NoCarrier,
            Some(MiiStatus::GoingBack) => Self::UnusedByBond,
            _ => Self::Unknown,
        }
    }

    /// Judges a port by both its own state and that in its bond.
    pub fn combined(link: &Link, bonds: &[Bond], ovs: Option<&Ovs>) -> Self {
        let own = Self::of(link);
        if own.is_down() {
            return own;
        }

        for bond in ovs.iter().flat_map(|ovs| ovs.bonds.iter().flatten()) {
            for member in &bond.members {
                if member.name == link.name.as_str() && member.enabled == Some(false) {
                    return Self::UnusedByBond;
                }
            }
        }

        match bond_of(bonds, &link.name) {
            Some((_, port)) if Self::in_bond(port).is_down() => Self::UnusedByBond,
            Some((_, port)) if port.mii_status.is_some() => Self::in_bond(port),
            _ => own,
        }
    }

    pub fn is_up(self) -> bool {
        self == Self::Up
    }

    /// Whether the port is known to carry nothing. An unknown port is neither up nor down.
    pub fn is_down(self) -> bool {
        self.path_state() == PathState::Down
    }

    pub fn path_state(self) -> PathState {
        match self {
            Self::Up => PathState::Up,
            Self::Disabled | Self::NoCarrier | Self::UnusedByBond => PathState::Down,
            Self::Unknown => PathState::Unknown,
        }
    }
}

/// Whether LACP has failed on this port, but not on all of its bond. Then it has a link, but cannot
/// take over. A bond without any partner still uses one of its ports.
pub fn is_dropped_by_lacp(view: &NodeView<'_>, name: &IfaceName) -> bool {
    let Some((bond, port)) = bond_of(view.bonds, name) else {
        return false;
    };
    if bond.mode != Some(BondMode::Ieee8023ad) || !has_lacp_fault(view, bond, port) {
        return false;
    }

    let mut ports = bond.slaves.iter();
    ports.any(|other| other.is_up() && !has_lacp_fault(view, bond, other))
}

/// Whether the port gets no answer, or is in the active aggregator without passing frames. A port in
/// another aggregator is a standby.
fn has_lacp_fault(view: &NodeView<'_>, bond: &Bond, port: &BondPort) -> bool {
    let active = bond.lacp.as_ref().and_then(|lacp| lacp.active_aggregator);
    let is_selected = active.is_some() && port.aggregator_id == active;
    let states = lacp_states(port, view.link(port.name.as_str()));

    port.is_unanswered() || (is_selected && !states.into_iter().flatten().all(is_passing))
}

/// Returns the LACP states of a port and of its partner. Netlink fills in what the bond does not show.
pub fn lacp_states(port: &BondPort, link: Option<&Link>) -> [Option<u32>; 2] {
    let details = link.and_then(|link| link.bond_port.as_ref());
    [
        port.actor_port_state.or_else(|| details?.actor_port_state),
        port.partner_port_state
            .or_else(|| details?.partner_port_state),
    ]
}

/// Returns the Linux bond that has this port, and its entry there.
pub fn bond_of<'a>(bonds: &'a [Bond], name: &IfaceName) -> Option<(&'a Bond, &'a BondPort)> {
    for bond in bonds {
        if let Some(port) = bond.slaves.iter().find(|port| port.name == *name) {
            return Some((bond, port));
        }
    }
    None
}
