//! Ceph, if this node is set up for it.
//!
//! Ceph's client is installed on every Proxmox VE node, and waits five minutes for monitors that do
//! not answer. So Ceph is asked only if there is a `ceph.conf`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use facts::name::{NodeName, without_domain};
use facts::parse::ceph;
use facts::proxmox::ceph::{Ceph, CephNetworks, DaemonKind, LocalCeph};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::text::Parsed;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::host::{Host, HostCommand, RawText};
use crate::source::reading_builder::ReadingBuilder;

const CEPH: &str = "/usr/bin/ceph";
/// The time in which each host of a quiet Ceph reads its state once.
const ROUND_MS: u64 = 90_000;
/// With this many hosts in a round, the two newest readings are at most a minute old.
const MIN_HOSTS: u64 = 3;
const RECOVERING_EVERY: Duration = Duration::from_secs(20);
const SLICES: &str = "sys/fs/cgroup/system.slice";
const SLICE_PREFIX: &str = r"system-ceph\x2d";

/// The commands of a capture, which people can also run by hand. If their answers overlap, the
/// earlier command takes precedence.
pub(crate) const COMMANDS: &[HostCommand] = &[
    HostCommand {
        path: CEPH,
        args: &["--connect-timeout", "5", "quorum_status", "-f", "json"],
        words: &["quorum"],
    },
    HostCommand {
        path: CEPH,
        args: &["--connect-timeout", "5", "health", "detail", "-f", "json"],
        words: &["health"],
    },
    HostCommand {
        path: CEPH,
        args: &["--connect-timeout", "5", "status", "-f", "json"],
        words: &["status", "-s"],
    },
    HostCommand {
        path: CEPH,
        args: &["--connect-timeout", "5", "node", "ls", "-f", "json"],
        words: &["node"],
    },
    HostCommand {
        path: CEPH,
        args: &["--connect-timeout", "5", "osd", "info", "-f", "json"],
        words: &["info"],
    },
    HostCommand {
        path: CEPH,
        args: &[
            "--connect-timeout",
            "5",
            "osd",
            "pool",
            "ls",
            "detail",
            "-f",
            "json",
        ],
        words: &["pool"],
    },
];

/// Returns [`COMMANDS`] in the form that the monitors take.
fn queries() -> [Value; COMMANDS.len()] {
    [
        json!({"prefix": "quorum_status", "format": "json"}),
        json!({"prefix": "health", "detail": "detail", "format": "json"}),
        json!({"prefix": "status", "format": "json"}),
        json!({"prefix": "node ls", "format": "json"}),
        json!({"prefix": "osd info", "format": "json"}),
        json!({"prefix": "osd pool ls", "detail": "detail", "format": "json"}),
    ]
}

/// The paths of ceph.conf. The cluster-wide file comes first, because reading it has a deadline:
/// `/etc/pve` can hang, and on Proxmox VE the other path is a link into it.
pub(crate) const FILES: &[&str] = &["etc/pve/ceph.conf", OWN];
/// The file that `ceph` itself reads.
const OWN: &str = "etc/ceph/ceph.conf";

/// Reads Ceph's state. Returns `Absent` if this node is not set up for Ceph.
pub(crate) fn collect(host: &Host) -> Reading<Ceph> {
    let mut builder = ReadingBuilder::default();
    let configuration = read_ceph_conf(host, &mut builder);
    if !host.is_captured() && configuration.is_none() {
        return builder.finish(None);
    }

    if let Some(mut ceph) = query_cluster_state(host, &mut builder) {
        ceph.networks = configuration
            .and_then(|text| builder.accept_parsed(&text, Ok(ceph::conf::parse(&text.text))));
        return builder.finish(Some(ceph));
    }

    match (builder.finish(None), configuration) {
        // Use this generic error only if no more specific one was recorded.
        (Reading::Absent, Some(text)) => Reading::Failed(ReadError::other(format!(
            "{} exists, but Ceph gave no output",
            text.source
        ))),
        (reading, _) => reading,
    }
}

