//! The link of a port, as the kernel and the port's bond report it.

use facts::bond::{Bond, BondPort, MiiStatus};
use facts::link::Link;
use facts::name::IfaceName;
use facts::ovs::Ovs;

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
    pub(crate) fn combined(link: &Link, bonds: &[Bond], ovs: Option<&Ovs>) -> Self {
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

    pub(crate) fn path_state(self) -> PathState {
        match self {
            Self::Up => PathState::Up,
            Self::Disabled | Self::NoCarrier | Self::UnusedByBond => PathState::Down,
            Self::Unknown => PathState::Unknown,
        }
    }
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
