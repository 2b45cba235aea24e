//! Checks that each card in use keeps its driver and its name.

use facts::name::IfaceName;
use facts::name::list::listed;
use facts::report::Facts as _;
use facts::shell;
use facts::system::kernel::{Card, Kernels, Naming, NextDriver, is_same_series};

use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;
use crate::fault::BootForecast::{self, MightFail};
use crate::fault::BootProblem;
use crate::topology::{GraphNode, Need};
use crate::world::configured::is_used_at_boot;

const PIN_NAMES: &str =
    "Have a console ready, or pin the names with link files: see `quorate explain boot-at-risk`.";

/// Returns the problems of the NICs in use at the next boot: a lost driver or a changed name.
pub(super) fn card_problems(node: &FreshNode<'_>, kernels: &Kernels) -> Vec<BootProblem> {
    let graph = node.cluster.graph(node.now);
    let own = graph.node(node.name());
    let mut cards = Vec::from_iter(&kernels.cards);
    cards.retain(|card| is_card_in_use(node, own, &card.name));

    let lost: Vec<&IfaceName> = cards
        .iter()
        .filter(|card| loses_driver_at_boot(card) || unconfigured_new_name(node, card).is_some())
        .map(|card| &card.name)
        .collect();
    // A bond that keeps a port, or a second corosync link, brings the node back all the same.
    let if_lost = BootForecast::fails_if(is_cut_off_without(own, &lost));

    let mut problems = Vec::new();
    for card in &cards {
        problems.extend(driver_problem(kernels, card, if_lost));
        if let Some(new) = unconfigured_new_name(node, card) {
            problems.push(if_lost.problem(&["link-file", card.name.as_str(), new], 
                format!("a link file renames {} to {new}, but the network configuration uses the old name", card.name),
                "Use the new name in /etc/network/interfaces.new, or remove the link file.",
            ));
        }
    }
    problems.extend(orphaned_names_problem(kernels, &cards));
    problems.extend(unpinned_names_problem(kernels, &cards));
    problems
}

/// Whether the NIC or a VLAN on it has a master or an address, or a traced path uses it. True if
/// the node's interfaces are unknown.
fn is_card_in_use(node: &FreshNode<'_>, own: &GraphNode, name: &IfaceName) -> bool {
    let Some(links) = node.links() else {
        return true;
    };

    let is_used = links.iter().any(|link| {
        let mut addresses = link.addresses.iter().flatten();
        let has_address = addresses.any(|address| address.scope.as_deref() != Some("link"));
        let is_on_card = link.name == *name || link.link.as_ref() == Some(name);
        is_on_card && (link.master.is_some() || has_address)
    });
    is_used || own.needs_on(name).next().is_some()
}

/// Whether the node loses corosync, its management network or a vital need with these ports.
fn is_cut_off_without(node: &GraphNode, lost: &[&IfaceName]) -> bool {
    for need in &node.needs {
        let is_vital = need.is_vital() || need.purpose == Purpose::Management;
        if is_vital && loses_all_ports(need, lost) {
            return true;
        }
    }
    let mut rings = node.corosync_links();
    rings.clone().next().is_some() && rings.all(|ring| loses_all_ports(ring, lost))
}

fn loses_all_ports(need: &Need, lost: &[&IfaceName]) -> bool {
    let mut ports = need.ports().peekable();
    ports.peek().is_some() && ports.all(|port| lost.contains(&&port.name))
}

fn loses_driver_at_boot(card: &Card) -> bool {
    match card.next_driver {
        Some(NextDriver::Missing | NextDriver::Refused | NextDriver::Unsigned) => true,
        // Only the out-of-tree version knows this card.
        Some(NextDriver::Unlisted) => card.is_out_of_tree,
        _ => false,
    }
}

fn modprobe_remedy(what: &str) -> String {
    format!(
        "Remove {what} from /etc/modprobe.d and the kernel's command line. Then run `update-initramfs -u -k all` and `update-grub`."
    )
}

