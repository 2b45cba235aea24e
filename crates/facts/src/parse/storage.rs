//! Parses the storage configuration and status: `/etc/pve/storage.cfg` (pve-storage 9.1.26,
//! PVE/Storage/Plugin.pm: parse_config), the storage lines of `/etc/pve/.rrd` (pve-cluster 9.1.17,
//! src/pmxcfs/status.c: cfs_rrd_dump; pve-manager 9.3.1, PVE/Service/pvestatd.pm:
//! update_storage_status), and `/etc/pve/replication.cfg` (pve-guest-common 6.0.16,
//! PVE/ReplicationConfig.pm).

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::name::NodeName;
use crate::parse::json::{Fields, parse_object};
use crate::parse::section_config::{Section, properties, read_sections};
use crate::proxmox::storage::{
    ReplicationJob, ReplicationState, StorageConfig, StorageKind, StorageSeen,
};
use crate::text::{BadLine, BadLines, Line, Parsed, Unreadable, escape_unprintable, lines};

/// The maximum number of storage entries to parse.
const MAX_ENTRIES: usize = 4096;
/// The length of a replication error that is kept.
const MAX_ERROR_CHARS: usize = 160;

/// The options of `storage.cfg` that are read. Others can hold credentials.
pub const READ_OPTIONS: &[&str] = &[
    "nodes",
    "disable",
    "shared",
    "server",
    "monhost",
    "portal",
    "portals",
    "path",
    "base",
    "content-dirs",
    "content",
    "vgname",
    "pool",
];

/// Reads `storage.cfg`.
pub fn parse(text: &str) -> Result<Parsed<Vec<StorageConfig>>, Unreadable> {
    read_sections(text, read_storage)
}

fn read_storage(section: &Section<'_>, bad_lines: &mut BadLines) -> StorageConfig {
    // `pvesm set` writes a list of nodes for `local`, but `parse_config` drops it again.
    let nodes = section
        .nodes("nodes", bad_lines)
        .filter(|_| section.id != "local");
    let server = ["server", "monhost", "portal", "portals"]
        .iter()
        .find_map(|key| section.text(key));
    let content = section.text("content").unwrap_or_default();
    let content_dirs = section.text("content-dirs").unwrap_or_default();

    StorageConfig {
        id: section.id.to_owned(),
        kind: StorageKind::from_word(section.kind),
        nodes: nodes.map(|nodes| nodes.into_iter().map(|(name, _)| name).collect()),
        disabled: section.flag("disable", bad_lines) == Some(true),
        shared: section.flag("shared", bad_lines),
        server,
        path: section.text("path"),
        content_dirs: properties(&content_dirs)
            .map(|(content, dir)| (content.to_owned(), dir.to_owned()))
            .collect(),
        content: content
            .split([',', ';', ' '])
            .filter(|word| !word.is_empty())
            .map(str::to_owned)
            .collect(),
        pool: section.text("vgname").or_else(|| section.text("pool")),
        base: section
            .text("base")
            .and_then(|volume| Some(volume.split_once(':')?.0.to_owned())),
    }
}

/// Whether this `.rrd` line is about a storage: `pve-storage-9.0/` since Proxmox VE 9,
/// `pve2-storage/` before.
pub fn is_of_storage(line: &str) -> bool {
    let kind = line.split('/').next().unwrap_or_default();
    kind == "pve2-storage" || kind.starts_with("pve-storage-")
}

/// Parses the storage lines of `.rrd`: `pve-storage-9.0/NODE/ID:time:total:used`.
pub fn parse_rrd(text: &str) -> Result<Parsed<Vec<StorageSeen>>, Unreadable> {
    let mut bad_lines = BadLines::default();
    let mut seen = Vec::new();
    let mut is_recognised = false;
    for line in lines(text).filter(|line| !line.is_blank()) {
        // pmxcfs ends the text with a NUL byte.
        is_recognised |= line.text.contains(['/', '\0']);
        if !is_of_storage(line.text) {
            continue;
        }
        if seen.len() >= MAX_ENTRIES {
            let why = format!("only the first {MAX_ENTRIES} storages are kept");
            bad_lines.push(BadLine::new(line, why));
            continue;
        }
        seen.extend(bad_lines.keep(read_rrd_line(line)));
    }

    if !is_recognised && !text.trim().is_empty() {
        return Err(Unreadable::foreign(text));
    }
    seen.sort_by(|a, b| (&a.node, &a.storage).cmp(&(&b.node, &b.storage)));
    Ok(bad_lines.with(seen))
}

fn read_rrd_line(line: Line<'_>) -> Result<StorageSeen, BadLine> {
    let mut parts = line.text.split(':');
    let key = parts.next().unwrap_or_default();
    let [_, node, storage] = key.split('/').collect::<Vec<_>>()[..] else {
        let why = "a node and a storage are expected before the first colon";
        return Err(BadLine::new(line, why));
    };
    let node = NodeName::new(node).map_err(|name| BadLine::new(line, name.to_string()))?;

    let at = parts.next().and_then(|at| at.parse().ok());
    let at = at.and_then(|at| Timestamp::from_second(at).ok());
    if at.is_none() {
        return Err(BadLine::new(line, "expected a time after the storage"));
    }
    Ok(StorageSeen {
        node,
        storage: storage.to_owned(),
        at,
    })
}

