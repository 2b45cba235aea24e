//! The cluster's storages, where they were seen active, and the replication jobs between nodes
//! without shared storage.
//!
//! Storages are not probed here, because a hung storage would hang the probe. Each node's pvestatd
//! probes them and reports the responsive ones to pmxcfs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use facts::name::NodeName;
use facts::parse::{mounts, storage};
use facts::proxmox::storage::{ReplicationJob, Storage, StorageConfig, StorageKind, StorageSeen};
use facts::report::reading::Reading;
use jiff::Timestamp;

use crate::host::Host;
use crate::source::boot;
use crate::source::proxmox::{ceph, members, pve_version};
use crate::source::reading_builder::{NotRead, ReadingBuilder};

pub(crate) const CONFIG: &str = "etc/pve/storage.cfg";
const STATISTICS: &str = "etc/pve/.rrd";
const JOBS: &str = "etc/pve/replication.cfg";
const JOB_STATES: &str = "var/lib/pve-manager/pve-replication-state.json";
const ISCSI_TARGETS: &str = "sys/class/iscsi_session/*/targetname";
const ISCSI_PORTALS: &str = "sys/class/iscsi_connection/*/persistent_address";
pub(crate) const FILES: &[&str] = &[
    CONFIG,
    STATISTICS,
    JOBS,
    JOB_STATES,
    ISCSI_TARGETS,
    ISCSI_PORTALS,
];
const MAX_ISCSI_SESSIONS: usize = 256;

/// The interval between reads if a storage depends on the network.
const REMOTE_INTERVAL: Duration = Duration::from_secs(20);
/// A storage is inactive if its row is this much older than the node's newest. pvestatd gives all
/// rows of a round the time at which the round began, so a slow round causes no lag
/// (`update_storage_status` in PVE/Service/pvestatd.pm, pve-manager 9.3.1).
const MAX_LAG_S: i64 = 30;
/// The age of the newest row up to which it shows that all storages are active.
const MAX_AGE_OF_GOOD_NEWS_S: i64 = 120;
/// The age up to which it shows that some are not. Each dead NFS server adds up to 12 s to a round,
/// and a row is up to two rounds old.
const MAX_AGE_OF_BAD_NEWS_S: i64 = 280;
/// pmxcfs keeps the rows in memory, so they are missing after its start.
const MIN_PMXCFS_UPTIME_S: i64 = 90;

/// Reads the storages and replication jobs. Returns `Absent` if this is not Proxmox VE or
/// `/etc/pve` is not mounted.
pub(crate) fn collect(host: &Host) -> Reading<Storage> {
    let mut builder = ReadingBuilder::default();
    let mut configured = builder
        .or_record_error(CONFIG, host.read(CONFIG))
        .and_then(|text| builder.accept_parsed(&text, storage::parse(&text.text)));
    add_mounted_servers(host, configured.as_deref_mut().unwrap_or_default());

    let statistics = builder.or_record_error(STATISTICS, host.read(STATISTICS));
    let read_at = statistics.as_ref().map(|text| text.at);
    let seen =
        statistics.and_then(|text| builder.accept_parsed(&text, storage::parse_rrd(&text.text)));

    let mut inactive = None;
    if let (Some(configured), Some(seen), Some(now)) = (&configured, &seen, read_at)
        && has_pmxcfs_settled(host, now)
        && let Some(name) = members::own_name(host, &mut builder)
        && let Ok(node) = NodeName::new(name)
    {
        inactive = inactive_storages(&node, configured, seen, now);
    }
    add_hanging_storages(
        host,
        configured.as_deref().unwrap_or_default(),
        &mut inactive,
    );

    let jobs = read_replication_jobs(host, &mut builder);

    // A missing job list means "no jobs" only if pmxcfs answers at all.
    let has_pmxcfs = configured.is_some() || seen.is_some();
    let anything = has_pmxcfs || matches!(jobs, Ok(Some(_)));
    let storage = Storage {
        iscsi_portals: iscsi_portals(host, configured.as_deref().unwrap_or_default()),
        local_ceph: ceph::local_daemons_with_networks(host),
        inactive,
        configured,
        seen,
        replication: match jobs {
            Ok(None) => has_pmxcfs.then(Vec::new),
            Ok(jobs) => jobs,
            Err(_) => None,
        },
    };
    builder.finish(anything.then_some(storage))
}

