//! The version counters of pmxcfs, polled every few seconds. A poll is one small read, and the only
//! way to notice that another node wrote below `/etc/pve`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use facts::parse::pve_version;
use facts::proxmox::ceph::LocalCeph;
use facts::proxmox::pve_version::PveVersion;
use facts::report::read_error::ReadError;
use jiff::Timestamp;
use tokio::sync::{Notify, watch};

use crate::host::{Host, HostError};
use crate::process::clock::boottime_ms;
use crate::source::Wake;
use crate::source::boot::{self, firewall};
use crate::source::proxmox::{ceph, ha};

const VERSION: &str = "etc/pve/.version";

/// The time and result of the last counter check. Clones share the state: one task runs the checks,
/// and others can request one.
#[derive(Debug, Clone, Default)]
pub(crate) struct CounterChecks {
    asked: Arc<Notify>,
    wants_guests: Arc<AtomicBool>,
    last: watch::Sender<CounterCheck>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CounterCheck {
    /// When the check started, in milliseconds since boot.
    pub(crate) began_ms: u64,
    pub(crate) failed: Option<ReadError>,
    /// For each kind of change, the start time of the last check that detected it.
    pub(crate) changed_ms: BTreeMap<Wake, u64>,
}

impl CounterChecks {
    /// Requests a check and waits for one that starts no earlier than now.
    pub(crate) async fn check_now(&self) -> CounterCheck {
        let asked_ms = boottime_ms();
        let mut last = self.last.subscribe();
        self.asked.notify_one();
        let check = last.wait_for(|check| check.began_ms >= asked_ms).await;
        // The channel cannot close: `self` holds the sender.
        check.map(|check| check.clone()).unwrap_or_default()
    }

    /// Makes the next check count the guests as changed. No counter shows that a disk was deleted.
    pub(crate) fn request_guests(&self) {
        self.wants_guests.store(true, Ordering::SeqCst);
    }

    pub(crate) fn take_guests_request(&self) -> bool {
        self.wants_guests.swap(false, Ordering::SeqCst)
    }

    /// Returns the start of the last check that found this kind of change.
    pub(crate) fn changed_ms(&self, kind: Wake) -> u64 {
        self.last
            .borrow()
            .changed_ms
            .get(&kind)
            .copied()
            .unwrap_or_default()
    }

    /// Stores the result of the check that started at `began_ms`, and wakes those who wait for it.
    pub(crate) fn publish(&self, began_ms: u64, found: &Result<BTreeSet<Wake>, ReadError>) {
        self.last.send_modify(|check| {
            check.began_ms = began_ms;
            check.failed = found.as_ref().err().cloned();
            let woken = found.iter().flatten();
            check.changed_ms.extend(woken.map(|kind| (*kind, began_ms)));
        });
    }

