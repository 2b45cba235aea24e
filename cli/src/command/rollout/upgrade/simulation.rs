//! The simulated upgrade of a node, and the reasons not to run it unattended.
//!
//! apt does what the repositories allow. With a missing or wrong one it upgrades only Debian's half of
//! the node, removes Proxmox VE, or begins a release upgrade. None of that is an error to apt.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::name::NodeName;
use facts::name::list::listed;
use judge::maintenance::rollout::MICROCODE_PACKAGES;

/// The packages whose major version is that of a release, which has an upgrade guide of its own.
const RELEASES: [(&str, &str); 5] = [
    ("base-files", "Debian"),
    ("proxmox-ve", "Proxmox VE"),
    ("pve-manager", "Proxmox VE"),
    ("ceph-base", "Ceph"),
    ("ceph-common", "Ceph"),
];
/// The beginnings of the names of Proxmox's own packages.
const PROXMOX_PACKAGES: [&str; 9] = [
    "proxmox-",
    "pve-",
    "libproxmox-",
    "libpve-",
    "qemu-server",
    "lxc-pve",
    "corosync",
    "ifupdown2",
    "ceph",
];

/// The output of `apt.sh simulate`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Simulation {
    error: Option<String>,
    /// Those of Debian and Proxmox, without their addresses: mirrors do not make nodes differ.
    repositories: BTreeSet<String>,
    /// The major version of pve-manager, and the highest that a repository offers.
    installed_major: Option<u32>,
    offered_major: Option<u32>,
    /// The versions that pve-manager and Ceph would have.
    candidates: BTreeMap<String, String>,
    installs: Vec<Install>,
    pub(crate) removals: Vec<String>,
}

#[derive(Debug, Clone)]
struct Install {
    package: String,
    old_major: Option<u32>,
    new_major: Option<u32>,
}

/// A reason not to upgrade a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Objection {
    NoLogin(String),
    AptFails(String),
    NoProxmoxRepository,
    NewRelease(&'static str, u32),
    Removes(Vec<String>),
    /// The node has this repository, and those nodes do not.
    ExtraRepository(String, Vec<NodeName>),
    /// The node would get this version of a package, and another node another.
    OtherVersion(String, String),
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin(why) => write!(f, "root cannot run apt: {why}"),
            Self::AptFails(line) => write!(f, "apt fails: {line}"),
            Self::NoProxmoxRepository => {
                write!(f, "no repository offers this release of Proxmox VE")
            }
            Self::NewRelease(product, major) => write!(f, "apt would upgrade to {product} {major}"),
            Self::Removes(packages) => write!(f, "apt would remove {}", packages.join(", ")),
            Self::ExtraRepository(name, others) => {
                write!(
                    f,
                    "the repository {name} is enabled, unlike on {}",
                    listed(others)
                )
            }
            Self::OtherVersion(package, version) => {
                write!(f, "the repositories lead to {package} {version}")
            }
        }
    }
}

impl Objection {
    pub(crate) fn step(&self) -> &'static str {
        match self {
            Self::NoLogin(_) => "Make `ssh root@NODE` work from here, without a question.",
            Self::AptFails(_) => {
                "Repair or disable that repository or package; `apt-get update` there shows more."
            }
            Self::NoProxmoxRepository => "Enable one in Proxmox VE, under Updates > Repositories.",
            Self::NewRelease(..) => {
                "Follow Proxmox's upgrade guide for it, or disable that repository."
            }
            Self::Removes(_) => {
                "Look for a repository that is missing, or made for another release."
            }
            Self::ExtraRepository(..) | Self::OtherVersion(..) => {
                "Give all nodes the same repositories, or name the nodes that have the same."
            }
        }
    }
}

impl Simulation {
    pub(super) fn parse(text: &str) -> Self {
        let mut simulation = Self::default();
        for (tag, rest) in text.lines().filter_map(|line| line.split_once(' ')) {
            let (first, others) = rest.split_once(' ').unwrap_or((rest, ""));
            match tag {
                "Error" => simulation.error = Some(rest.to_owned()),
                "Repository" => simulation.repositories.extend(repository_name(rest)),
                "Installed" => simulation.installed_major = major(rest),
                "Offered" => simulation.offered_major = simulation.offered_major.max(major(rest)),
                "Candidate" => {
                    simulation
                        .candidates
                        .insert(first.to_owned(), others.to_owned());
                }
                // `Inst pve-manager [8.4.1] (9.0.3 Proxmox:stable [all])`. A new package has no `[8.4.1]`.
                "Inst" => simulation.installs.push(Install {
                    package: first.to_owned(),
                    old_major: others.strip_prefix('[').and_then(major),
                    new_major: others.split_once('(').and_then(|(_, new)| major(new)),
                }),
                "Remv" | "Purg" => simulation.removals.push(first.to_owned()),
                _ => {}
            }
        }
        simulation
    }

