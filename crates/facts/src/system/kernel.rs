//! The kernel that a node boots next, its boot loader, and what becomes of the network cards.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::IfaceName;
use crate::name::hardware_address::HardwareAddress;

/// The running, installed and next kernels. Versions are written as `uname -r` prints them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kernels {
    pub running: String,
    /// `None` if `/boot` has no initrd for the running kernel.
    pub running_initrd_bytes: Option<u64>,
    /// The kernels in `/boot`, the newest first.
    pub installed: Vec<String>,
    /// The choice of `proxmox-boot-tool kernel pin`. A pin for the next boot only takes precedence.
    pub pinned: Option<String>,
    /// `None` if the boot loader starts no kernel that can be identified.
    pub next: Option<NextKernel>,
    pub loader: Loader,
    pub cards: Vec<Card>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextKernel {
    pub version: String,
    /// `None` if the file does not exist.
    pub image_bytes: Option<u64>,
    /// False if its entry in GRUB's menu names no initrd.
    pub loads_initrd: bool,
    /// `None` if there is no initrd.
    pub initrd_bytes: Option<u64>,
    /// Whether `modules.dep` exists. Without it no module can be loaded.
    pub has_modules: bool,
    pub has_zfs: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loader {
    pub kind: LoaderKind,
    pub is_uefi: bool,
    /// Whether GRUB started the running kernel, also if proxmox-boot-tool manages it.
    pub booted_by_grub: bool,
    /// Whether `/boot/grub/grub.cfg` is in use and empty.
    pub is_menu_empty: bool,
    /// When GRUB's packages were last installed or upgraded.
    pub grub_installed_at: Option<Timestamp>,
    /// The EFI system partitions (ESPs) that proxmox-boot-tool copies kernels to.
    pub esps: Vec<Esp>,
    /// Whether the ESP has a loader at the fallback path that upgrades of GRUB do not replace.
    pub has_stale_fallback: bool,
    /// Whether the firmware's first choice is a systemd-boot without any kernel.
    pub starts_empty_systemd_boot: bool,
    /// Whether a kernel was pinned after the last `proxmox-boot-tool refresh`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unapplied_pin: bool,
}

/// The program that decides which kernel boots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoaderKind {
    /// proxmox-boot-tool. Its menus are on partitions that are not mounted.
    BootTool,
    /// GRUB, with its menu in `/boot/grub`.
    Grub,
    /// Any other. It is assumed to start the newest kernel.
    #[default]
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Esp {
    pub uuid: String,
    /// `None` if udev lists no file systems.
    pub exists: Option<bool>,
}

/// A network interface that is a device of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    pub name: IfaceName,
    /// The card's own address, also while a bond overrides it.
    pub mac: Option<HardwareAddress>,
    pub naming: Naming,
    /// The module that drives it now.
    pub module: String,
    /// Whether that module was built apart from the kernel, as DKMS does.
    pub is_out_of_tree: bool,
    /// `None` if there is no next kernel, or it has no modules.
    pub next_driver: Option<NextDriver>,
}

/// The origin of a card's name at the next boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Naming {
    /// The kernel and udev choose it.
    Automatic,
    /// A systemd.link file gives it this name.
    LinkFile(String),
    /// A udev rule gives it its present name.
    UdevRule,
}

/// The driver that the next kernel has for a card.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NextDriver {
    Same,
    /// The kernel's own module replaces an out-of-tree module of the same name.
    InTree,
    /// Only this other module supports the card.
    Other(String),
    /// The module exists, but does not list the card's ids.
    Unlisted,
    /// The module exists, but modprobe is told not to load it.
    Blacklisted,
    /// `module_blacklist=` makes the kernel refuse the module.
    Refused,
    /// The module has no signature, and the kernel is locked down, as under Secure Boot.
    Unsigned,
    /// Since the last boot, vfio-pci or pci-stub was told to take cards with these ids.
    Claimed,
    Missing,
}

/// Returns the numbers of a version, which order versions: `[6, 8, 12, 9]` for `6.8.12-9-pve`.
pub fn version_numbers(version: &str) -> impl Iterator<Item = u64> {
    let parts = version.split(|sign: char| !sign.is_ascii_digit());
    parts.filter_map(|part| part.parse().ok())
}

/// Returns whether two kernels belong to the same series, such as 6.8.
pub fn is_same_series(one: &str, other: &str) -> bool {
    version_numbers(one)
        .take(2)
        .eq(version_numbers(other).take(2))
}