/// Reads `replication.cfg`. The default schedule is that of `job_status` in
/// PVE/ReplicationState.pm.
pub fn parse_replication(text: &str) -> Result<Parsed<Vec<ReplicationJob>>, Unreadable> {
    read_sections(text, |section, bad_lines| {
        let guest = section.id.split('-').next().and_then(|id| id.parse().ok());
        ReplicationJob {
            id: section.id.to_owned(),
            guest,
            target: section.node("target", bad_lines),
            source: section.node("source", bad_lines),
            disabled: section.flag("disable", bad_lines) == Some(true),
            removed: section.text("remove_job").is_some(),
            interval_minutes: interval_minutes(
                section.text("schedule").as_deref().unwrap_or("*/15"),
            ),
            state: ReplicationState::default(),
        }
    })
}

/// Returns an upper bound for the time between two events of a schedule such as `*/5`, `2,22:30` or
/// `mon..fri 21:00`. One that has a date or an unknown word has none.
fn interval_minutes(schedule: &str) -> Option<u32> {
    const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

    let mut minutes = 60;
    for word in schedule
        .to_lowercase()
        .split(|letter: char| !letter.is_alphabetic())
    {
        minutes = minutes.max(match word {
            "" | "minutely" | "hourly" => 60,
            "daily" => 24 * 60,
            _ if word == "weekly" || DAYS.contains(&word) => 7 * 24 * 60,
            _ => return None,
        });
    }

    if schedule.contains(':') && !schedule.starts_with("*:") {
        minutes = minutes.max(24 * 60);
    }
    (!schedule.contains('-')).then_some(minutes)
}

/// The state of each replication job, by guest and target node.
pub type ReplicationResults = BTreeMap<(u32, NodeName), ReplicationState>;

/// Reads `pve-replication-state.json` (pve-guest-common, PVE/ReplicationState.pm):
/// `{"100":{"local/pve-02":{"last_sync":1700000000,"fail_count":0}}}`.
pub fn parse_replication_state(text: &str) -> Result<Parsed<ReplicationResults>, Unreadable> {
    let mut results = ReplicationResults::new();
    let mut bad_lines = BadLines::default();
    // Proxmox VE accepts an empty file.
    let text = if text.trim().is_empty() { "{}" } else { text };

    for (guest, jobs) in parse_object(text)?.into_iter().take(MAX_ENTRIES) {
        let serde_json::Value::Object(jobs) = jobs else {
            continue;
        };
        for (key, job) in jobs {
            let target = key
                .strip_prefix("local/")
                .and_then(|name| NodeName::new(name).ok());
            let (Ok(guest), Some(target), serde_json::Value::Object(job)) =
                (guest.parse(), target, job)
            else {
                continue;
            };

            let mut fields = Fields::new(job, &mut bad_lines);
            let state = ReplicationState {
                last_sync: fields
                    .timestamp("last_sync")
                    .filter(|at| *at > Timestamp::UNIX_EPOCH),
                failures: fields.number("fail_count").unwrap_or(0),
                error: fields.text("error").map(|error| truncate_error(&error)),
            };
            results.insert((guest, target), state);
        }
    }
    Ok(bad_lines.with(results))
}

/// Shortens an error. It often quotes a long command first, and has the reason at its end.
fn truncate_error(error: &str) -> String {
    let error = escape_unprintable(error.trim());
    match error.chars().count().saturating_sub(MAX_ERROR_CHARS) {
        0 => error,
        excess => format!("…{}", String::from_iter(error.chars().skip(excess))),
    }
}

#[cfg(test)]
mod tests {
    //! The fixtures are hand-written from Proxmox VE's source code, not captured.

    use super::*;

    const CONFIG: &str = include_str!("../../fixtures/storage/written-storage.cfg");
    const RRD_9: &str = include_str!("../../fixtures/storage/written-pve9-rrd");
    const RRD_8: &str = include_str!("../../fixtures/storage/written-pve8-rrd");
    const JOBS: &str = include_str!("../../fixtures/storage/written-replication.cfg");

    #[test]
    fn nvme_over_fabrics_is_always_shared() {
        assert_eq!(whole(parse("nvmeof: san\n"))[0].is_shared(), Some(true));
    }

    #[test]
    fn local_is_on_every_node() {
        let storages = whole(parse(
            "dir: local\n\tnodes pve1\n\ndir: own\n\tnodes pve1\n",
        ));
        let other = NodeName::new("pve2").unwrap();

        assert!(storages[0].is_for(&other));
        assert!(!storages[1].is_for(&other));
    }