/// Returns whether this node is set up for Ceph, or `false` if that is unknown.
pub(crate) fn is_set_up(host: &Host) -> bool {
    read_ceph_conf(host, &mut ReadingBuilder::default()).is_some()
}

/// Reads the state of this node's own daemons, except for their networks. It never touches
/// `/etc/pve`.
///
/// The agent may not enter Ceph's directories, so it looks at systemd's cgroups: a unit has one
/// while it runs, and the slice of its template stays.
pub(crate) fn local_daemons(host: &Host) -> Option<LocalCeph> {
    let mut running = BTreeMap::new();
    for kind in [DaemonKind::Mon, DaemonKind::Osd] {
        if let Some(ids) = running_ids(host, &kind) {
            running.insert(kind, ids);
        }
    }
    if running.is_empty() {
        return None;
    }

    let slices = host.list(SLICES).ok()??;
    if slices.iter().any(|name| is_cephadm_slice(name)) {
        return None;
    }

    let files = host.list("etc/ceph").map(Option::unwrap_or_default);
    Some(LocalCeph {
        running,
        lacks_conf: files.is_ok_and(|names| !names.iter().any(|name| name == "ceph.conf")),
        ..LocalCeph::default()
    })
}

/// Returns the ids of the running daemons of one kind, or `None` if the kind has no slice.
fn running_ids(host: &Host, kind: &DaemonKind) -> Option<Vec<String>> {
    let units = host
        .list(&format!("{SLICES}/{SLICE_PREFIX}{kind}.slice"))
        .ok()??;
    let template = format!("ceph-{kind}@");

    let mut ids = Vec::new();
    for unit in &units {
        if let Some(instance) = unit.strip_prefix(template.as_str())
            && let Some(id) = instance.strip_suffix(".service")
        {
            ids.push(id.to_owned());
        }
    }
    Some(ids)
}

/// Returns whether a systemd slice belongs to cephadm, which names it after the cluster's UUID.
fn is_cephadm_slice(name: &str) -> bool {
    name.starts_with(SLICE_PREFIX) && name.matches(r"\x2d").count() > 4
}

/// Returns [`local_daemons`] with their networks. [`collect`] reports an unreadable ceph.conf.
pub(crate) fn local_daemons_with_networks(host: &Host) -> Option<Box<LocalCeph>> {
    let mut local = local_daemons(host)?;
    local.networks = networks(host);
    Some(Box::new(local))
}

pub(crate) fn networks(host: &Host) -> CephNetworks {
    let text = read_ceph_conf(host, &mut ReadingBuilder::default());
    text.map_or_else(CephNetworks::default, |it| {
        ceph::conf::parse(&it.text).value
    })
}

fn read_ceph_conf(host: &Host, builder: &mut ReadingBuilder) -> Option<RawText> {
    // Check the node's own ceph.conf first. Unlike the cluster-wide file, its existence can be
    // checked even when `/etc/pve` is down.
    if !host.is_captured() && !host.exists(OWN) {
        return None;
    }
    for path in FILES {
        // After an error, do not try the next path: on a live node it could hang as well.
        if let Some(text) = builder.or_not_read(path, host.read(path)).ok()? {
            return Some(text);
        }
    }
    None
}

/// Reads Ceph's state from the monitors, or from a capture. Merges the answers of all commands.
/// Earlier ones win, so `health detail` overrides the health in `status`.
fn query_cluster_state(host: &Host, builder: &mut ReadingBuilder) -> Option<Ceph> {
    let parse = |text: &str| ceph::parse(text).map(Parsed::whole);
    let mut answers: Vec<Ceph> = Vec::new();
    if host.is_captured() {
        for command in COMMANDS {
            for output in builder.command_outputs(host, command) {
                answers.extend(builder.accept_parsed(&output, parse(&output.text)));
            }
        }
    } else {
        let output = builder.or_record_error("ceph", host.ask_ceph(&queries()))?;
        let text = output.text();
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let at = Timestamp::now();
        answers.extend(lines.filter_map(|line| builder.accept_parsed_at("ceph", at, parse(line))));
    }
    answers.into_iter().reduce(Ceph::or)
}