/// Checks the card's driver in the next kernel. `if_lost` is the forecast of a boot without the
/// card.
fn driver_problem(kernels: &Kernels, card: &Card, if_lost: BootForecast) -> Option<BootProblem> {
    let (name, module) = (&card.name, &card.module);
    let version = &kernels.next.as_ref()?.version;

    let blacklisted = |forecast: BootForecast| {
        let text = format!("{module}, the driver of {name}, is blacklisted");
        let key = ["blacklisted", name.as_str()];
        Some(forecast.problem(&key, text, modprobe_remedy(module)))
    };
    let (forecast, text) = match card.next_driver.as_ref()? {
        // Something other than udev can still load a module that is only blacklisted.
        NextDriver::Blacklisted => return blacklisted(MightFail),
        NextDriver::Refused => return blacklisted(if_lost),
        // The driver that loads first gets the card.
        NextDriver::Claimed => {
            let text = format!("vfio-pci or pci-stub is set to take {name} from {module}");
            return Some(MightFail.problem(
                &["claimed", name.as_str()],
                text,
                modprobe_remedy("the card's id"),
            ));
        }
        NextDriver::Unsigned => {
            return Some(if_lost.problem(
                &["unsigned", name.as_str(), version],
                format!(
                    "Secure Boot refuses the unsigned {module} of {version}, the driver of {name}"
                ),
                "Let DKMS sign the module with a key that `mokutil --list-enrolled` shows.",
            ));
        }
        _ if loses_driver_at_boot(card) => {
            (if_lost, format!("has no driver for {name} ({module})"))
        }
        NextDriver::InTree => (
            MightFail,
            format!("has its own {module} for {name}, not the separately built one"),
        ),
        NextDriver::Other(other) => (
            MightFail,
            format!("drives {name} with {other} instead of {module}"),
        ),
        NextDriver::Unlisted if *version != kernels.running => (
            MightFail,
            format!("does not list {name} among the cards of {module}"),
        ),
        NextDriver::Same | NextDriver::Unlisted | NextDriver::Missing => return None,
    };

    let remedy = match card.is_out_of_tree {
        true => {
            format!(
                "Install the headers of {version}, and run `{}`.",
                shell!("dkms autoinstall -k {}", version)
            )
        }
        false => format!(
            "`{}` keeps the running kernel.",
            shell!("proxmox-boot-tool kernel pin {}", kernels.running)
        ),
    };
    Some(forecast.problem(
        &["driver", name.as_str(), version],
        format!("the next kernel, {version}, {text}"),
        remedy,
    ))
}

/// Returns the name that the card gets at the next boot, if the configuration has only the old one.
fn unconfigured_new_name<'a>(node: &FreshNode<'_>, card: &'a Card) -> Option<&'a str> {
    let Naming::LinkFile(new) = &card.naming else {
        return None;
    };

    let is_ignored = is_used_at_boot(node, card.name.as_str()) && !is_used_at_boot(node, new);
    is_ignored.then_some(new.as_str())
}

/// Finds cards with a custom name that nothing assigns any more.
fn orphaned_names_problem(kernels: &Kernels, cards: &[&Card]) -> Option<BootProblem> {
    let mut names = Vec::new();
    for card in cards {
        let name = card.name.as_str();
        if card.naming == Naming::Automatic
            && !is_default_interface_name(name)
            && !is_virtual_function(kernels, name)
        {
            names.push(name);
        }
    }
    if names.is_empty() {
        return None;
    }

    let text = format!(
        "no link file or udev rule gives {} this name any more",
        listed(names)
    );
    Some(MightFail.problem(&["orphaned-names"], text, PIN_NAMES))
}

/// Finds cards that a kernel of another series can rename.
fn unpinned_names_problem(kernels: &Kernels, cards: &[&Card]) -> Option<BootProblem> {
    let next = &kernels.next.as_ref()?.version;
    if is_same_series(next, &kernels.running) {
        return None;
    }

    let unpinned = cards.iter().filter(|card| can_be_renamed(kernels, card));
    let names = listed(unpinned.map(|card| &card.name));
    if names.is_empty() {
        return None;
    }

    let text = format!("the next kernel, {next}, is of another series and can rename {names}");
    Some(MightFail.problem(&["unpinned-names", next], text, PIN_NAMES))
}

/// Whether a new kernel can give the card another name, because nothing pins the current one.
fn can_be_renamed(kernels: &Kernels, card: &Card) -> bool {
    let name = card.name.as_str();
    match card.naming {
        Naming::LinkFile(_) => false,
        // Newer versions of udev cannot swap the kernel's names, as 70-persistent-net.rules does.
        Naming::UdevRule => name.starts_with("eth"),
        Naming::Automatic => {
            let is_fixed = name.starts_with("enx")
                || name == "idrac"
                || (name == "eth0" && kernels.cards.len() == 1);
            is_default_interface_name(name) && !is_fixed
        }
    }
}

fn is_default_interface_name(name: &str) -> bool {
    let prefixes = ["en", "eth", "ib", "idrac", "thunderbolt", "usb", "wl", "ww"];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether the name is that of an SR-IOV virtual function, such as `nic0v1` of the card `nic0`.
fn is_virtual_function(kernels: &Kernels, name: &str) -> bool {
    name.rsplit_once('v').is_some_and(|(parent, _)| {
        kernels
            .cards
            .iter()
            .any(|card| card.name.as_str() == parent)
    })
}
