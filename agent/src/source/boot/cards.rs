//! Reads each network card's driver and the origin of its name, now and at the next boot.

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, is_guest_interface};
use facts::parse::modules::{self, Modules, Policy};
use facts::parse::net_class;
use facts::parse::unit_file::{self, LinkFile};
use facts::system::kernel::{Card, Naming, NextDriver};
use jiff::Timestamp;

use super::files::{Files, file_name};
use crate::source::reading_builder::NotRead;

const SYSFS: &str = "sys/class/net";
const LINK_DIRS: &[&str] = &[
    "etc/systemd/network",
    "run/systemd/network",
    "usr/local/lib/systemd/network",
    "usr/lib/systemd/network",
];
const MODPROBE_DIRS: &[&str] = &[
    "etc/modprobe.d",
    "usr/local/lib/modprobe.d",
    "usr/lib/modprobe.d",
];
/// The end of a signed module.
const SIGNATURE: &str = "~Module signature appended~\n";
const MAX_CARDS: usize = 256;

/// Reads the cards. `next` is the module index of the next kernel with its directory, and
/// `arguments` is its command line.
pub(super) fn read(
    files: &mut Files<'_>,
    next: Option<(Modules<'_>, &str)>,
    arguments: &str,
) -> Result<Vec<Card>, NotRead> {
    let links = files.merged_texts(LINK_DIRS, ".link")?;
    let links = Vec::from_iter(links.iter().map(|text| unit_file::link(text)));
    let rules = files
        .merged_texts(&["etc/udev/rules.d"], ".rules")?
        .join("\n");
    let policy = module_policy(files, arguments)?;

    let mut cards = Vec::new();
    for name in files.list_dir(SYSFS)? {
        if is_guest_interface(&name) {
            continue;
        }
        let Ok(name) = IfaceName::new(name) else {
            continue;
        };

        let dir = format!("{SYSFS}/{name}");
        let uevent = files.text(&format!("{dir}/device/uevent"))?;
        let uevent = uevent.unwrap_or_default();
        let Some(driver) = net_class::driver(&uevent)
            .ok()
            .and_then(|parsed| parsed.value)
        else {
            continue;
        };
        if is_unused_virtual_function(files, &dir)? {
            continue;
        }
        if cards.len() == MAX_CARDS {
            files
                .builder
                .record_problem(SYSFS, format!("there are more than {MAX_CARDS} cards"));
            return Err(NotRead);
        }

        let link = files.link_target(&format!("{dir}/device/driver/module"))?;
        let module = modules::normal_name(link.as_deref().map_or(driver.as_str(), file_name));
        let taint = files.first_line(&format!("sys/module/{module}/taint"))?;
        let (mac, is_mac_set) = read_mac(files, &dir)?;

        let mut card = Card {
            naming: name_origin(&name, mac.as_ref(), is_mac_set, &links, &rules),
            name,
            mac,
            module,
            is_out_of_tree: taint.is_some_and(|flags| flags.contains('O')),
            next_driver: None,
        };
        if let Some((modules, modules_dir)) = next {
            let modalias = uevent
                .lines()
                .find_map(|line| line.strip_prefix("MODALIAS="));
            let driver = next_driver(files, modules, modules_dir, &card, modalias, &policy)?;
            card.next_driver = Some(driver);
        }
        cards.push(card);
    }
    Ok(cards)
}

/// Returns a card's hardware address, and whether a program has set it. For a member of a bond, this
/// is the address that the card had before it joined.
fn read_mac(files: &mut Files<'_>, dir: &str) -> Result<(Option<HardwareAddress>, bool), NotRead> {
    let permanent = files.first_line(&format!("{dir}/bonding_slave/perm_hwaddr"))?;
    let mut is_set = false;
    if permanent.is_none() {
        // Type 3 is an address that a program has set, as `hwaddress` does.
        let assign_type = files.first_line(&format!("{dir}/addr_assign_type"))?;
        is_set = assign_type.as_deref() == Some("3");
    }

    let current = files.first_line(&format!("{dir}/address"))?;
    let mac: Option<HardwareAddress> = permanent.or(current).and_then(|text| text.parse().ok());
    Ok((mac, is_set))
}

/// Returns whether the interface is an SR-IOV virtual function that is down, as those for guests
/// are.
fn is_unused_virtual_function(files: &mut Files<'_>, dir: &str) -> Result<bool, NotRead> {
    if files
        .link_target(&format!("{dir}/device/physfn"))?
        .is_none()
    {
        return Ok(false);
    }
    Ok(files.first_line(&format!("{dir}/operstate"))?.as_deref() == Some("down"))
}

/// Returns the driver that the kernel with the modules in `dir` has for a card.
fn next_driver(
    files: &mut Files<'_>,
    modules: Modules<'_>,
    dir: &str,
    card: &Card,
    modalias: Option<&str>,
    policy: &Policy,
) -> Result<NextDriver, NotRead> {
    let driver = modules.driver(card, modalias, policy);
    if driver == NextDriver::Same
        && let Some(path) = modules.path(&card.module)
        && !path.starts_with("kernel/")
        && lacks_signature(files, &format!("{dir}/{path}"))?
    {
        return Ok(NextDriver::Unsigned);
    }
    Ok(driver)
}

/// Reads what keeps modules from loading at the next boot, from modprobe.d and the kernel's command
/// line.
fn module_policy(files: &mut Files<'_>, arguments: &str) -> Result<Policy, NotRead> {
    let stat = files.text("proc/stat")?.unwrap_or_default();
    let second = stat.lines().find_map(|line| line.strip_prefix("btime "));
    let booted_at = second.and_then(|second| Timestamp::from_second(second.parse().ok()?).ok());

    let mut policy = Policy::default();
    for path in files.merged_paths(MODPROBE_DIRS)?.values() {
        if path.ends_with(".conf") {
            let is_new = files.host.written_at(path) > booted_at;
            policy.add_file(&files.text(path)?.unwrap_or_default(), is_new);
        }
    }
    policy.add_command_line(arguments, &files.text("proc/cmdline")?.unwrap_or_default());
    Ok(policy)
}

/// Whether the kernel demands a signature that this module lacks. Compression hides a signature.
fn lacks_signature(files: &mut Files<'_>, path: &str) -> Result<bool, NotRead> {
    if !path.ends_with(".ko") {
        return Ok(false);
    }
    let lockdown = files.first_line("sys/kernel/security/lockdown")?;
    if lockdown.is_none_or(|modes| modes.contains("[none]")) {
        return Ok(false);
    }
    let end = files.host.read_end(path, SIGNATURE.len() as u64);
    let end = files.builder.or_not_read(path, end)?;
    Ok(end.is_some_and(|(text, _)| text != SIGNATURE))
}

/// Returns what gives a card its name: a udev rule, a `.link` file, or systemd's automatic naming.
fn name_origin(
    name: &IfaceName,
    mac: Option<&HardwareAddress>,
    is_mac_set: bool,
    links: &[LinkFile],
    rules: &str,
) -> Naming {
    let name = name.as_str();

    // A file that matches in another way is taken to mean the card that has its name.
    let own_mac = mac.filter(|_| !is_mac_set);
    let by_address = links
        .iter()
        .find(|link| !link.has_other_match && mac.is_some_and(|mac| link.macs.contains(mac)));
    let link = by_address.or_else(|| links.iter().find(|link| keeps_name(link, name, own_mac)));

    let is_kept_by_link = link.is_some_and(|link| keeps_name(link, name, own_mac));
    if !is_kept_by_link && has_naming_rule(rules, name) {
        return Naming::UdevRule;
    }
    match link.and_then(|link| link.name.clone()) {
        Some(name) => Naming::LinkFile(name),
        None => Naming::Automatic,
    }
}

/// Whether the link file assigns `name`, and is not meant for a card with another address.
fn keeps_name(link: &LinkFile, name: &str, own_mac: Option<&HardwareAddress>) -> bool {
    link.name.as_deref() == Some(name)
        && (link.macs.is_empty() || own_mac.is_none_or(|mac| link.macs.contains(mac)))
}

/// Whether one of the udev rules assigns `name`.
fn has_naming_rule(rules: &str, name: &str) -> bool {
    let assignment = format!("NAME=\"{name}\"");
    rules
        .lines()
        .any(|line| !line.starts_with('#') && line.replace([' ', ':'], "").contains(&assignment))
}
