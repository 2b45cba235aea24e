//! The faults that would spoil a node's next boot, and what its last one has left down.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::bridge::fnv1a;
use facts::report::Family;
use facts::system::boot::{ChangedFile, FileSystem};

use super::{Effect::*, Properties, Seen::*, Step, count};
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::world::delay::Delay;

crate::rules! {
    NODE_WOULD_NOT_RETURN: "node-would-not-return", NextBoot, IfItLasts, Expected, BINDING, "the boot problem is fixed";
    BOOT_WOULD_FAIL: "boot-would-fail", NextBoot, IfItLasts, Expected, BINDING, "the next boot is repaired";
    BOOT_AT_RISK: "boot-at-risk", NextBoot, IfItLasts, Expected, ACCEPTABLE, "the risk at the next boot is gone";
    BOOT_CHANGED: "boot-changed", NextBoot, WeakPoint, Expected, ACCEPTABLE, "the change has been booted or undone";
    DISK_UNWRITABLE: "disk-unwritable", NextBoot, AtOnce, NeverExpected, BINDING, "the disk can be written again";
    GUEST_NOT_STARTED: "guest-not-started", NextBoot, AtOnce, NeverExpected, BINDING, "no guest waits for its start any more";
    MOUNT_NOT_AT_BOOT: "mount-not-at-boot", NextBoot, IfItLasts, Expected, ACCEPTABLE, "no guest depends on a mount that a boot would lose";
    CONNECTION_BLOCKED: "connection-blocked", Storage, IfItLasts, Expected, ACCEPTABLE, "no new connection is blocked any more";
    BOOT_WEAK_POINT: "boot-weak-point", NextBoot, WeakPoint, Expected, BINDING, "the weak point of the boot is gone";
}

/// Half-installed packages are normal during an upgrade, which can take this long.
const UPGRADE: Delay = Delay::timer(1_800_000);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootFault {
    /// Its network files or packages would not bring the node back as it is.
    Files {
        reasons: Vec<(Family, String)>,
        /// The bonds and bridges that lack a port now, if that is the only reason.
        incomplete: Vec<IfaceName>,
    },
    /// The problems of its kernel, cards, boot loader and units that have one forecast.
    Setup {
        forecast: BootForecast,
        problems: Vec<BootProblem>,
        is_upgrading: bool,
    },
    /// These have changed since its last boot, which therefore proves nothing about them.
    Changed(Vec<BootChange>),
    /// The first of its own file systems that is full or read-only.
    Disk(FileSystem),
    /// Nothing would mount these file systems, which guests use.
    Mounts {
        mount_points: BTreeSet<String>,
        /// Those of the guests that should start by themselves.
        stranded: BTreeSet<Guest>,
    },
    /// Old connections work, and new ones fail.
    Connections(Vec<BlockedServer>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootChange {
    File(ChangedFile),
    /// The name of an argument of the kernel.
    Argument(String),
    /// A bond or bridge names this card, which is gone.
    Card {
        owner: String,
        name: String,
    },
    /// The new initrd could not be tested.
    Initrd,
}

impl BootChange {
    /// Returns a number that differs after the next change, which ends an acceptance.
    fn id(&self) -> u32 {
        match self {
            Self::File(file) => fnv1a(file.path.as_bytes()) ^ file.fingerprint,
            Self::Argument(name) | Self::Card { name, .. } => fnv1a(name.as_bytes()),
            Self::Initrd => 0,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockedServer {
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
pub enum BootForecast {
    Fails,
    MightFail,
    /// The next boot is not affected, as far as the node can tell.
    WeakPoint,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootProblem {
    /// It stays the same if the words change, so that an acceptance does.
    pub id: u32,
    pub forecast: BootForecast,
    pub text: String,
    pub step: Step,
}

impl BootForecast {
    pub(crate) fn fails_if(is_certain: bool) -> Self {
        match is_certain {
            true => Self::Fails,
            false => Self::MightFail,
        }
    }

    /// `key` has the name of the check, and what it is about, such as a card or the version of a kernel.
    pub(crate) fn problem(
        self,
        key: &[&str],
        text: impl Into<String>,
        step: impl Into<Step>,
    ) -> BootProblem {
        BootProblem {
            id: fnv1a(key.join("/").as_bytes()),
            forecast: self,
            text: text.into(),
            step: step.into(),
        }
    }
}

impl BootFault {
    pub(super) fn properties(&self) -> Properties {
        let (rule, seen, delay) = match self {
            Self::Files { reasons, .. }
                if reasons.iter().all(|(it, _)| *it == Family::Packages) =>
            {
                (NODE_WOULD_NOT_RETURN, Cause, UPGRADE)
            }
            Self::Files { .. } => (NODE_WOULD_NOT_RETURN, Cause, Delay::CONFIRM),
            Self::Changed(_) => (BOOT_CHANGED, Cause, Delay::SPREAD),
            Self::Disk(_) => (DISK_UNWRITABLE, Cause, Delay::CONFIRM),
            Self::Mounts { .. } => (MOUNT_NOT_AT_BOOT, Cause, Delay::SPREAD),
            // The old connections to a server that has just died look well for some seconds.
            Self::Connections(_) => (CONNECTION_BLOCKED, Cause, Delay::LASTING),
            Self::Setup {
                forecast,
                is_upgrading,
                ..
            } => {
                let delay = match is_upgrading {
                    true => UPGRADE,
                    false => Delay::SPREAD,
                };
                match forecast {
                    BootForecast::Fails => (BOOT_WOULD_FAIL, Cause, delay),
                    BootForecast::MightFail => (BOOT_AT_RISK, Cause, delay),
                    BootForecast::WeakPoint => (BOOT_WEAK_POINT, Hint, delay),
                }
            }
        };
        Properties::new(rule, seen, Latent, delay)
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        match self {
            Self::Mounts { mount_points, .. } => count(mount_points.len()),
            Self::Changed(all) => all.iter().map(BootChange::id).collect(),
            Self::Setup { problems, .. } => problems.iter().map(|it| it.id).collect(),
            Self::Files { .. } | Self::Disk(_) | Self::Connections(_) => Vec::new(),
        }
    }
}
