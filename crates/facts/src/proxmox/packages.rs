//! The versions of relevant packages, waiting updates, and the packages that dpkg left unfinished.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::text::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packages {
    /// The installed version of pve-manager.
    pub manager_version: Option<String>,
    /// The versions of the packages that `parse::dpkg_status` lists.
    pub versions: BTreeMap<String, String>,
    /// When dpkg unpacked each of them. A package has no entry if that is unknown.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub installed_at: BTreeMap<String, Timestamp>,
    /// Packages left by an interrupted upgrade, which may keep the node from booting. Covers all
    /// packages, not only the relevant ones. `None` if dpkg's list was not read.
    pub unsettled: Option<Vec<UnsettledPackage>>,
    /// The number of half-installed packages that were omitted from `unsettled` to limit its size.
    pub unsettled_not_kept: u32,
    /// The relevant packages that are held back from upgrades.
    pub on_hold: BTreeSet<String>,
    /// The new version of each package that an upgrade would install, relevant or not. `None` if
    /// Proxmox VE's list of updates is missing or unreadable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updates: Option<BTreeMap<String, String>>,
}

impl Packages {
    /// The major version of Proxmox VE.
    pub fn major_version(&self) -> Option<u32> {
        let version = self.manager_version.as_deref()?;
        version.split('.').next()?.parse().ok()
    }

    /// Whether the network files can name an interface by an alternative name. ifupdown2 resolves
    /// those since Proxmox VE 9.
    pub fn resolves_altnames(&self) -> Option<bool> {
        Some(self.major_version()? >= 9)
    }

    /// Whether HA's scheduler also counts the guests that it does not manage. These versions are
    /// from debian/changelog of pve-ha-manager 5.2.8.
    pub fn ha_counts_all_guests(&self) -> Option<bool> {
        self.is_ha_manager_at_least([5, 1, 2])
    }

    /// Whether HA has the command `disarm-ha`.
    pub fn ha_can_disarm(&self) -> Option<bool> {
        self.is_ha_manager_at_least([5, 1, 3])
    }

    /// Whether a disarmed LRM exits at a shutdown. Before, it waited until HA was armed again
    /// (`shutdown_request` in PVE/HA/LRM.pm).
    pub fn ha_exits_while_disarmed(&self) -> Option<bool> {
        self.is_ha_manager_at_least([5, 2, 3])
    }

    fn is_ha_manager_at_least(&self, at_least: [u32; 3]) -> Option<bool> {
        Some(is_at_least(self.versions.get("pve-ha-manager")?, at_least))
    }

    /// Whether guests have an identity in their configuration, which an older node would lose
    /// (`MIN_PVE_MANAGER_VERSION` in PVE/GuestIdentity.pm, pve-guest-common 6.0.16).
    pub fn has_guest_identities(&self) -> Option<bool> {
        Some(is_at_least(self.manager_version.as_ref()?, [9, 2, 33]))
    }
}

fn is_at_least(version: &str, at_least: [u32; 3]) -> bool {
    let numbers = version.split(|letter: char| !letter.is_ascii_digit());
    numbers
        .map_while(|number| number.parse::<u32>().ok())
        .ge(at_least)
}

/// A package whose installation or removal dpkg has not finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsettledPackage {
    pub package: String,
    pub version: Option<String>,
    pub state: DpkgState,
    /// Whether the package is broken and must be reinstalled.
    pub reinstall_required: bool,
}

words! {
    /// A package's installation state; see "Package states" in dpkg(1).
    pub enum DpkgState {
        NotInstalled = "not-installed",
        ConfigFiles = "config-files",
        HalfInstalled = "half-installed",
        Unpacked = "unpacked",
        HalfConfigured = "half-configured",
        TriggersAwaited = "triggers-awaited",
        TriggersPending = "triggers-pending",
        Installed = "installed",
    }
}

impl DpkgState {
    /// Whether dpkg has no work left for the package. False for an unknown state.
    pub fn is_settled(&self) -> bool {
        matches!(
            self,
            Self::NotInstalled | Self::ConfigFiles | Self::Installed
        )
    }
}
