//! Finds what keeps one guest from one node: the checks of a migration and of a start in
//! qemu-server and pve-container.
//!
//! Proxmox VE finds these only when it tries, and a verdict must know before. What counts depends
//! on the way. A migration examines every volume that the configuration names, also unused ones and
//! those of snapshots, and copies the local ones. A start needs only what is attached, with the
//! pending changes applied. A recovery is a start without any copy.
//!
//! The sources are PVE/QemuMigrate.pm and PVE/QemuServer.pm in qemu-server 9.2.26, and
//! PVE/LXC/Migrate.pm in pve-container 6.1.30. The options are those that HA passes (`migrate` in
//! PVE/HA/Resources/PVEVM.pm, pve-ha-manager 5.2.8). Not followed: two names for one volume, and
//! the destination's own parsing of the configuration.

mod cards;
mod machine;

use std::cmp::Reverse;
use std::path::Path;

use super::Impact::{CutOff, NoStart, Possible, Refused};
use super::{Cause, Impact, Obstacle, Placement, Transfer};
use facts::name::NodeName;
use facts::proxmox::guests::{
    DeviceKind, DiskOrigin, Guest, GuestConfig, GuestDisk, GuestKind, Passthrough, StartFile,
};
use facts::proxmox::storage::{ReplicationJob, StorageConfig, StorageKind};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::topology::Need;

/// The result of one check: an obstacle that does not name its node yet, or nothing.
type Found = Option<(Cause, Impact)>;

impl Transfer {
    /// The way in which a migration moves this guest.
    pub fn of(guest: &Guest) -> Self {
        match guest.kind == GuestKind::Container || guest.running == Some(false) {
            true => Self::Offline,
            false => Self::Live,
        }
    }

    /// Returns the configuration with which a guest runs after this transfer.
    pub fn config(self, current: &GuestConfig) -> &GuestConfig {
        match self {
            Self::Live => current,
            Self::Offline | Self::Recovery => current.next_start(),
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
        let Some(current) = &guest.config else {
            return Some(Cause::Unknown(Family::Guests).on(to, Possible));
        };
        let fit = Fit {
            placement: self,
            from,
            guest,
            current,
            to,
            destination: self.node(to),
            transfer,
        };

        let found = [
            fit.check_migration(),
            fit.check_arrival(),
            self.check_migration_route(from, guest, to, transfer),
        ];
        worst_obstacle(found).map(|(cause, impact)| cause.on(to, impact))
    }

    /// Returns what a running guest lacks to start again on its own node. Like a recovery, that is
    /// a start without a migration.
    pub(super) fn obstacle_at_boot(&self, node: &FreshNode<'_>, guest: &Guest) -> Option<Obstacle> {
        guest.config.as_ref()?;
        self.obstacle(node, guest, node.name(), Transfer::Recovery)
    }

    /// Whether a storage of a guest of `from` is removed, disabled, or not meant for `node`.
    fn lacks_storage(&self, from: &FreshNode<'_>, id: &str, node: &NodeName) -> bool {
        match self.storage_config(from, id) {
            Some(storage) => !storage.is_for(node),
            // Proxmox VE adds `local` if the file does not have it (`parse_config` in
            // PVE/Storage/Plugin.pm, pve-storage 9.1.26).
            None => self.storages.is_some() && id != "local",
        }
    }

    fn storage_config<'s>(
        &'s self,
        node: &'s FreshNode<'_>,
        id: &str,
    ) -> Option<&'s StorageConfig> {
        let all: &'s [StorageConfig] = match self.storages {
            Some(all) => all,
            None => node.storage()?.configured.as_deref()?,
        };
        all.iter().find(|storage| storage.id == id)
    }
}

/// Returns the first of the obstacles with the highest impact.
fn worst_obstacle(found: impl IntoIterator<Item = Found>) -> Found {
    let found = found.into_iter().flatten();
    found.min_by_key(|(_, impact)| Reverse(*impact))
}

