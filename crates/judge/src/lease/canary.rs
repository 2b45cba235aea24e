//! The record of an update that damaged a node. It outlasts the lease and the repair, because the
//! update would do the same to the other nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Number;
use facts::name::{IfaceName, NodeName};
use health::purpose::Purpose;

/// The maximum number of regressions that are remembered. The newest are kept.
pub(super) const MAX_REGRESSIONS: usize = 16;
/// The maximum number of damages in one regression.
pub(crate) const MAX_DAMAGES: usize = 16;
/// The packages that name, drive or configure cards.
const NETWORK_PACKAGES: [&str; 5] = [
    "udev",
    "pve-firmware",
    "ifupdown2",
    "openvswitch-switch",
    "frr",
];
/// The beginnings of the names of packages that bring a kernel.
const KERNEL_PACKAGES: [&str; 4] = [
    "proxmox-kernel-",
    "proxmox-default-kernel",
    "pve-kernel-",
    "linux-image-",
];

/// Whether the package brings a kernel. The helper is named like one, but does not.
pub(crate) fn is_kernel(package: &str) -> bool {
    let mut starts = KERNEL_PACKAGES.iter();
    starts.any(|start| package.starts_with(start)) && !package.ends_with("-helper")
}

fn is_network_package(package: &str) -> bool {
    NETWORK_PACKAGES.contains(&package)
}

/// The damage that an update did to one node, its canary, during one maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regression {
    pub lease: Number,
    pub node: NodeName,
    /// When the rollout began, or else when the damage was seen. An earlier boot is not known to
    /// have used the update.
    pub since_unix_ms: i64,
    /// The kernel that the node booted or was to boot, if it is another one than before.
    pub kernel: Option<String>,
    /// The upgraded packages, with their new versions.
    pub packages: BTreeMap<String, String>,
    /// The driver of each of the node's cards, under its old and its new name.
    pub drivers: BTreeMap<IfaceName, Option<String>>,
    /// The cards that were not in service before, under both names.
    pub spare: BTreeSet<IfaceName>,
    pub damages: BTreeSet<Damage>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Damage {
    /// A card got another name. It is in use on this node or on another one.
    Renamed { card: IfaceName, to: IfaceName },
    /// Such a card is gone, down, or no longer in its bond or bridge.
    CardLost(IfaceName),
    /// A need has no path, or a storage is not active.
    Broken(Purpose),
    /// The node stayed silent and out of the cluster for longer than a reboot takes.
    StayedDown,
}

impl Damage {
    pub(crate) fn card(&self) -> Option<&IfaceName> {
        match self {
            Self::Renamed { card, .. } | Self::CardLost(card) => Some(card),
            Self::Broken(_) | Self::StayedDown => None,
        }
    }
}

impl Regression {
    /// Returns the packages that can have caused the damage besides the kernel, with their versions.
    /// Only few packages affect a card. Any can break a storage, corosync or the boot.
    pub(crate) fn suspects(&self, damage: &Damage) -> impl Iterator<Item = (&String, &String)> {
        let has_likely_cause =
            self.kernel.is_some() || self.packages.keys().any(|name| is_network_package(name));
        let blames_network_only = damage.card().is_some() && has_likely_cause;

        self.packages.iter().filter(move |(name, _)| {
            if blames_network_only {
                is_network_package(name)
            } else {
                self.kernel.is_none() || !is_kernel(name)
            }
        })
    }

    /// Whether the damage is to a card that the canary itself did not need.
    pub(crate) fn is_to_spare(&self, damage: &Damage) -> bool {
        damage.card().is_some_and(|card| self.spare.contains(card))
    }

    /// Describes one damage: `on pve-01 this kernel renamed ens1f1 to ens1f1np1`.
    pub(crate) fn headline(&self, damage: &Damage) -> String {
        let cause = match self.kernel.is_some() && self.suspects(damage).next().is_none() {
            true => "kernel",
            false => "update",
        };
        let effect = match damage {
            Damage::Renamed { card, to } => format!("renamed {card} to {to}"),
            Damage::CardLost(card) => format!("took {card} out of service"),
            Damage::Broken(purpose) => format!("broke {purpose}"),
            Damage::StayedDown => "was followed by a failed boot".to_owned(),
        };
        format!("on {} this {cause} {effect}", self.node)
    }
}
