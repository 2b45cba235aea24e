//! Reads each network card's driver and the origin of its name, now and at the next boot.

use facts::hardware_address::HardwareAddress;
use facts::kernel::{Card, Naming};
use facts::name::{IfaceName, is_guest_interface};
use facts::parse::modules::{self, Modules};
use facts::parse::net_class;
use facts::parse::unit_file::{self, LinkFile};

use super::files::{Files, file_name};
use crate::source::reading_builder::NotRead;

const SYSFS: &str = "sys/class/net";
const LINK_DIRS: &[&str] = &[
    "etc/systemd/network",
    "run/systemd/network",
    "usr/local/lib/systemd/network",
    "usr/lib/systemd/network",
];
const MODPROBE_DIRS: &[&str] = &["etc/modprobe.d", "usr/lib/modprobe.d"];
const MAX_CARDS: usize = 256;

/// Reads the cards. `next` is the module index of the next kernel.
pub(super) fn read(files: &mut Files<'_>, next: Option<Modules<'_>>) -> Result<Vec<Card>, NotRead> {
    let links = files.texts(LINK_DIRS, ".link")?;
    let links = Vec::from_iter(links.iter().map(|text| unit_file::link(text)));
    let rules = files.texts(&["etc/udev/rules.d"], ".rules")?.join("\n");
    let blacklist = modules::blacklist(&files.texts(MODPROBE_DIRS, ".conf")?.join("\n"));
    let mut names = files.names(SYSFS)?;
    names.retain(|name| !is_guest_interface(name));
    let mut cards = Vec::new();
    for name in names.into_iter().filter_map(|it| IfaceName::new(it).ok()) {
        let dir = format!("{SYSFS}/{name}");
        let uevent = files.text(&format!("{dir}/device/uevent"))?;
        let uevent = uevent.unwrap_or_default();
        let Some(driver) = net_class::driver(&uevent).ok().and_then(|it| it.value) else {
            continue;
        };
        // SR-IOV can create hundreds of virtual functions. Those for guests stay down.
        let is_virtual = files
            .link_target(&format!("{dir}/device/physfn"))?
            .is_some();
        if is_virtual && files.line(&format!("{dir}/operstate"))?.as_deref() == Some("down") {
            continue;
        }
        if cards.len() == MAX_CARDS {
            (files.builder).remark(SYSFS, format!("there are more than {MAX_CARDS} cards"));
            return Err(NotRead);
        }
        let link = files.link_target(&format!("{dir}/device/driver/module"))?;
        let module = modules::normal_name(link.as_deref().map_or(driver.as_str(), file_name));
        let taint = files.line(&format!("sys/module/{module}/taint"))?;
        let own = files.line(&format!("{dir}/bonding_slave/perm_hwaddr"))?;
        // Type 3 is an address that a program has set, as `hwaddress` does.
        let is_set = own.is_none()
            && files.line(&format!("{dir}/addr_assign_type"))?.as_deref() == Some("3");
        let mac = own.or(files.line(&format!("{dir}/address"))?);
        let mac: Option<HardwareAddress> = mac.and_then(|it| it.parse().ok());
        let mut card = Card {
            naming: naming(&name, mac.as_ref(), is_set, &links, &rules),
            name,
            mac,
            module,
            is_out_of_tree: taint.is_some_and(|flags| flags.contains('O')),
            next_driver: None,
        };
        let device = uevent.lines().find_map(|it| it.strip_prefix("MODALIAS="));
        card.next_driver = next.map(|next| next.driver(&card, device, &blacklist));
        cards.push(card);
    }
    Ok(cards)
}

fn naming(
    name: &IfaceName,
    mac: Option<&HardwareAddress>,
    is_mac_set: bool,
    links: &[LinkFile],
    rules: &str,
) -> Naming {
    let name = name.as_str();
    let by_address =
        |link: &&LinkFile| !link.has_other_match && mac.is_some_and(|it| link.macs.contains(it));
    // A file that matches in another way is taken to mean the card that has its name.
    let by_name = |link: &&LinkFile| {
        let own = mac.filter(|_| !is_mac_set && !link.macs.is_empty());
        link.name.as_deref() == Some(name) && own.is_none_or(|it| link.macs.contains(it))
    };
    let link = links.iter().find(by_address).or(links.iter().find(by_name));
    let assignment = format!("NAME=\"{name}\"");
    let is_rule =
        |line: &str| !line.starts_with('#') && line.replace([' ', ':'], "").contains(&assignment);
    match link.and_then(|link| link.name.clone()) {
        _ if link.is_none_or(|it| !by_name(&it)) && rules.lines().any(is_rule) => Naming::UdevRule,
        Some(name) => Naming::LinkFile(name),
        None => Naming::Automatic,
    }
}
