//! A node's guests, HA, storages and next boot.
//!
//! Each node has one HA guest in each guest VLAN, and one guest without HA. All disks are on NFS.

use std::collections::BTreeMap;

use anyhow::Result;
use facts::boot::{Boot, FileSystem};
use facts::clock::Clock;
use facts::guests::{Guest, GuestKind, Guests};
use facts::ha::{
    Ha, HaNodeState, HaService, LrmMode, LrmState, LrmStatus, ManagerStatus, ServiceState,
};
use facts::ha_config::{Datacenter, HaResource, ShutdownPolicy};
use facts::host::{HostLoad, Memory};
use facts::journal::Journal;
use facts::kernel::{Kernels, Loader, LoaderKind, NextKernel};
use facts::packages::Packages;
use facts::power::{Power, PowerState};
use facts::report::NodeReport;
use facts::tasks::Tasks;

use super::network::GUEST_VLANS;
use super::{Fault, NODES, Node, known, read_at};
use crate::fleet::workload;

const KERNEL: &str = "6.14.8-2-pve";
const NEW_KERNEL: &str = "6.14.11-4-pve";
const INITRD_BYTES: u64 = 70 << 20;

#[derive(Clone, Copy)]
struct SiteGuest<'a> {
    id: u32,
    vlan: u32,
    has_ha: bool,
    host: Node<'a>,
}

/// Returns the guests of all nodes by id. HA has moved those of a dead node to the next one.
fn guests(node: Node<'_>) -> Vec<SiteGuest<'_>> {
    let mut guests = Vec::new();
    for home in node.all() {
        let next = Node {
            id: home.id % NODES + 1,
            ..home
        };
        for (place, vlan) in (1..=4).zip(GUEST_VLANS.into_iter().cycle()) {
            let has_ha = place < 4;
            let has_moved = has_ha && home.has(Fault::NodeOff);
            guests.push(SiteGuest {
                id: 100 * home.id + place,
                vlan,
                has_ha,
                host: if has_moved { next } else { home },
            });
        }
    }
    guests
}

pub(super) fn fill(node: Node<'_>, report: &mut NodeReport) -> Result<()> {
    let own = guests(node).into_iter().filter(|it| it.host.id == node.id);
    report.guests = known(Guests {
        here: own.map(guest).collect(),
        ..Guests::default()
    });
    report.ha = known(ha(node)?);
    report.storage = known(serde_json::from_value(workload::storage(NODES as usize)?)?);
    report.boot = known(boot(node));
    report.tasks = known(Tasks::default());
    report.journal = known(Journal::default());
    report.power = known(Power {
        state: PowerState::Running,
        ..Power::default()
    });
    report.packages = known(Packages {
        manager_version: Some("9.0.11".to_owned()),
        unsettled: Some(Vec::new()),
        ..Packages::default()
    });
    report.time = known(Clock {
        synchronised: Some(true),
        chrony: None,
    });
    report.host = known(HostLoad {
        uptime_s: 30 * 86_400,
        cpu_threads: Some(64),
        memory: Some(Memory {
            total_bytes: 256 << 30,
            available_bytes: 160 << 30,
        }),
        ..HostLoad::default()
    });
    Ok(())
}

fn guest(SiteGuest { id, vlan, .. }: SiteGuest<'_>) -> Guest {
    let text = format!(
        "name: guest-{id}\nmemory: 16384\nonboot: 1\nscsi0: nas:{id}/vm-{id}-disk-0.qcow2\n\
         net0: virtio=BC:24:11:00:{:02X}:{:02X},bridge=vmbr0,tag={vlan}\n",
        id / 256,
        id % 256
    );
    Guest {
        id,
        kind: GuestKind::Machine,
        running: Some(true),
        config: Some(facts::parse::guests::config::parse(&GuestKind::Machine, &text).value),
    }
}

fn ha(node: Node<'_>) -> Result<Ha> {
    let (mut ha, mut manager) = (Ha::default(), ManagerStatus::default());
    for one in node.all() {
        let is_member = node.is_with(one);
        let status = LrmStatus {
            mode: Some(LrmMode::Active),
            state: Some(LrmState::Active),
            timestamp: Some(read_at()),
            is_old: Some(!is_member),
        };
        ha.lrm.insert(one.name()?, status);
        let state = match is_member {
            true => HaNodeState::Online,
            false => HaNodeState::Unknown,
        };
        manager.node_status.insert(one.name()?, state);
    }
    let (mut services, mut resources) = (BTreeMap::new(), Vec::new());
    for guest in guests(node).into_iter().filter(|guest| guest.has_ha) {
        let id = format!("vm:{}", guest.id);
        let service = HaService {
            node: Some(guest.host.name()?),
            state: Some(ServiceState::Started),
            running: Some(true),
            target: None,
        };
        services.insert(id.clone(), service);
        resources.push(HaResource {
            id,
            group: None,
            state: None,
        });
    }
    ha.manager = Some(ManagerStatus {
        master_node: Some(Node { id: 1, ..node }.name()?),
        timestamp: Some(read_at()),
        is_old: Some(false),
        service_status: Some(services),
        ..manager
    });
    ha.config.resources = Some(resources);
    ha.config.datacenter = Some(Datacenter {
        shutdown_policy: Some(ShutdownPolicy::Migrate),
        ..Datacenter::default()
    });
    Ok(ha)
}

fn boot(node: Node<'_>) -> Boot {
    let is_broken = node.has(Fault::BootBroken);
    let next = if is_broken { NEW_KERNEL } else { KERNEL };
    let mut installed = vec![next.to_owned(), KERNEL.to_owned()];
    installed.dedup();
    let kernels = Kernels {
        running: KERNEL.to_owned(),
        running_initrd_bytes: Some(INITRD_BYTES),
        installed,
        next: Some(NextKernel {
            version: next.to_owned(),
            image_bytes: Some(14 << 20),
            loads_initrd: !is_broken,
            initrd_bytes: (!is_broken).then_some(INITRD_BYTES),
            has_modules: true,
            has_zfs: true,
        }),
        loader: Loader {
            kind: LoaderKind::Grub,
            booted_by_grub: true,
            ..Loader::default()
        },
        ..Kernels::default()
    };
    Boot {
        network_pending: Some(false),
        file_systems: Some(vec![FileSystem {
            mount_point: "/".to_owned(),
            device: "/dev/mapper/pve-root".to_owned(),
            kind: "ext4".to_owned(),
            read_only: false,
            used_percent: Some(31),
        }]),
        kernels: Some(Box::new(kernels)),
        ..Boot::default()
    }
}
