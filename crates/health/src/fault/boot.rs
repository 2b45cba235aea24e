//! The faults that would spoil a node's next boot, and what its last one has left down.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::world::delay::Delay;

/// Half-installed packages are normal during an upgrade, which can take this long.
const UPGRADE: Delay = Delay::timer(1_800_000);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootFault {
    /// Its network files, packages or file systems would not bring the node back as it is.
    Files {
        reasons: Vec<(Family, String)>,
        /// The bonds and bridges that lack a port now, if that is the only reason.
        incomplete: Vec<IfaceName>,
    },
    /// The problems of its kernel, cards, boot loader and units that have one outlook.
    Setup {
        outlook: Outlook,
        problems: Vec<BootProblem>,
        is_upgrading: bool,
    },
    /// Nothing would mount these file systems, which guests use.
    Mounts {
        mount_points: BTreeSet<String>,
        /// Those of the guests that should start by themselves.
        stranded: BTreeSet<Guest>,
    },
    /// Old connections work, and new ones fail.
    Connections(Vec<Blockage>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blockage {
    pub client: NodeName,
    pub purpose: Purpose,
    pub server: SocketAddr,
    /// The node that has the server's address.
    pub host: Option<NodeName>,
}

/// The guests that the node's last boot should have started, and that are still down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartFault {
    /// Each with the error of its task, if there was one.
    pub guests: Vec<(Guest, Option<String>)>,
    /// Whether the boot was within the last day.
    pub is_recent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlook {
    Fails,
    MightFail,
    /// The next boot is not affected, as far as the node can tell.
    WeakPoint,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootProblem {
    pub outlook: Outlook,
    pub text: String,
    pub remedy: String,
}

impl Outlook {
    pub(crate) fn fails_if(is_certain: bool) -> Self {
        match is_certain {
            true => Self::Fails,
            false => Self::MightFail,
        }
    }

    pub(crate) fn problem(self, text: impl Into<String>, remedy: impl Into<String>) -> BootProblem {
        BootProblem {
            outlook: self,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

impl BootFault {
    pub(super) fn delay(&self) -> Delay {
        match self {
            Self::Files { reasons, .. }
                if reasons
                    .iter()
                    .all(|(family, _)| *family == Family::Packages) =>
            {
                UPGRADE
            }
            Self::Files { .. } => Delay::CONFIRM,
            Self::Setup { is_upgrading, .. } if *is_upgrading => UPGRADE,
            Self::Setup { .. } | Self::Mounts { .. } => Delay::SPREAD,
            // The old connections to a server that has just died look well for some seconds.
            Self::Connections(_) => Delay::LASTING,
        }
    }
}
