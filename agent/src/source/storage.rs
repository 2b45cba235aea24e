//! The cluster's storages, where they were seen active, and the replication jobs between nodes
//! without shared storage.
//!
//! Storages are not probed here, because a hung storage would hang the probe. Each node's pvestatd
//! probes them and reports the responsive ones to pmxcfs.

use facts::parse::storage;
use facts::reading::Reading;
use facts::storage::Storage;

use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

const CONFIG: &str = "etc/pve/storage.cfg";
const STATISTICS: &str = "etc/pve/.rrd";
const JOBS: &str = "etc/pve/replication.cfg";
pub(crate) const FILES: &[&str] = &[CONFIG, STATISTICS, JOBS];

/// Reads the storages and replication jobs. Returns `Absent` if this is not Proxmox VE or
/// `/etc/pve` is not mounted.
pub(crate) fn collect(host: &Host) -> Reading<Storage> {
    let mut builder = ReadingBuilder::default();
    let configured = builder
        .found(CONFIG, host.read(CONFIG))
        .and_then(|text| builder.take(&text, storage::parse(&text.text)));
    let seen = builder
        .found(STATISTICS, host.read(STATISTICS))
        .and_then(|text| builder.take(&text, storage::parse_rrd(&text.text)));
    let jobs = builder.file(host, JOBS, storage::parse_replication);
    // A missing job list means "no jobs" only if pmxcfs answers at all.
    let has_pmxcfs = configured.is_some() || seen.is_some();
    let anything = has_pmxcfs || matches!(jobs, Ok(Some(_)));
    let storage = Storage {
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
    fn missing_data_is_reported_as_unknown_rather_than_empty() {
        let config = (CONFIG, "dir: local\n\tpath /var/lib/vz\n");
        let reading = read(&[config, (JOBS, "\0\0")]);
        let storage = reading.known().unwrap();
        assert_eq!((&storage.seen, &storage.replication), (&None, &None));
        assert_eq!(read(&[]), Reading::Absent);
        assert!(matches!(read(&[(JOBS, "\0\0")]), Reading::Failed(_)));
    }
}