    pub(crate) fn package_count(&self) -> usize {
        self.installs.len()
    }

    /// Whether the upgrade brings a kernel or microcode. This is for the plan; afterwards, the node's
    /// own facts decide about the reboot.
    pub(crate) fn brings_reboot(&self) -> bool {
        let mut packages = self.installs.iter().map(|install| install.package.as_str());
        packages.any(|name| is_versioned_kernel(name) || MICROCODE_PACKAGES.contains(&name))
    }

    /// Whether this does no more than an earlier simulation, which the operator has confirmed. Other new
    /// packages, such as Debian's fixes, change nothing in the plan.
    pub(crate) fn is_within(&self, confirmed: &Self) -> bool {
        let mut removals = self.removals.iter();
        self.candidates == confirmed.candidates
            && removals.all(|package| confirmed.removals.contains(package))
            && (confirmed.brings_reboot() || !self.brings_reboot())
    }

    /// Returns the first thing that is wrong with this node's upgrade. Each explains the later ones.
    fn objection(&self) -> Option<Objection> {
        if let Some(line) = &self.error {
            return Some(Objection::AptFails(line.clone()));
        }
        if self.offered_major.is_none() || self.offered_major < self.installed_major {
            return Some(Objection::NoProxmoxRepository);
        }

        for (package, product) in RELEASES {
            if let Some(install) = self.installs.iter().find(|it| it.package == package)
                && let (Some(old), Some(new)) = (install.old_major, install.new_major)
                && new > old
            {
                return Some(Objection::NewRelease(product, new));
            }
        }

        // An ordinary update can replace a kernel by its signed twin.
        let mut removed = self.removals.clone();
        removed.retain(|name| {
            PROXMOX_PACKAGES.iter().any(|start| name.starts_with(start))
                && !is_versioned_kernel(name)
        });
        (!removed.is_empty()).then_some(Objection::Removes(removed))
    }
}

/// Returns all that speaks against upgrading these nodes.
pub(super) fn objections(nodes: &BTreeMap<NodeName, Simulation>) -> Vec<(NodeName, Objection)> {
    // A node with a fault of its own also differs from the others, which would say nothing new.
    let mut found = Vec::new();
    for (node, simulation) in nodes {
        found.extend(simulation.objection().map(|it| (node.clone(), it)));
    }
    if !found.is_empty() {
        return found;
    }

    for (node, simulation) in nodes {
        for name in &simulation.repositories {
            let lacking = nodes
                .iter()
                .filter(|(_, it)| !it.repositories.contains(name));
            let lacking = Vec::from_iter(lacking.map(|(other, _)| other.clone()));
            if !lacking.is_empty() {
                found.push((
                    node.clone(),
                    Objection::ExtraRepository(name.clone(), lacking),
                ));
            }
        }
    }
    if !found.is_empty() {
        return found;
    }

    // The repositories of Ceph's releases differ only in their addresses. So does a stale mirror.
    for (node, simulation) in nodes {
        for (package, version) in &simulation.candidates {
            let mut others = nodes.values().filter_map(|it| it.candidates.get(package));
            if others.any(|other| other != version) {
                let objection = Objection::OtherVersion(package.clone(), version.clone());
                found.push((node.clone(), objection));
            }
        }
    }
    found
}

/// Names a repository on which the nodes must agree. One node may have a vendor's tools or firmware.
fn repository_name(fields: &str) -> Option<String> {
    match *Vec::from_iter(fields.split('|')) {
        ["Proxmox", release, component] => Some(format!("Proxmox {release} {component}")),
        ["Debian", release, "main"] => Some(format!("Debian {release}")),
        _ => None,
    }
}

/// Whether the package has a kernel: `proxmox-kernel-6.14.8-2-pve-signed`, but not `proxmox-kernel-helper`.
/// Unlike for the canary, `proxmox-default-kernel` is none: its removal must stop the upgrade.
fn is_versioned_kernel(package: &str) -> bool {
    let starts = ["proxmox-kernel-", "pve-kernel-", "linux-image-"];
    let version = starts.iter().find_map(|start| package.strip_prefix(start));
    version.and_then(major).is_some()
}

/// Returns the first number of a version, after its epoch.
fn major(version: &str) -> Option<u32> {
    let (number, rest) = version.split_at(
        version
            .find(|ch: char| !ch.is_ascii_digit())
            .unwrap_or(version.len()),
    );
    match rest.strip_prefix(':') {
        Some(after_epoch) => major(after_epoch),
        None => number.parse().ok(),
    }
}
