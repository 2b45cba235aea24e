//! Parses the sources that list guests: `/etc/pve/.vmlist` (pve-cluster 9.1.17,
//! src/pmxcfs/status.c: cfs_create_vmlist_msg), the files of VMs and containers ([`config`]), and
//! the sockets of running containers.

pub mod config;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::parse::json::{Fields, read_object};
use crate::proxmox::guests::{GuestKind, GuestList, ListedGuest};
use crate::text::{Parsed, Unreadable};

/// How many guests of a cluster are kept.
const MAX_GUESTS: usize = 20_000;

/// Reads `.vmlist`. Without a guest it holds only `version`.
pub fn parse_list(text: &str) -> Result<Parsed<GuestList>, Unreadable> {
    read_object(text, &["version"], read_list)
}

fn read_list(mut fields: Fields<'_>) -> GuestList {
    let mut list = GuestList {
        version: fields.number("version"),
        ..GuestList::default()
    };

    for (id, value) in fields.members("ids").unwrap_or_default() {
        let Ok(number) = id.parse::<u32>() else {
            fields.report_invalid(&id, &value, "its key is not a guest's id");
            continue;
        };
        if list.guests.len() >= MAX_GUESTS {
            let why = format!("only the first {MAX_GUESTS} guests are kept");
            fields.report_invalid(&id, &value, &why);
            continue;
        }
        if let Some(guest) = fields.inside(&id, value).and_then(parse_listed_guest) {
            list.guests.insert(number, guest);
        }
    }
    list
}

fn parse_listed_guest(mut fields: Fields<'_>) -> Option<ListedGuest> {
    // Read both first, so that each bad value is reported.
    let kind = fields.text("type").map(GuestKind::from);
    let node = fields.node("node");

    Some(ListedGuest {
        node: node?,
        kind: kind?,
        version: fields.number("version"),
    })
}

/// Finds the running containers by their LXC command sockets in `/proc/net/unix`, like Proxmox VE
/// does (pve-container 6.1.30, PVE/LXC.pm: list_active_containers).
pub fn running_containers(proc_net_unix: &str) -> BTreeSet<u32> {
    proc_net_unix
        .lines()
        .filter_map(container_of_socket)
        .collect()
}

fn container_of_socket(line: &str) -> Option<u32> {
    let path = line.split_ascii_whitespace().nth(7)?;
    let id = path
        .strip_prefix("@/var/lib/lxc/")?
        .strip_suffix("/command")?;
    id.parse().ok()
}

/// Whether this is the command line of the VM with this id, and not of a process that reused its
/// pid. The arguments are NUL-terminated and name the VM's pid file (qemu-server 9.2.26,
/// PVE/QemuServer/Helpers.pm: instance_running_locally).
pub fn is_machine(cmdline: &str, id: u32) -> bool {
    let mut args = cmdline.split('\0');
    let program = args.next().unwrap_or_default();
    let program = program.rsplit('/').next().unwrap_or_default();
    let pid_file = format!("/qemu-server/{id}.pid");
    (program == "kvm" || program.starts_with("qemu-system-"))
        && args
            .skip_while(|arg| arg.trim_start_matches('-') != "pidfile")
            .nth(1)
            .is_some_and(|path| path.ends_with(&pid_file))
}
