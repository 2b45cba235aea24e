//! Finds what keeps one guest from one node: the checks of a migration and of a start in
//! qemu-server and pve-container.

use std::borrow::Cow;

use super::Impact::{CutOff, NoStart, Possible, Refused};
use super::{Cause, Impact, Obstacle, Placement, Transfer};
use facts::guests::{
    DeviceKind, DiskOrigin, Guest, GuestConfig, GuestDisk, GuestKind, GuestNet, Passthrough,
    StartFile,
};
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};
use facts::storage::{ReplicationJob, StorageConfig, StorageKind};
use health::cluster::FreshNode;
use health::purpose::Purpose;
use health::state::State;
use health::topology::{Defect, Need, PathState, Stack, guest_need, network_of};

type Found = Option<(Cause, Impact)>;

impl Transfer {
    /// The way in which a migration moves this guest.
    pub fn of(guest: &Guest) -> Self {
        match guest.kind == GuestKind::Container || guest.running == Some(false) {
            true => Self::Offline,
            false => Self::Live,
        }
    }
}

impl Placement<'_> {
    /// Returns the worst obstacle for a guest of `from` on its way to `to`. Ignores HA's rules and
    /// free memory, which depend on where the other guests go.
    pub fn obstacle(
        &self,
        from: &FreshNode<'_>,
        guest: &Guest,
        to: &NodeName,
        transfer: Transfer,
    ) -> Option<Obstacle> {
        let Some(config) = &guest.config else {
            return Some(Cause::Unknown(Family::Guests).on(to, Possible));
        };
        let fit = Fit {
            placement: self,
            from,
            guest,
            to,
            transfer,
        };
        let devices = config.passthrough.iter().map(|it| fit.device(it));
        let disks = config
            .disks
            .iter()
            .flat_map(|it| [fit.volume(it), fit.storage(it)]);
        let snapshots = config.snapshot_disks.iter().map(|it| fit.snapshot(it));
        let pending = config.pending_drives.iter();
        let pending = pending.filter(|_| transfer != Transfer::Recovery);
        let files = config.files.iter().map(|it| fit.file(it));
        let cards = config.nets.iter().map(|it| fit.card(it));
        let others = [fit.processor(config), fit.migration_network()];
        let all = devices
            .chain(disks)
            .chain(snapshots)
            .chain(pending.map(|it| fit.volume(it)))
            .chain(files)
            .chain(cards)
            .chain(others);
        let worst = all
            .flatten()
            .min_by_key(|(_, impact)| std::cmp::Reverse(*impact));
        worst.map(|(cause, impact)| cause.on(to, impact))
    }

    /// Returns what a running guest lacks to start again on its own node. The node's network after
    /// a boot has its own check, and a boot can bring back the storage of a disk.
    pub(super) fn obstacle_at_boot(&self, node: &FreshNode<'_>, guest: &Guest) -> Option<Obstacle> {
        let disks = guest.config.iter().flat_map(|config| &config.disks);
        let found = disks.filter(|disk| disk.is_attached()).filter_map(|disk| {
            let id = disk.storage.as_ref()?;
            let purpose = Purpose::Storage(id.clone());
            if self.lacks_storage(node, id, node.name()) {
                return Some(Cause::Absent(purpose).on(node.name(), NoStart));
            }
            let is_iso = disk.cdrom && disk.origin.is_none();
            let is_gone = is_iso && node.storage()?.inactive.as_ref()?.contains(id);
            is_gone.then(|| Cause::Broken(purpose).on(node.name(), Possible))
        });
        let files = guest.config.iter().flat_map(|config| &config.files);
        let files = files
            .filter(|it| !it.is_replaced)
            .filter_map(|it| missing(node, it));
        let files = files.map(|(cause, impact)| cause.on(node.name(), impact));
        found.chain(files).max_by_key(|obstacle| obstacle.impact)
    }

    /// Whether a storage of a guest of `from` is removed, disabled, or not meant for `node`.
    fn lacks_storage(&self, from: &FreshNode<'_>, id: &str, node: &NodeName) -> bool {
        match self.storage_config(from, id) {
            Some(storage) => !storage.is_for(node),
            // Proxmox VE adds `local` if the file does not have it.
            None => self.storages.is_some() && id != "local",
        }
    }

    fn storage_config<'s>(
        &'s self,
        node: &'s FreshNode<'_>,
        id: &str,
    ) -> Option<&'s StorageConfig> {
        let own = || node.storage()?.configured.as_deref();
        let all: &'s [StorageConfig] = match self.storages {
            Some(all) => all,
            None => own()?,
        };
        all.iter().find(|storage| storage.id == id)
    }
}