/// Returns the configured storages for another source. [`collect`] reports the problems.
pub(crate) fn read_configs(host: &Host) -> Option<Vec<StorageConfig>> {
    let mut storages = match host.read(CONFIG).ok()? {
        Some(file) => storage::parse(&file.text).ok()?.value,
        None => Vec::new(),
    };

    // Proxmox VE has this storage even if the file does not. The first of a name counts.
    let local = storage::parse("dir: local\n\tpath /var/lib/vz\n").ok()?;
    storages.extend(local.value);
    Some(storages)
}

/// Reads the replication jobs with the state of their last runs. Returns `None` without a job list.
fn read_replication_jobs(
    host: &Host,
    builder: &mut ReadingBuilder,
) -> Result<Option<Vec<ReplicationJob>>, NotRead> {
    let Some(mut jobs) = builder.parse_file(host, JOBS, storage::parse_replication)? else {
        return Ok(None);
    };

    if let Ok(Some(states)) = builder.parse_file(host, JOB_STATES, storage::parse_replication_state)
    {
        for job in &mut jobs {
            if let (Some(guest), Some(target)) = (job.guest, job.target.clone()) {
                job.state = states.get(&(guest, target)).cloned().unwrap_or_default();
            }
        }
    }
    Ok(Some(jobs))
}

/// Adds the storages on a mount that hangs. pvestatd can hang there too, and then reports nothing.
fn add_hanging_storages(
    host: &Host,
    storages: &[StorageConfig],
    inactive: &mut Option<Vec<String>>,
) {
    let hanging = host.hanging_mounts();
    for storage in storages.iter().filter(|storage| !storage.disabled) {
        let Some(path) = storage.path.as_deref().map(Path::new) else {
            continue;
        };
        if hanging.iter().any(|mount| path.starts_with(mount)) {
            let inactive = inactive.get_or_insert_default();
            if let Err(place) = inactive.binary_search(&storage.id) {
                inactive.insert(place, storage.id.clone());
            }
        }
    }
}

/// Sets the server of each directory that is on an NFS or CIFS mount. The boot source reports an
/// unreadable mount table.
pub(crate) fn add_mounted_servers(host: &Host, storages: &mut [StorageConfig]) {
    let read = |path: &str| host.read(path).ok().flatten();
    let Some(table) = read(boot::SYSTEM_MOUNTS).or_else(|| read(boot::MOUNTS)) else {
        return;
    };
    for storage in storages {
        if let (StorageKind::Directory, Some(path)) = (&storage.kind, &storage.path) {
            storage.server = mounts::server_of(&table.text, path).map(|server| server.to_string());
        }
    }
}

/// Returns the portals of each target. A session that cannot be read, because it is just starting
/// or ending, is left out and so does not count as a path.
fn iscsi_portals(host: &Host, storages: &[StorageConfig]) -> Vec<Vec<IpAddr>> {
    let uses_iscsi = storages
        .iter()
        .any(|storage| matches!(storage.kind, StorageKind::Iscsi) && !storage.disabled);
    if !uses_iscsi {
        return Vec::new();
    }

    let paths = host.expand_pattern(ISCSI_TARGETS).unwrap_or_default();
    let mut targets: BTreeMap<String, BTreeSet<IpAddr>> = BTreeMap::new();
    for path in paths.iter().take(MAX_ISCSI_SESSIONS) {
        if let Some((target, portal)) = iscsi_session(host, path) {
            targets.entry(target).or_default().insert(portal);
        }
    }
    targets.into_values().map(Vec::from_iter).collect()
}

/// Returns the target and the portal of the session whose `targetname` is at `path`.
fn iscsi_session(host: &Host, path: &str) -> Option<(String, IpAddr)> {
    // The only connection of `session3` is `connection3:0`.
    let (_, name) = path.split_once("/session")?;
    let (number, _) = name.split_once('/')?;
    let portal_path = ISCSI_PORTALS.replace('*', &format!("connection{number}:0"));

    let target = host.read(path).ok()??.text;
    let portal = host.read(&portal_path).ok()??.text;
    Some((target.trim().to_owned(), portal.trim().parse().ok()?))
}