fn only_if_refused(found: Found) -> Found {
    found.filter(|(_, impact)| *impact == Refused)
}

/// Returns the guest that a volume belongs to: 100 for `100/data.raw` or `vm-100-disk-0`.
fn volume_owner(volume: &str) -> Option<u32> {
    let mut parts = volume.rsplit('/');
    let name = parts.next()?;
    let directory = parts.next().and_then(|dir| dir.parse().ok());
    directory.or_else(|| name.split('-').nth(1)?.parse().ok())
}

/// One guest on its way to one node, which can be its own.
struct Fit<'a> {
    placement: &'a Placement<'a>,
    from: &'a FreshNode<'a>,
    guest: &'a Guest,
    /// The configuration with which the guest runs now.
    current: &'a GuestConfig,
    to: &'a NodeName,
    /// The facts of `to`, if it reports.
    destination: Option<&'a FreshNode<'a>>,
    transfer: Transfer,
}

impl Fit<'_> {
    /// Checks what a migration demands before the guest leaves (`prepare` and `scan_local_volumes`
    /// for a VM, `prepare` and `phase1` for a container). That includes unused and pending disks,
    /// and those that a pending change removes.
    fn check_migration(&self) -> Found {
        if self.transfer == Transfer::Recovery {
            return None;
        }

        let current = self.current;
        let mut found = vec![self.check_clipboard(), self.check_identity()];
        for device in &current.passthrough {
            found.push(only_if_refused(self.check_passthrough_device(device)));
        }
        for disk in &current.disks {
            found.push(self.check_disk(current, disk));
            found.push(self.check_local_volume_copy(current, disk));
        }
        for disk in &current.snapshot_disks {
            found.push(self.check_snapshot(disk));
        }
        if let Some(pending) = &current.pending {
            for disk in &pending.disks {
                found.push(only_if_refused(self.check_disk(pending, disk)));
                found.push(self.check_local_volume_copy(pending, disk));
            }
        }
        worst_obstacle(found)
    }

    /// Checks that the destination can keep the guest's identity (`assert_node_supports_identity`
    /// in PVE/GuestIdentity.pm, pve-guest-common 6.0.16). A guest gets one with its first change on
    /// a newer node. The agent does not read it, so the refusal is only possible.
    fn check_identity(&self) -> Found {
        let is_here = self.from.packages()?.has_guest_identities()?;
        let is_there = self.destination?.packages()?.has_guest_identities()?;
        (is_here && !is_there).then_some((Cause::OldProxmox, Possible))
    }

    /// Checks the start on the destination, and tells whether a pending change is at fault.
    fn check_arrival(&self) -> Found {
        let config = self.transfer.config(self.current);
        let found = worst_obstacle(self.check_start(config));
        if std::ptr::eq(config, self.current) || self.check_start(self.current).contains(&found) {
            return found;
        }
        found.map(|(cause, impact)| (Cause::Pending(Box::new(cause)), impact))
    }

    /// Checks whether this configuration can start on the destination.
    fn check_start(&self, config: &GuestConfig) -> Vec<Found> {
        let mut found = Vec::new();
        for device in &config.passthrough {
            found.push(self.check_passthrough_device(device));
        }
        for disk in config.disks.iter().filter(|disk| disk.is_attached()) {
            found.push(self.check_disk(config, disk));
        }
        for file in config.files.iter().filter(|file| file.is_attached()) {
            found.extend([self.check_file(file), self.check_bound_path(file)]);
        }
        for card in &config.nets {
            found.push(self.check_card(card));
        }
        found.push(self.check_machine(config));

        // A guest that runs with a key has shown that its own node can start it so.
        if let Some(key) = &config.unknown_key
            && !(self.stays_on_own_node() && config.unknown_key == self.current.unknown_key)
        {
            found.push(Some((Cause::UnknownWord(key.clone()), Possible)));
        }
        found
    }

    /// Whether the guest starts on its own node, after a boot.
    fn stays_on_own_node(&self) -> bool {
        self.from.name() == self.to
    }

    /// The impact of something that both a migration and a start demand.
    fn certain_impact(&self) -> Impact {
        match self.transfer {
            Transfer::Recovery => NoStart,
            Transfer::Live | Transfer::Offline => Refused,
        }
    }

    /// The impact of something that a migration refuses, but that can exist on the destination too.
    fn impact_unless_recovered(&self) -> Impact {
        match self.transfer {
            Transfer::Recovery => Possible,
            Transfer::Live | Transfer::Offline => Refused,
        }
    }

    /// Checks whether a device that is passed through from the host keeps the guest from moving or
    /// starting (`check_local_resources` in PVE/QemuMigrate/Helpers.pm).
    fn check_passthrough_device(&self, device: &Passthrough) -> Found {
        let (kind, is_live) = (device.kind(), self.transfer == Transfer::Live);
        let tied = Cause::HostDevice(device.slot.clone());
        let Some(id) = &device.mapping else {
            if self.stays_on_own_node() {
                return None;
            }

            // HA forces the migration. QEMU then refuses these, and leaves the others behind.
            let is_refused = is_live && matches!(kind, DeviceKind::Pci | DeviceKind::Memory);
            return Some((tied, if is_refused { Refused } else { Possible }));
        };

        let mut mappings = self.placement.ha.iter().flat_map(|ha| &ha.config.mappings);
        match mappings.find(|mapping| mapping.kind == kind && mapping.id == *id) {
            mapping if is_live && mapping.is_none_or(|mapping| !mapping.migrates_live) => {
                Some((tied, Refused))
            }
            None => Some((Cause::Unknown(Family::Ha), Possible)),
            Some(mapping) if mapping.nodes.contains(self.to) => None,
            Some(_) => Some((Cause::Unmapped(id.clone()), self.certain_impact())),
        }
    }

    /// Returns the disk's storage if each node has its own content under that name.
    fn local_storage(&self, disk: &GuestDisk) -> Option<&StorageConfig> {
        let storage = self
            .placement
            .storage_config(self.from, disk.storage.as_ref()?)?;
        (storage.is_shared() == Some(false)).then_some(storage)
    }

    /// Returns the job that copies this disk to the destination (`get_replicatable_volumes` in
    /// PVE/QemuConfig.pm). Only `zfspool` has that feature.
    fn replication_job(&self, disk: &GuestDisk) -> Option<&ReplicationJob> {
        if self.local_storage(disk)?.kind != StorageKind::Zfs || disk.skips_replication {
            return None;
        }

        let mut jobs = self.from.storage()?.replication.iter().flatten();
        jobs.find(|job| job.guest == Some(self.guest.id) && job.target.as_ref() == Some(self.to))
    }

    fn check_disk(&self, config: &GuestConfig, disk: &GuestDisk) -> Found {
        let content = self.check_content_type(config, disk);
        if self.stays_on_own_node() {
            return worst_obstacle([self.check_storage_after_boot(disk), content]);
        }
        worst_obstacle([self.check_volume(disk), self.check_storage(disk), content])
    }

    /// Checks that the disk's storage exists on the guest's own node after a boot. An inactive one
    /// usually returns, but one with ISO images is often gone for good.
    fn check_storage_after_boot(&self, disk: &GuestDisk) -> Found {
        let id = disk.storage.as_ref()?;
        let purpose = Purpose::Storage(id.clone());
        if self.placement.lacks_storage(self.from, id, self.to) {
            return Some((Cause::Absent(purpose), NoStart));
        }

        let is_iso = disk.cdrom && disk.origin.is_none();
        (is_iso && self.is_storage_inactive_on_source(id))
            .then_some((Cause::Broken(purpose), Possible))
    }

    fn is_storage_inactive_on_source(&self, id: &str) -> bool {
        let inactive = self.from.storage().and_then(|all| all.inactive.as_ref());
        inactive.is_some_and(|all| all.iter().any(|storage| storage == id))
    }

    /// Checks that the disk's storage still allows its type of content (`check_volume_storage_type`
    /// for a VM, `$check_mountpoints` for a container).
    fn check_content_type(&self, config: &GuestConfig, disk: &GuestDisk) -> Found {
        let id = disk.storage.as_ref()?;
        let name = config.volume_name(disk).unwrap_or_default();
        let is_migration = self.transfer != Transfer::Recovery;
        let content = match self.guest.kind {
            // A start binds a subvolume without asking.
            GuestKind::Container if name.contains("subvol") && !is_migration => return None,
            GuestKind::Container => "rootdir",
            _ if name.starts_with("iso/") => "iso",
            _ => "images",
        };

        let settings = self.placement.storage_config(self.from, id)?;
        if !settings.forbids(content) {
            return None;
        }
        if let Some(word) = settings.unknown_content() {
            return Some((Cause::UnknownWord(format!("content {word}")), Possible));
        }

        let storage = id.clone();
        Some((
            Cause::ContentType { storage, content },
            self.certain_impact(),
        ))
    }

    /// Checks that a migration can copy a local volume.
    fn check_local_volume_copy(&self, config: &GuestConfig, disk: &GuestDisk) -> Found {
        let storage = self.local_storage(disk).filter(|_| !disk.cdrom)?;

        // Proxmox VE copies volumes only from its own kinds of local storage.
        if matches!(storage.kind, StorageKind::Other(_)) {
            return Some((Cause::LocalDisk(disk.slot.clone()), Refused));
        }

        let owner = volume_owner(config.volume_name(disk)?)?;
        if owner != self.guest.id {
            let slot = disk.slot.clone();
            return Some((Cause::ForeignDisk { slot, owner }, Refused));
        }

        let file = config.files.iter().find(|file| file.slot == disk.slot)?;
        let (cause, impact) = self.check_missing_file(file)?;
        Some((cause, if impact == NoStart { Refused } else { impact }))
    }

    /// Checks that the content of the disk gets to the destination.
    fn check_volume(&self, disk: &GuestDisk) -> Found {
        let (slot, is_recovery) = (disk.slot.clone(), self.transfer == Transfer::Recovery);
        if disk.origin == Some(DiskOrigin::Host) {
            // A container's migration sees a pending bind mount only if the stop has applied it.
            let is_seen =
                self.guest.kind != GuestKind::Container || self.current.disks.contains(disk);
            let impact = if is_seen {
                self.impact_unless_recovered()
            } else {
                Possible
            };
            return (!disk.shared).then_some((Cause::HostPath(slot), impact));
        }

        self.local_storage(disk)?;
        match (&disk.origin, self.replication_job(disk)) {
            (Some(DiskOrigin::CloudInit), _) => None,
            _ if disk.cdrom => Some((Cause::LocalIso(slot), self.impact_unless_recovered())),
            (Some(DiskOrigin::LinkedClone), _) if !is_recovery => {
                Some((Cause::LinkedClone(slot), Refused))
            }
            (_, Some(job)) => self.check_replica(job).map(|cause| (cause, Possible)),
            (_, None) if !is_recovery => None,
            (_, None) if !self.are_replication_jobs_known() => {
                Some((Cause::Unknown(Family::Storage), Possible))
            }
            (_, None) => Some((Cause::LocalDisk(slot), Refused)),
        }
    }

    fn are_replication_jobs_known(&self) -> bool {
        self.from
            .storage()
            .is_some_and(|storage| storage.replication.is_some())
    }

    /// Checks that the replication job is enabled and works. A migration runs the job once more,
    /// but a recovery starts from whatever it last copied. A VM's migration refuses a job that is
    /// being removed. The next run ends that job, so it counts only as possible.
    fn check_replica(&self, job: &ReplicationJob) -> Option<Cause> {
        let is_recovery = self.transfer == Transfer::Recovery;
        if job.removed || (is_recovery && job.disabled) {
            return Some(Cause::ReplicationOff);
        }

        let is_old = job
            .state
            .last_sync
            .is_none_or(|at| job.is_overdue(self.from.age_ms(at)));
        (job.state.failures > 0 || (is_recovery && is_old)).then_some(Cause::Replication)
    }

    fn storage_of(&self, file: &StartFile) -> Option<&StorageConfig> {
        self.placement.storage_config(self.from, file.volume()?.0)
    }

    /// Checks a file on the guest's own node. A boot can mount a host path or an inactive storage,
    /// and activate a volume of LVM or ZFS.
    fn check_missing_file(&self, file: &StartFile) -> Found {
        if !file.is_missing || file.is_optional {
            return None;
        }

        let is_device = self
            .storage_of(file)
            .is_some_and(|storage| storage.pool.is_some());
        let can_return = is_device
            || file
                .volume()
                .is_none_or(|(id, _)| self.is_storage_inactive_on_source(id));
        let cause = Cause::MissingFile {
            slot: file.slot.clone(),
            name: file.name.clone(),
        };
        Some((cause, if can_return { Possible } else { NoStart }))
    }

    /// Checks that a file which the guest needs for its start exists on the destination.
    fn check_file(&self, file: &StartFile) -> Found {
        // A live migration reuses the cloud-init image.
        if self.transfer == Transfer::Live && file.is_for_cloud_init() {
            return None;
        }
        if self.is_only_on_source(file) {
            return Some((Cause::NotThere(file.name.clone()), self.certain_impact()));
        }
        let (cause, impact) = self.check_missing_file(file)?;

        // On other storage, the destination can have its own copy.
        let is_shared = self.storage_of(file).and_then(StorageConfig::is_shared) == Some(true);
        let is_same_file = is_shared || self.stays_on_own_node();
        Some((cause, if is_same_file { impact } else { Possible }))
    }

    /// Whether the destination has looked for a file in vain that the guest's own node has.
    fn is_only_on_source(&self, file: &StartFile) -> bool {
        let tried = self.destination.and_then(|node| node.rehearsal());
        tried.is_some_and(|tried| tried.missing_volumes.contains(&file.name))
            && !file.is_missing
            && !file.is_optional
            && !self.stays_on_own_node()
    }

    /// Checks a path that LXC binds. A container loses nothing if it already runs without it.
    fn check_bound_path(&self, file: &StartFile) -> Found {
        if file.slot != StartFile::MOUNT_ENTRY || file.is_missing || self.stays_on_own_node() {
            return None;
        }

        for storage in self.placement.storages.unwrap_or_default() {
            if let Some(dir) = &storage.path
                && Path::new(&file.name).starts_with(dir)
                && storage.is_shared() == Some(true)
            {
                let (cause, _) = self.check_storage(&GuestDisk {
                    storage: Some(storage.id.clone()),
                    ..GuestDisk::default()
                })?;
                return Some((cause, Possible));
            }
        }
        Some((Cause::BoundPath(file.name.clone()), Possible))
    }

    /// Checks that a migration can take along a disk that belongs to a snapshot.
    fn check_snapshot(&self, disk: &GuestDisk) -> Found {
        if disk.origin == Some(DiskOrigin::CloudInit) {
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

        let kind = &self.local_storage(disk)?.kind;
        let sends_snapshots = matches!(kind, StorageKind::Zfs | StorageKind::Btrfs);
        let impact = match self.transfer {
            _ if disk.cdrom => Refused,
            Transfer::Live if self.replication_job(disk).is_some() => return None,
            Transfer::Offline if sends_snapshots => return None,
            Transfer::Offline if matches!(kind, StorageKind::Other(_)) => Possible,
            // A qcow2 file carries its snapshots, and the format is unknown.
            Transfer::Offline if is_machine => Possible,
            _ => Refused,
        };
        Some((cause, impact))
    }

    /// Checks that the disk's storage works on the destination.
    fn check_storage(&self, disk: &GuestDisk) -> Found {
        let id = disk.storage.as_ref()?;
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
            .destination
            .and_then(|node| node.storage()?.inactive.as_ref());
        let need = self.placement.graph.need(self.to, &purpose);
        let condition = need.map(|need| self.placement.condition(self.to, need));
        if inactive.is_some_and(|all| all.contains(id)) || condition.is_some_and(|now| now.is_down)
        {
            return Some((
                Cause::Broken(purpose),
                if is_local { Refused } else { NoStart },
            ));
        }

        let is_broken = condition.is_some_and(|now| now.is_broken);
        if !disk.cdrom && (is_broken || self.is_lost_on_destination(&purpose)) {
            return Some((Cause::Broken(purpose), CutOff));
        }

        if !disk.cdrom
            && let Some(network) = need.or_else(|| self.ceph_network_for(storage))
            && let Some(lossy) = self.check_packet_loss(network)
        {
            return Some(lossy);
        }

        let is_active = inactive.is_some() || self.is_seen_on_destination(id);
        if is_active && storage.is_shared().is_some() {
            return None;
        }
        unknown
    }

    /// Returns the destination's need for the cluster's own Ceph, if the storage is of that kind.
    fn ceph_network_for(&self, storage: &StorageConfig) -> Option<&Need> {
        if !matches!(storage.kind, StorageKind::Rbd | StorageKind::Cephfs) {
            return None;
        }
        self.placement.graph.need(self.to, &Purpose::CephPublic)
    }

    /// Checks whether a need of the destination loses packets. A heavy loss counts as an outage,
    /// unless the guest has it on its own node too.
    fn check_packet_loss(&self, need: &Need) -> Found {
        // This can trace a guest network, and most destinations lose nothing.
        let at_home = || self.placement.need(self.from, &need.purpose);

        if let Some(node) = self.destination
            && keeps_dropping(node, need)
            && !at_home().is_some_and(|need| keeps_dropping(self.from, &need))
        {
            return Some((Cause::Broken(need.purpose.clone()), CutOff));
        }

        let tested = &self.placement.graph.tested;
        let loss = tested.partial_loss(self.to, need)?;
        let has_it_now =
            at_home().is_some_and(|need| tested.has_heavy_loss(self.from.name(), &need));
        let is_cut_off = loss.is_heavy_loss() && !has_it_now;

        let cause = Cause::Lossy(need.purpose.clone(), loss.loss_percent());
        Some((cause, if is_cut_off { CutOff } else { Possible }))
    }

    /// Whether the guest's own node knows of this storage on the destination.
    fn is_seen_on_destination(&self, id: &str) -> bool {
        let Some(storage) = self.from.storage() else {
            return false;
        };

        let mut seen = storage.seen.iter().flatten();
        seen.any(|entry| entry.node == *self.to && entry.storage == id)
    }

    /// Whether the destination loses this network or storage when the simulated nodes go down.
    fn is_lost_on_destination(&self, purpose: &Purpose) -> bool {
        let lost = &self.placement.lost;
        !lost.is_empty() && lost.contains(&(self.to.clone(), purpose.clone()))
    }
}

/// Whether each of a need's cards or bonds keeps losing its link.
fn keeps_dropping(node: &FreshNode<'_>, need: &Need) -> bool {
    !need.paths.is_empty()
        && need.stacks().all(|stack| {
            let past = stack.card().map(|card| node.port_past(card));
            past.is_some_and(|past| past.keeps_dropping(node.now))
        })
}