/// Checks a file on the guest's own node. A boot can mount a host path or an inactive storage.
fn missing(node: &FreshNode<'_>, file: &StartFile) -> Found {
    if !file.is_missing {
        return None;
    }
    let inactive = node.storage().and_then(|it| it.inactive.as_ref());
    let is_inactive = |id: &str| inactive.is_some_and(|all| all.iter().any(|it| it == id));
    let can_return = file.volume().is_none_or(|(id, _)| is_inactive(id));
    let cause = Cause::MissingFile {
        slot: file.slot.clone(),
        name: file.name.clone(),
    };
    Some((cause, if can_return { Possible } else { NoStart }))
}

/// One guest on its way to one node.
struct Fit<'a> {
    placement: &'a Placement<'a>,
    from: &'a FreshNode<'a>,
    guest: &'a Guest,
    to: &'a NodeName,
    transfer: Transfer,
}

impl Fit<'_> {
    fn destination(&self) -> Option<&FreshNode<'_>> {
        self.placement.node(self.to)
    }

    /// The impact of something that a migration refuses, but that can exist on the destination too.
    fn unless_recovered(&self) -> Impact {
        match self.transfer {
            Transfer::Recovery => Possible,
            Transfer::Live | Transfer::Offline => Refused,
        }
    }

    fn device(&self, device: &Passthrough) -> Found {
        let (kind, is_live) = (device.kind(), self.transfer == Transfer::Live);
        let tied = Cause::HostDevice(device.slot.clone());
        let Some(id) = &device.mapping else {
            // HA forces the migration. QEMU then refuses these, and leaves the others behind.
            let is_refused = is_live && matches!(kind, DeviceKind::Pci | DeviceKind::Memory);
            return Some((tied, if is_refused { Refused } else { Possible }));
        };
        let mut mappings = self.placement.ha.iter().flat_map(|ha| &ha.config.mappings);
        match mappings.find(|it| it.kind == kind && it.id == *id) {
            mapping if is_live && mapping.is_none_or(|it| !it.migrates_live) => {
                Some((tied, Refused))
            }
            None => Some((Cause::Unknown(Family::Ha), Possible)),
            Some(mapping) if mapping.nodes.contains(self.to) => None,
            Some(_) if self.transfer == Transfer::Recovery => {
                Some((Cause::Unmapped(id.clone()), NoStart))
            }
            Some(_) => Some((Cause::Unmapped(id.clone()), Refused)),
        }
    }

    /// Returns the disk's storage if each node has its own content under that name.
    fn local_storage(&self, disk: &GuestDisk) -> Option<&StorageConfig> {
        let storage = self
            .placement
            .storage_config(self.from, disk.storage.as_ref()?)?;
        (storage.is_shared() == Some(false)).then_some(storage)
    }

    /// Returns the job that copies this disk to the destination.
    fn replication(&self, disk: &GuestDisk) -> Option<&ReplicationJob> {
        let is_copied =
            self.local_storage(disk)?.kind == StorageKind::Zfs && !disk.skips_replication;
        let mut jobs = self.from.storage()?.replication.iter().flatten();
        jobs.find(|job| {
            is_copied && job.guest == Some(self.guest.id) && job.target.as_ref() == Some(self.to)
        })
    }

    /// Checks that the content of the disk gets to the destination.
    fn volume(&self, disk: &GuestDisk) -> Found {
        let (slot, is_recovery) = (disk.slot.clone(), self.transfer == Transfer::Recovery);
        if disk.origin == Some(DiskOrigin::Host) {
            return (!disk.shared).then_some((Cause::HostPath(slot), self.unless_recovered()));
        }
        self.local_storage(disk)?;
        match (&disk.origin, self.replication(disk)) {
            (Some(DiskOrigin::CloudInit), _) => None,
            _ if is_recovery && !disk.is_attached() => None,
            _ if disk.cdrom => Some((Cause::LocalIso(slot), self.unless_recovered())),
            (Some(DiskOrigin::LinkedClone), _) if !is_recovery => {
                Some((Cause::LinkedClone(slot), Refused))
            }
            // A migration runs the job once more. A recovery starts from whatever it last copied.
            (_, Some(job)) => {
                let is_stale = job.disabled || job.is_working != Some(true);
                let has_failed = job.removed || job.is_working == Some(false);
                (has_failed || (is_recovery && is_stale)).then_some((Cause::Replication, Possible))
            }
            (_, None) if !is_recovery => None,
            (_, None)
                if self
                    .from
                    .storage()
                    .is_none_or(|it| it.replication.is_none()) =>
            {
                Some((Cause::Unknown(Family::Storage), Possible))
            }
            (_, None) => Some((Cause::LocalDisk(slot), Refused)),
        }
    }

    fn file(&self, file: &StartFile) -> Found {
        // A live migration applies no pending change, and reuses the cloud-init image.
        let is_unused = match self.transfer {
            Transfer::Live => file.is_for_cloud_init(),
            Transfer::Offline | Transfer::Recovery => file.is_replaced,
        };
        let (cause, impact) = missing(self.from, file).filter(|_| !is_unused)?;
        // On other storage, the destination can have its own copy.
        let storage = file
            .volume()
            .and_then(|(id, _)| self.placement.storage_config(self.from, id));
        let is_shared = storage.is_some_and(|it| it.is_shared() == Some(true));
        Some((cause, if is_shared { impact } else { Possible }))
    }

    fn snapshot(&self, disk: &GuestDisk) -> Found {
        let is_generated = disk.origin == Some(DiskOrigin::CloudInit);
        if self.transfer == Transfer::Recovery || is_generated {
            return None;
        }
        let is_machine = self.guest.kind == GuestKind::Machine;
        let cause = Cause::LocalSnapshot(disk.slot.clone());
        if disk.origin == Some(DiskOrigin::Host) {
            return (is_machine && !disk.shared).then_some((cause, Refused));
        }
        let id = disk.storage.as_ref()?;
        // For a container's snapshot, a shared storage must only exist where it comes from.
        let is_needed_there = is_machine || self.local_storage(disk).is_some();
        if is_needed_there && self.placement.lacks_storage(self.from, id, self.to) {
            return Some((Cause::Absent(Purpose::Storage(id.clone())), Refused));
        }
        let sends_snapshots = matches!(
            self.local_storage(disk)?.kind,
            StorageKind::Zfs | StorageKind::Btrfs
        );
        let impact = match self.transfer {
            _ if disk.cdrom => Refused,
            Transfer::Live if self.replication(disk).is_some() => return None,
            Transfer::Offline if sends_snapshots => return None,
            // A qcow2 file carries its snapshots, and the format is unknown.
            Transfer::Offline if is_machine => Possible,
            _ => Refused,
        };
        Some((cause, impact))
    }

    /// Checks that the disk's storage works on the destination.
    fn storage(&self, disk: &GuestDisk) -> Found {
        let is_needed = disk.is_attached() || self.transfer != Transfer::Recovery;
        let id = disk.storage.as_ref().filter(|_| is_needed)?;
        let purpose = Purpose::Storage(id.clone());
        if self.placement.lacks_storage(self.from, id, self.to) {
            return Some((Cause::Absent(purpose), Refused));
        }
        let unknown = Some((Cause::Unknown(Family::Storage), Possible));
        let Some(storage) = self.placement.storage_config(self.from, id) else {
            return unknown;
        };
        let is_local = storage.is_shared() == Some(false);
        if !is_local && !disk.is_attached() {
            return None;
        }
        let inactive = self
            .destination()
            .and_then(|it| it.storage()?.inactive.as_ref());
        if inactive.is_some_and(|all| all.contains(id)) || self.is_down(self.to, &purpose) {
            return Some((
                Cause::Broken(purpose),
                if is_local { Refused } else { NoStart },
            ));
        }
        let need = self.placement.graph.need(self.to, &purpose);
        if !disk.cdrom && (self.is_lost(&purpose) || need.is_some_and(|need| self.is_broken(need)))
        {
            return Some((Cause::Broken(purpose), CutOff));
        }
        let mut seen = self
            .from
            .storage()
            .into_iter()
            .flat_map(|it| it.seen.iter().flatten());
        let is_active =
            inactive.is_some() || seen.any(|it| it.node == *self.to && it.storage == *id);
        unknown.filter(|_| !is_active || storage.is_shared().is_none())
    }

    fn is_down(&self, node: &NodeName, purpose: &Purpose) -> bool {
        let graph = &self.placement.graph;
        let need = graph.need(node, purpose);
        need.is_some_and(|need| graph.state(node, need) == PathState::Down)
    }

    /// Whether a need of the destination does not work, also if all its ports have a link.
    fn is_broken(&self, need: &Need) -> bool {
        self.placement
            .health
            .traced_need_status(self.to, need)
            .state
            == State::Broken
    }

    fn is_lost(&self, purpose: &Purpose) -> bool {
        self.placement
            .lost
            .contains(&(self.to.clone(), purpose.clone()))
    }

    /// Returns a guest network of a reporting node. The graph has it only if a guest runs there or
    /// HA can move one there.
    fn network(&self, node: &FreshNode<'_>, purpose: &Purpose) -> Option<Cow<'_, Need>> {
        let known = self.placement.graph.need(node.name(), purpose);
        known
            .map(Cow::Borrowed)
            .or_else(|| guest_need(node, purpose).map(Cow::Owned))
    }

    fn card(&self, card: &GuestNet) -> Found {
        let purpose = network_of(card)?;
        let Some(need) = self.destination().and_then(|it| self.network(it, &purpose)) else {
            return Some((Cause::Unknown(Family::Links), Possible));
        };
        let stack = need.only_stack()?;
        let is_bridge = |name: &IfaceName| card.bridge.as_deref() == Some(name.as_str());
        if let Some(Defect::Missing(interface) | Defect::VlanNotCarried { interface, .. }) =
            &stack.defect
            && is_bridge(interface)
        {
            return Some((Cause::Absent(purpose), NoStart));
        }
        let too_small = |wanted: Option<u32>| {
            let (wanted, available) = wanted.zip(stack.mtu_bytes())?;
            let purpose = purpose.clone();
            (available < wanted).then_some(Cause::Mtu {
                purpose,
                wanted,
                available,
            })
        };
        if stack
            .narrowest
            .as_ref()
            .is_some_and(|(it, _)| is_bridge(it))
            && let Some(cause) = too_small(card.mtu_bytes)
        {
            return Some((cause, NoStart));
        }
        if card.is_unplugged {
            return None;
        }
        if self.is_lost(&purpose) || self.is_broken(&need) {
            return Some((Cause::Broken(purpose), CutOff));
        }
        let at_home = self.network(self.from, &purpose)?;
        let at_home: &Stack = at_home.only_stack()?;
        if stack.is_internal && !at_home.ports.is_empty() {
            return Some((Cause::Broken(purpose), Possible));
        }
        let in_use = at_home
            .mtu_bytes()
            .map(|it| it.min(card.mtu_bytes.unwrap_or(it)));
        too_small(in_use).map(|cause| (cause, Possible))
    }

    fn processor(&self, config: &GuestConfig) -> Found {
        let wanted = config
            .cores
            .unwrap_or(1)
            .saturating_mul(config.sockets.unwrap_or(1));
        let keeps_features = config.has_host_cpu && self.transfer == Transfer::Live;
        if self.guest.kind == GuestKind::Container || (wanted <= 1 && !keeps_features) {
            return None;
        }
        let there = self.destination().and_then(|it| it.host());
        let Some((there, available)) = there.and_then(|it| Some((it, it.cpu_threads?))) else {
            return Some((Cause::Unknown(Family::Host), Possible));
        };
        if wanted > available {
            return Some((Cause::Threads { wanted, available }, NoStart));
        }
        let here = self.from.host();
        let is_same = here.is_some_and(|here| here.cpu_generation == there.cpu_generation);
        (keeps_features && !is_same).then_some((Cause::Processor, Possible))
    }

    fn migration_network(&self) -> Found {
        let is_used = self.transfer != Transfer::Recovery;
        let need = self.placement.graph.need(self.to, &Purpose::Migration);
        let is_down = is_used && need.is_some_and(|need| self.is_broken(need));
        is_down.then_some((Cause::Broken(Purpose::Migration), Refused))
    }
}
