//! The work that a node's facts show: waiting updates, and a kernel or microcode that it has not booted.

use crate::maintenance::record::canary::{is_installed_since_boot, kernels};
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;

/// Debian's microcode is loaded from the initramfs, so it takes effect only at a boot.
pub const MICROCODE_PACKAGES: [&str; 2] = ["intel-microcode", "amd64-microcode"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Work {
    /// The number of waiting updates. `None` if unknown.
    pub updates: Option<usize>,
    /// Whether the next boot starts another kernel or microcode. `None` if unknown.
    pub needs_reboot: Option<bool>,
    /// Whether dpkg has left a package unfinished.
    is_interrupted: bool,
    /// All of this in words.
    pub(super) sentence: String,
}

impl Work {
    /// Reads from the node's facts which updates wait, and whether it needs a reboot.
    pub(super) fn of(node: &FreshNode<'_>) -> Self {
        let packages = node.packages();
        let updates = packages.and_then(|packages| packages.updates.as_ref());
        let unsettled = packages.and_then(|packages| packages.unsettled.as_ref());
        let is_interrupted = unsettled.is_some_and(|all| !all.is_empty());
        let boots = kernels(node)
            .and_then(|kernels| Some((&kernels.running, &kernels.next.as_ref()?.version)));

        let mut clauses = Vec::new();
        match updates {
            None => clauses.push("does not list its updates".to_owned()),
            Some(all) if all.is_empty() => {}
            Some(all) => {
                let notable = all.iter().filter(|(name, _)| is_notable(name)).take(3);
                let notable = Vec::from_iter(notable.map(|(name, new)| format!("{name} {new}")));
                let count = counted(all.len(), "update");
                clauses.push(match notable.is_empty() {
                    true => count,
                    false => format!("{count} ({})", notable.join(", ")),
                });
            }
        }
        if is_interrupted {
            clauses.push("dpkg has not finished".to_owned());
        }
        let has_new_microcode = MICROCODE_PACKAGES
            .iter()
            .any(|package| is_installed_since_boot(node, package) == Some(true));
        let needs_reboot = match boots {
            Some((running, next)) if running != next => {
                clauses.push(format!("needs a reboot from kernel {running} to {next}"));
                Some(true)
            }
            _ if has_new_microcode => {
                clauses.push("needs a reboot for new microcode".to_owned());
                Some(true)
            }
            Some(_) => Some(false),
            None => {
                clauses.push("its next kernel is unknown".to_owned());
                None
            }
        };

        Self {
            updates: updates.map(|all| all.len()),
            needs_reboot,
            is_interrupted,
            sentence: clauses.join("; "),
        }
    }

    /// Whether updates, a reboot or an interrupted dpkg run are known to remain.
    pub(super) fn is_left(&self) -> bool {
        self.updates.is_some_and(|count| count > 0)
            || self.needs_reboot == Some(true)
            || self.is_interrupted
    }

    pub(super) fn is_known(&self) -> bool {
        self.updates.is_some() && self.needs_reboot.is_some()
    }
}

/// Whether the package is worth naming in the plan: a series of kernels, or a main component.
fn is_notable(package: &str) -> bool {
    match package.strip_prefix("proxmox-kernel-") {
        Some(series) => series
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.'),
        None => ["pve-manager", "corosync", "ceph-osd"].contains(&package),
    }
}