    #[track_caller]
    fn whole<T>(parsed: Result<Parsed<T>, Unreadable>) -> T {
        let parsed = parsed.unwrap();
        assert_eq!(parsed.bad_lines, []);
        parsed.value
    }

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    #[test]
    fn parses_storages_and_their_nodes() {
        let storages = whole(parse(CONFIG));
        let actual: Vec<_> = storages
            .iter()
            .map(|storage| (storage.id.as_str(), storage.is_shared(), storage.disabled))
            .collect();
        assert_eq!(
            actual,
            [
                ("local", Some(false), false),
                ("local-zfs", Some(false), false),
                ("nas", Some(true), false),
                ("ceph-vm", Some(true), false),
                ("mounted", Some(true), false),
                ("old", Some(true), true),
                ("vendor", None, false),
            ]
        );
        assert_eq!(
            storages[1].nodes,
            Some(vec![node("pve-01"), node("pve-02")])
        );
        assert!(storages[1].is_for(&node("pve-02")) && !storages[1].is_for(&node("pve-03")));
        assert!(storages[0].is_for(&node("pve-03")) && !storages[5].is_for(&node("pve-01")));
        assert_eq!(storages[2].server.as_deref(), Some("10.40.0.5"));
    }

    #[test]
    fn credentials_are_not_kept() {
        assert!(CONFIG.contains("hunter2"));
        let kept = serde_json::to_string(&whole(parse(CONFIG))).unwrap();
        assert!(!kept.contains("hunter2"), "{kept}");
    }

    #[test]
    fn hosts_have_no_ports() {
        let hosts = |option: &str| {
            let storages = whole(parse(&format!("rbd: a\n\t{option}\n")));
            Vec::from_iter(storages[0].hosts()).join(" ")
        };
        assert_eq!(hosts("server nas.example"), "nas.example");
        assert_eq!(hosts("server fd00::1"), "fd00::1");
        assert_eq!(hosts("portal 10.0.0.1:3260"), "10.0.0.1");
        assert_eq!(
            hosts("monhost 10.0.0.1:6789;[fd00::2]:6789, mon3"),
            "10.0.0.1 fd00::2 mon3"
        );
        assert_eq!(hosts("portals 10.0.0.1,[fd00::2]:4421"), "10.0.0.1 fd00::2");
        assert_eq!(hosts("pool rbd"), "");
    }

    #[test]
    fn parses_active_storages_of_proxmox_8_and_9() {
        for text in [RRD_8, RRD_9] {
            let seen = whole(parse_rrd(text));
            let actual: Vec<_> = seen
                .iter()
                .map(|seen| (seen.node.as_str(), seen.storage.as_str()))
                .collect();
            assert_eq!(
                actual,
                [("pve-01", "local"), ("pve-01", "nas"), ("pve-02", "local"),]
            );
            assert_eq!(seen[0].at, Timestamp::from_second(1_700_000_000).ok());
        }
    }

    #[test]
    fn bad_rrd_line_does_not_affect_other_lines() {
        let text = format!("pve2-storage/local:1:2:3\npve2-storage/a/b:x:1:2\n{RRD_8}");
        let parsed = parse_rrd(&text).unwrap();
        assert_eq!((parsed.bad_lines.len(), parsed.value.len()), (2, 3));
        assert!(whole(parse_rrd("")).is_empty());
        assert!(parse_rrd("Transport endpoint is not connected").is_err());
    }

    #[test]
    fn linstor_is_shared_without_the_option() {
        let storages = whole(parse("drbd: linstor\n\nvendor: array\n"));
        let shared = Vec::from_iter(storages.iter().map(StorageConfig::is_shared));
        assert_eq!(shared, [Some(true), None]);
    }

    #[test]
    fn replication_without_a_finished_run_has_no_result() {
        let text = r#"{"100":{"local/a":{"last_sync":17,"fail_count":0},
            "local/b":{"last_sync":17,"fail_count":3,"error":"out of space"},
            "local/c":{"last_sync":0,"fail_count":0,"pid":9}}}"#;
        let results = whole(parse_replication_state(text));
        expect_test::expect![[r#"{(100, NodeName("a")): ReplicationState { last_sync: Some(1970-01-01T00:00:17Z), failures: 0, error: None }, (100, NodeName("b")): ReplicationState { last_sync: Some(1970-01-01T00:00:17Z), failures: 3, error: Some("out of space") }, (100, NodeName("c")): ReplicationState { last_sync: None, failures: 0, error: None }}"#]].assert_eq(&format!("{results:?}"));
        assert!(whole(parse_replication_state("")).is_empty());
    }

    #[test]
    fn schedule_has_an_upper_bound() {
        for (schedule, hours) in [
            ("*/15", Some(1)),
            ("*:0/5", Some(1)),
            ("2,22:30", Some(24)),
            ("Mon..Fri 7..18:00/15", Some(168)),
            ("monthly", None),
            ("sat *-1..7 15:00", None),
        ] {
            assert_eq!(
                interval_minutes(schedule),
                hours.map(|hours| hours * 60),
                "{schedule}"
            );
        }
    }

    #[test]
    fn parses_disabled_and_removed_replication_jobs() {
        let jobs = whole(parse_replication(JOBS));
        assert_eq!((jobs[0].id.as_str(), jobs[0].guest), ("100-0", Some(100)));
        assert_eq!(jobs[0].target, Some(node("pve-02")));
        assert_eq!((jobs[0].disabled, jobs[1].disabled), (false, true));
        assert!(jobs[1].removed);
    }
}