/// Returns the interval for a cluster with remote storage, whose loss must be noticed soon.
pub(crate) fn due_in(storage: &Storage) -> Option<Duration> {
    let has_remote = storage.configured.iter().flatten().any(|config| {
        !config.disabled && (config.server.is_some() || config.is_shared() != Some(false))
    });
    has_remote.then_some(REMOTE_INTERVAL)
}

/// Returns whether pvestatd has had time to report since pmxcfs started. A capture does not have
/// that start time.
fn has_pmxcfs_settled(host: &Host, now: Timestamp) -> bool {
    if host.is_captured() {
        return true;
    }
    let Ok(Some(version)) = pve_version::read(host) else {
        return false;
    };
    version
        .start_time
        .is_some_and(|started| now.as_second().saturating_sub(started) >= MIN_PMXCFS_UPTIME_S)
}

/// Returns the enabled storages that pvestatd on `node` has left out of its last rounds, sorted.
fn inactive_storages(
    node: &NodeName,
    configured: &[StorageConfig],
    seen: &[StorageSeen],
    now: Timestamp,
) -> Option<Vec<String>> {
    let rows = Vec::from_iter(seen.iter().filter(|row| row.node == *node));
    let newest = rows.iter().filter_map(|row| row.at).max()?.as_second();

    let mut inactive = Vec::new();
    for storage in configured.iter().filter(|storage| storage.is_for(node)) {
        let is_active = rows.iter().any(|row| {
            row.storage == storage.id
                && row
                    .at
                    .is_some_and(|at| newest - at.as_second() <= MAX_LAG_S)
        });
        if !is_active {
            inactive.push(storage.id.clone());
        }
    }
    inactive.sort();

    let max_age_s = if inactive.is_empty() {
        MAX_AGE_OF_GOOD_NEWS_S
    } else {
        MAX_AGE_OF_BAD_NEWS_S
    };
    // After the clock was set back, the newest row can be one that is no longer updated.
    let age_s = now.as_second() - newest;
    (-MAX_LAG_S..=max_age_s)
        .contains(&age_s)
        .then_some(inactive)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[track_caller]
    fn read(files: &[(&str, &str)]) -> Reading<Storage> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let full = root.path().join(path);
            fs::create_dir_all(full.parent().unwrap()).unwrap();
            fs::write(full, text).unwrap();
        }
        collect(&Host::captured(root.path()).unwrap())
    }

    #[test]
    fn storage_config_and_statistics_are_combined_into_one_reading() {
        let reading = read(&[
            (CONFIG, "dir: local\n\tpath /var/lib/vz\n"),
            (STATISTICS, "pve-storage-9.0/a/local:1700000000:2:1\n"),
        ]);
        let storage = reading.known().unwrap();
        assert_eq!(storage.configured.as_ref().unwrap()[0].id, "local");
        assert_eq!(storage.seen.as_ref().unwrap()[0].storage, "local");
        assert_eq!(storage.replication, Some(Vec::new()));
    }

    #[test]
    fn iscsi_portals_are_grouped_by_target() {
        let sessions = [
            (1, "a", "10.1.0.9"),
            (2, "b", "fd00::9"),
            (13, "a", "10.2.0.9"),
            (4, "a", ""),
        ];
        let files = sessions.map(|(number, target, portal)| {
            let name = ISCSI_TARGETS.replace('*', &format!("session{number}"));
            let address = ISCSI_PORTALS.replace('*', &format!("connection{number}:0"));
            [
                (name, format!("iqn.2005-10.org.example:{target}\n")),
                (address, format!("{portal}\n")),
            ]
        });
        let files = files
            .iter()
            .flatten()
            .map(|(path, text)| (path.as_str(), text.as_str()));
        let files = Vec::from_iter(files);
        let portals = |config: &'static str| {
            let mut files = files.clone();
            files.push((CONFIG, config));
            format!("{:?}", read(&files).known().unwrap().iscsi_portals)
        };
        assert_eq!(portals("iscsi: san\n"), "[[10.1.0.9, 10.2.0.9], [fd00::9]]");
        assert_eq!(portals("dir: local\n"), "[]");
    }

    #[test]
    fn missing_data_is_reported_as_unknown_rather_than_empty() {
        let config = (CONFIG, "dir: local\n\tpath /var/lib/vz\n");
        let reading = read(&[config, (JOBS, "\0\0")]);
        let storage = reading.known().unwrap();
        assert_eq!((&storage.seen, &storage.replication), (&None, &None));
        assert_eq!(read(&[]), Reading::Absent);
        assert!(matches!(read(&[(JOBS, "\0\0")]), Reading::Failed(_)));
    }

    #[test]
    fn replication_jobs_get_their_last_result() {
        let reading = read(&[
            (
                JOBS,
                "local: 100-0\n\ttarget b\n\nlocal: 100-1\n\ttarget c\n",
            ),
            (JOB_STATES, r#"{"100":{"local/b":{"fail_count":2}}}"#),
        ]);
        let jobs = reading.known().unwrap().replication.iter().flatten();
        assert_eq!(Vec::from_iter(jobs.map(|job| job.state.failures)), [2, 0]);
    }

    const STORAGES: &str = "dir: local\n\nnfs: nas\n\tserver x\n\nnfs: off\n\tdisable\n\n\
                            nfs: other\n\tnodes b\n";

    #[test]
    fn storage_is_inactive_if_its_row_lags_or_is_missing() {
        let check = |local_age: i64, nas_age: Option<i64>| {
            let row = |key: &str, age: i64| format!("pve2-storage/{key}:{}:2:1\n", 1000 - age);
            let nas = nas_age.map(|age| row("a/nas", age)).unwrap_or_default();
            let rows = row("b/nas", 0) + &row("a/local", local_age) + &nas;
            let found = inactive_storages(
                &NodeName::new("a").unwrap(),
                &storage::parse(STORAGES).unwrap().value,
                &storage::parse_rrd(&rows).unwrap().value,
                Timestamp::from_second(1000).unwrap(),
            );
            found.map_or("unknown".to_owned(), |ids| ids.join(" "))
        };
        assert_eq!(check(5, Some(35)), "");
        assert_eq!(check(5, Some(36)), "nas");
        assert_eq!(check(5, None), "nas");
        assert_eq!(check(121, Some(121)), "unknown");
        assert_eq!(check(121, None), "nas");
        assert_eq!(check(281, None), "unknown");
        assert_eq!(check(5, Some(-3600)), "unknown");
    }

    #[test]
    fn inactive_storages_are_unknown_just_after_pmxcfs_started() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("etc/pve")).unwrap();
        let write = |path: &str, text: &str| fs::write(root.path().join(path), text).unwrap();
        let now = Timestamp::now().as_second();
        write("etc/hostname", "a\n");
        write(CONFIG, STORAGES);
        write(STATISTICS, &format!("pve2-storage/a/local:{now}:2:1\n"));
        let timeouts = crate::host::Timeouts::new(Duration::from_secs(60));
        let inactive = |started: i64| {
            write("etc/pve/.version", &format!(r#"{{"starttime":{started}}}"#));
            let reading = collect(&Host::live_below(root.path(), &timeouts));
            reading.known().unwrap().inactive.clone()
        };
        assert_eq!(inactive(now), None);
        assert_eq!(inactive(now - 90), Some(vec!["nas".to_owned()]));
    }

    #[test]
    fn only_remote_storage_is_read_often() {
        let due = |config| due_in(read(&[(CONFIG, config)]).known().unwrap());
        assert_eq!(due(STORAGES), Some(REMOTE_INTERVAL));
        assert_eq!(due("dir: local\n\nnfs: off\n\tdisable\n"), None);
    }

    #[test]
    fn directory_on_a_network_mount_gets_its_server() {
        let config = "dir: local\n\tpath /var/lib/vz\n\ndir: mounted\n\tpath /mnt/shared\n";
        let table = "/dev/a / ext4 rw 0 0\nnas:/x /mnt/shared nfs4 rw,addr=10.0.0.1 0 0\n";
        let reading = read(&[(CONFIG, config), (boot::MOUNTS, table)]);
        let storages = reading.known().unwrap().configured.iter().flatten();
        assert_eq!(
            Vec::from_iter(storages.map(|it| it.server.as_deref())),
            [None, Some("10.0.0.1")]
        );
    }
}
