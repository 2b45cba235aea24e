//! The record of an update that damaged a node. It outlasts the maintenance and the repair, because the
//! update would do the same to the other nodes.

use std::collections::BTreeMap;

use facts::report::Facts as _;
use facts::system::kernel::version_numbers;
use health::cluster::FreshNode;
use serde::{Deserialize, Serialize};

use super::Number;
use crate::request::Action;
use facts::name::NodeName;
use facts::system::kernel::Kernels;
use health::words::{Loss, News, Words};

/// The maximum number of regressions that are remembered. The newest are kept.
pub(super) const MAX_REGRESSIONS: usize = 16;
/// The beginnings of the names of packages that bring a kernel.
const KERNEL_PACKAGES: [&str; 4] = [
    "proxmox-kernel-",
    "proxmox-default-kernel",
    "pve-kernel-",
    "linux-image-",
];

/// Whether the package brings a kernel. The helper is named like one, but does not.
fn is_kernel(package: &str) -> bool {
    let mut starts = KERNEL_PACKAGES.iter();
    starts.any(|start| package.starts_with(start)) && !package.ends_with("-helper")
}

/// The damage that an update did to one node, its canary, during one maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regression {
    pub maintenance: Number,
    pub node: NodeName,
    /// When the rollout began, or else when the damage was seen. An earlier boot is not known to
    /// have used the update.
    pub since_unix_ms: i64,
    /// The kernel that the node booted or was to boot, if it is another one than before.
    pub kernel: Option<String>,
    /// The upgraded packages, with their new versions.
    pub packages: BTreeMap<String, String>,
    /// What happened to the node: `storage nas is not active`.
    #[serde(default)]
    pub damage: String,
    /// Whether the node was running again. Otherwise what it comes back with replaces this record.
    #[serde(default)]
    pub is_back: bool,
}

impl Regression {
    /// Whether the action brings a node any part of this update.
    pub(crate) fn would_reach(&self, node: &FreshNode<'_>, action: Action) -> bool {
        let mut packages = self.other_packages();
        self.kernel
            .as_ref()
            .is_some_and(|kernel| would_get_kernel(action, node, kernel))
            || packages.any(|package| would_get_package(action, self, node, package))
    }

    /// Returns the upgraded packages, except those that brought the kernel.
    fn other_packages(&self) -> impl Iterator<Item = (&String, &String)> {
        let all = self.packages.iter();
        all.filter(|(name, _)| self.kernel.is_none() || !is_kernel(name))
    }

    pub(crate) fn news(&self) -> News {
        let mut parts = Vec::from_iter(
            self.kernel
                .iter()
                .map(|version| format!("kernel {version}")),
        );
        for (name, version) in self.other_packages().take(3) {
            parts.push(format!("{name} {version}"));
        }

        let cause = match self.damage.as_str() {
            "" => format!("it got {}", parts.join(", ")),
            damage => format!("with {}, {damage}", parts.join(", ")),
        };
        let harm = format!("{} did not recover after this update", self.node);
        Words::new(cause).harm(Loss::Later, harm).news
    }
}

pub(crate) fn kernels<'a>(node: &'a FreshNode<'_>) -> Option<&'a Kernels> {
    node.boot()?.kernels.as_deref()
}

/// Whether the package was installed after the boot. `None` if unknown.
pub(crate) fn is_installed_since_boot(node: &FreshNode<'_>, package: &str) -> Option<bool> {
    Some(*node.packages()?.installed_at.get(package)? > node.power()?.booted_at?)
}

/// Whether the node can install such a package. Its list of updates is up to a day old, so an upgrade
/// can bring any.
fn can_install(action: Action, node: &FreshNode<'_>, matches: impl Fn(&str) -> bool) -> bool {
    let updates = node
        .packages()
        .and_then(|packages| packages.updates.as_ref());
    action == Action::Upgrade || updates.is_none_or(|all| all.keys().any(|name| matches(name)))
}

fn is_older_version(version: &str, other: &str) -> bool {
    version_numbers(version).lt(version_numbers(other))
}

/// Whether the node is about to move to this kernel or past it. It is if that cannot be told.
fn would_get_kernel(action: Action, node: &FreshNode<'_>, kernel: &str) -> bool {
    let Some(kernels) = kernels(node) else {
        return true;
    };
    let next = kernels.next.as_ref().map(|next| next.version.as_str());
    if !is_older_version(&kernels.running, kernel) {
        return kernels.running != kernel && next == Some(kernel);
    }

    let is_waiting = can_install(action, node, is_kernel);
    next.is_none_or(|next| !is_older_version(next, kernel))
        || (is_waiting && kernels.pinned.is_none())
}

/// Whether the node is about to install this version or a later one, or has not booted with it yet.
fn would_get_package(
    action: Action,
    regression: &Regression,
    node: &FreshNode<'_>,
    (name, version): (&String, &String),
) -> bool {
    let Some(packages) = node.packages() else {
        return true;
    };
    let Some(installed) = packages.versions.get(name) else {
        return false;
    };
    if is_older_version(installed, version) {
        return !packages.on_hold.contains(name)
            && can_install(action, node, |package| package == name);
    }
    if *node.name() == regression.node {
        return false;
    }

    let booted_at = node.power().and_then(|power| power.booted_at);
    let is_old_boot = booted_at.is_none_or(|at| at.as_millisecond() < regression.since_unix_ms);
    match is_installed_since_boot(node, name) {
        // A node that has a later version can have booted this one already.
        Some(true) => installed == version || is_old_boot,
        Some(false) => false,
        None => is_old_boot,
    }
}