/// Returns a shorter interval while placement groups recover, because a maintenance waits for them.
pub(crate) fn due_in(ceph: &Ceph) -> Option<Duration> {
    (ceph.unclean_pgs()? > 0).then_some(RECOVERING_EVERY)
}

/// Returns the time until this node's next turn, or `None` if it must read at the usual interval.
///
/// A reading is the agent's most expensive work, and all nodes get the same answer. So the hosts of
/// a quiet Ceph take turns, by the wall clock.
pub(crate) fn time_until_next_turn(host: &Host, ceph: &Ceph, now: Timestamp) -> Option<Duration> {
    let (rank, count) = rank_among_hosts(host, ceph)?;
    let is_known =
        ceph.blocked_pgs().is_some() && ceph.slow_heartbeats.is_some() && ceph.health.is_some();
    let is_quiet = is_known && ceph.faults() == 0;
    if !is_quiet || count < MIN_HOSTS {
        return None;
    }

    let now_ms = u64::try_from(now.as_millisecond()).ok()?;
    let turn_ms = ROUND_MS * rank / count;
    let since_turn_ms = (now_ms + ROUND_MS - turn_ms) % ROUND_MS;
    Some(Duration::from_millis(ROUND_MS - since_turn_ms))
}

/// Returns this node's position among the sorted hosts of Ceph's daemons, and the number of hosts.
fn rank_among_hosts(host: &Host, ceph: &Ceph) -> Option<(u64, u64)> {
    let name = host.read("proc/sys/kernel/hostname").ok()??.text;
    let name = NodeName::new(without_domain(&name)).ok()?;
    let daemons = ceph.daemons.as_ref()?;
    let own = daemons.iter().find(|daemon| daemon.is_on(&name))?;

    let hosts: BTreeSet<&String> = daemons.iter().map(|daemon| &daemon.host).collect();
    let rank = hosts.iter().position(|other| **other == own.host)?;
    Some((u64::try_from(rank).ok()?, u64::try_from(hosts.len()).ok()?))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use facts::proxmox::ceph::{CephHealth, Daemon, DownOsd, HealthStatus, PgMap};

    use super::*;
    use crate::host::Timeouts;

    fn tree(files: &[(&str, &str)]) -> Reading<Ceph> {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        collect(&Host::captured(dir.path()).unwrap())
    }

    const QUORUM: &str = r#"{"quorum":[0,1],"quorum_names":["a","b"],"quorum_leader_name":"a",
        "monmap":{"epoch":3,"fsid":"f","mons":[{"rank":0,"name":"a"},{"rank":1,"name":"b"}]}}"#;

    #[test]
    fn reading_is_absent_without_ceph_conf_and_failed_without_output() {
        assert_eq!(tree(&[]), Reading::Absent);
        let silent = tree(&[("etc/pve/ceph.conf", "[global]\n")]);
        assert!(matches!(silent, Reading::Failed(_)), "{silent:?}");
    }

    #[test]
    fn ceph_error_gives_a_failed_reading_with_its_message() {
        let printed = "[errno 110] RADOS timed out (error connecting to the cluster)\n";
        let Reading::Failed(error) = tree(&[("commands/ceph_-s_-f_json", printed)]) else {
            panic!("it has not failed");
        };
        assert!(error.detail.contains("RADOS timed out"), "{error}");
    }

    #[test]
    fn own_daemons_are_read_from_their_cgroups() {
        let root = tempfile::tempdir().unwrap();
        let add = |name: &str| {
            let path = format!(r"sys/fs/cgroup/system.slice/system-ceph\x2d{name}");
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        };
        let read = || local_daemons_with_networks(&Host::captured(root.path()).unwrap());
        assert_eq!(read(), None, "without systemd");
        add("mon.slice");
        add("osd.slice/ceph-osd@2.service");
        let found = read().unwrap();
        assert!(found.lacks_conf && found.running[&DaemonKind::Mon].is_empty());
        assert_eq!(found.running[&DaemonKind::Osd], ["2"]);
        std::fs::create_dir_all(root.path().join("etc/ceph")).unwrap();
        std::fs::write(root.path().join(OWN), "public_network = 10.0.0.0/24\n").unwrap();
        let found = read().unwrap();
        assert!(!found.lacks_conf && found.networks.public.len() == 1);
        add(r"83f47701\x2dffb3\x2d4d14\x2da4c2\x2d03221d0eb9db.slice");
        assert_eq!(read(), None, "adopted by cephadm");
    }

    #[test]
    fn hosts_of_a_quiet_ceph_take_turns() {
        let turn_s = |name: &str, ceph: &Ceph| {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path().join("proc/sys/kernel");
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(dir.join("hostname"), format!("{name}\n")).unwrap();
            let now = Timestamp::from_second(901).unwrap();
            time_until_next_turn(&Host::captured(root.path()).unwrap(), ceph, now)
                .map(|it| it.as_secs())
        };
        let monitor = |host: &str| Daemon {
            kind: DaemonKind::Mon,
            id: host.to_owned(),
            host: host.to_owned(),
        };
        let mut ceph = Ceph {
            health: Some(CephHealth {
                status: Some(HealthStatus::Ok),
                checks: BTreeMap::new(),
            }),
            pgmap: Some(PgMap::default()),
            slow_heartbeats: Some(Vec::new()),
            daemons: Some(Vec::from(["a", "b", "c"].map(monitor))),
            ..Ceph::default()
        };
        let turns = ["a", "b.example.org", "c", "client"].map(|name| turn_s(name, &ceph));
        assert_eq!(turns, [Some(89), Some(29), Some(59), None]);
        let mut small = ceph.clone();
        small.daemons.as_mut().unwrap().pop();
        assert_eq!(turn_s("a", &small), None);
        let (id, is_out) = (0, false);
        ceph.osds_down = Some(vec![DownOsd { id, is_out }]);
        assert_eq!(turn_s("a", &ceph), None);
    }

    #[test]
    fn live_reading_starts_one_process() {
        let root = tempfile::tempdir().unwrap();
        let calls = root.path().join("calls");
        let script = format!(
            "#!/bin/sh\necho $# >>{}\ncat <<'END'\n{}\n\nError EACCES: denied\nEND\n",
            calls.display(),
            QUORUM.replace('\n', "")
        );
        for (name, text) in [(OWN, "[global]\n"), ("usr/bin/python3", script.as_str())] {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let timeouts = Timeouts::new(std::time::Duration::from_secs(600));
        let reading = collect(&Host::live_below(root.path(), &timeouts));
        let Reading::Known {
            value, problems, ..
        } = reading
        else {
            panic!("{reading:?}");
        };
        assert_eq!(value.monitors_down(), Some(Vec::new()));
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert_eq!(std::fs::read_to_string(calls).unwrap(), "9\n");
    }

    #[test]
    fn merges_answers_and_reports_invalid_ones() {
        let reading = tree(&[
            ("commands/ceph_quorum_status", QUORUM),
            (
                "commands/ceph_health_detail",
                r#"{"status":"HEALTH_WARN","checks":{}}"#,
            ),
            (
                "commands/ceph_status",
                r#"{"health":{"status":"HEALTH_OK","checks":{}},"monmap":{"num_mons":2},"osdmap":{"num_osds":6}}"#,
            ),
            ("commands/ceph_node_ls", "no idea what this is\n"),
        ]);
        let Reading::Known {
            value, problems, ..
        } = reading
        else {
            panic!("{reading:?}");
        };
        assert_eq!(value.monmap.unwrap().mons.unwrap().len(), 2);
        assert_eq!(value.health.unwrap().status, Some(HealthStatus::Warn));
        assert_eq!(value.osdmap.unwrap().num_osds, Some(6));
        assert_eq!(value.daemons, None);
        assert_eq!(problems.len(), 1, "{problems:?}");
    }
}