    /// Waits until somebody requests a check.
    pub(crate) async fn wait_for_request(&self) {
        self.asked.notified().await;
    }
}

/// Reads the counters, which spare `host` the unchanged files. Returns `None` if this is not Proxmox VE
/// or the answer cannot be parsed.
pub(crate) fn read(host: &Host) -> Result<Option<PveVersion>, HostError> {
    host.use_counters(None);
    let text = host.read(VERSION)?;
    let version = text.and_then(|text| Some(pve_version::parse(&text.text).ok()?.value));
    host.use_counters(version.clone());
    Ok(version)
}

/// The values read in one poll: the pmxcfs version counters, HA's queue and its manager's start time, and
/// the node's Ceph daemons, firewall and unwritable disks.
#[derive(Debug, Clone, Default)]
pub(crate) struct CounterValues {
    pub(crate) counters: Option<PveVersion>,
    crm_runs_since: Option<Timestamp>,
    ha_commands: String,
    ceph: Option<LocalCeph>,
    stopped_firewall: Option<&'static str>,
    has_unwritable_disk: bool,
}

/// Reads the version counters and returns the kinds of change since `before`, which it updates.
///
/// If pmxcfs has appeared or disappeared, all its data counts as changed. An error means that it is
/// still unavailable. A start or stop of this node's HA manager or of a Ceph daemon also counts as
/// a change, because they do not write that to pmxcfs.
pub(crate) fn poll_changes(
    host: &Host,
    before: &mut CounterValues,
) -> Result<BTreeSet<Wake>, HostError> {
    let now = match read(host) {
        Err(error) if before.counters.is_none() => return Err(error),
        now => now.unwrap_or_default(),
    };
    let crm_runs_since = ha::crm_runs_since(host);
    let ceph = ceph::local_daemons(host);
    let queue = now
        .as_ref()
        .and_then(|_| host.read(ha::COMMANDS_WAITING).ok()?);
    let ha_commands = queue.map(|file| file.text).unwrap_or_default();

    let mut wakes = match (&before.counters, &now) {
        (Some(before), Some(now)) => now
            .changed_since(before)
            .into_iter()
            .filter_map(wake_for_counter)
            .collect(),
        (None, None) => BTreeSet::new(),
        // pmxcfs appeared or disappeared, so everything may have changed. The first check also ends
        // up here, which is harmless.
        (Some(_), None) | (None, Some(_)) => BTreeSet::from([Wake::Pve, Wake::Guests]),
    };
    let has_ha_changed =
        before.crm_runs_since != crm_runs_since || before.ha_commands != ha_commands;
    if before.counters.is_some() && (has_ha_changed || before.ceph != ceph) {
        wakes.insert(Wake::Pve);
    }

    let stopped_firewall = firewall::stopped_unit(host);
    let has_unwritable_disk = boot::has_unwritable_disk(host);
    if before.stopped_firewall != stopped_firewall
        || before.has_unwritable_disk != has_unwritable_disk
    {
        wakes.insert(Wake::Boot);
    }

    *before = CounterValues {
        stopped_firewall,
        has_unwritable_disk,
        counters: now,
        crm_runs_since,
        ha_commands,
        ceph,
    };
    Ok(wakes)
}

/// Returns the kind of change that a version counter indicates. HA's master writes
/// `ha/manager_status` and `ha/crm_commands` every 10 s, so their counters mean nothing.
fn wake_for_counter(counter: &str) -> Option<Wake> {
    match counter {
        "vmlist" => Some(Wake::Guests),
        "clinfo"
        | "corosync.conf"
        | "datacenter.cfg"
        | "storage.cfg"
        | "replication.cfg"
        | "ceph.conf"
        | "ha/resources.cfg"
        | "ha/groups.cfg"
        | "ha/rules.cfg"
        | "sdn/.running-config" => Some(Wake::Pve),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks which notifications result when the version file changes from `first` to `second`.
    #[track_caller]
    fn check(first: Option<&str>, second: Option<&str>, wakes: &[Wake]) {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(VERSION);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let host = Host::captured(root.path()).unwrap();
        let mut before = CounterValues::default();
        let mut woken = BTreeSet::new();
        for text in [first, second] {
            match text {
                Some(text) => std::fs::write(&path, text).unwrap(),
                None => drop(std::fs::remove_file(&path)),
            }
            woken = poll_changes(&host, &mut before).unwrap();
        }
        assert_eq!(Vec::from_iter(woken), wakes);
    }

    const START: &str = r#"{"starttime":1,"clinfo":1,"vmlist":1,"user.cfg":1,"ha/manager_status":1,"kvstore":{"a":{"b":1}}}"#;

    #[test]
    fn only_relevant_version_counters_trigger_a_read() {
        check(Some(START), Some(START), &[]);
        for (from, to, wakes) in [
            (r#""vmlist":1"#, r#""vmlist":2"#, vec![Wake::Guests]),
            (r#""clinfo":1"#, r#""clinfo":2"#, vec![Wake::Pve]),
            (r#""user.cfg":1"#, r#""user.cfg":2"#, vec![]),
            (r#""b":1"#, r#""b":2"#, vec![]),
            (
                r#""ha/manager_status":1"#,
                r#""ha/manager_status":2"#,
                vec![],
            ),
            (
                r#""starttime":1"#,
                r#""starttime":2"#,
                vec![Wake::Pve, Wake::Guests],
            ),
        ] {
            check(Some(START), Some(&START.replace(from, to)), &wakes);
        }
    }

    #[test]
    fn only_a_new_ha_command_triggers_a_read() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("etc/pve/ha")).unwrap();
        let host = Host::captured(root.path()).unwrap();

        let (mut before, mut woken) = (CounterValues::default(), Vec::new());
        for (round, queue) in ["", "", "migrate vm:100 b\n", "", ""]
            .into_iter()
            .enumerate()
        {
            let version = format!(r#"{{"starttime":1,"ha/crm_commands":{round}}}"#);
            std::fs::write(root.path().join(VERSION), version).unwrap();
            std::fs::write(root.path().join(ha::COMMANDS_WAITING), queue).unwrap();
            woken.push(
                poll_changes(&host, &mut before)
                    .unwrap()
                    .contains(&Wake::Pve),
            );
        }
        assert_eq!(woken, [true, false, true, true, false]);
    }

    #[test]
    fn disappearance_of_pmxcfs_triggers_all_dependent_sources() {
        check(Some(START), None, &[Wake::Pve, Wake::Guests]);
        check(None, Some(START), &[Wake::Pve, Wake::Guests]);
        check(None, None, &[]);
        check(Some(START), Some("cat: no"), &[Wake::Pve, Wake::Guests]);
    }

    #[test]
    fn file_is_read_again_after_a_counted_write_or_a_restart() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("etc/pve")).unwrap();
        let timeouts = crate::host::Timeouts::new(std::time::Duration::from_secs(60));
        for (version, written, expected) in [
            (r#"{"starttime":1,"storage.cfg":1}"#, "a", "a"),
            (r#"{"starttime":1,"storage.cfg":1}"#, "b", "a"),
            (r#"{"starttime":1,"storage.cfg":2}"#, "c", "c"),
            (r#"{"starttime":2,"storage.cfg":2}"#, "d", "d"),
            (r#"{"starttime":2}"#, "e", "e"),
        ] {
            std::fs::write(root.path().join(VERSION), version).unwrap();
            std::fs::write(root.path().join("etc/pve/storage.cfg"), written).unwrap();
            let host = Host::live_below(root.path(), &timeouts);
            read(&host).unwrap();
            assert_eq!(
                host.read("etc/pve/storage.cfg").unwrap().unwrap().text,
                expected
            );
        }
    }
}
