//! The HA manager: its status and configuration files below `/etc/pve`.
//!
//! `ha-manager status` costs a second of Perl and shows only the contents of these files. Without
//! quorum the files are stale but still readable; only the timestamps inside reveal that.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::parse::{ha_config, lrm_status};
use facts::proxmox::guests::DeviceKind;
use facts::proxmox::ha::{Ha, LrmStatus, ManagerStatus, is_old};
use facts::proxmox::ha_config::{DeviceMapping, HaConfig};
use facts::report::reading::Reading;
use facts::text::{BadLine, Line, Parsed, Unreadable};
use jiff::Timestamp;

use crate::host::{Host, RawText};
use crate::source::proxmox::members::own_name;
use crate::source::proxmox::pve_version;
use crate::source::reading_builder::ReadingBuilder;
use crate::source::system::power;

const CRM: &str = "usr/sbin/pve-ha-crm";
const NODES: &str = "etc/pve/nodes";
/// The status file of this node's local resource manager (LRM). `local` is a symbolic link on a
/// live node, but can be a real directory in a capture.
const LOCAL: &str = "etc/pve/local/lrm_status";
const MANAGER: &str = "etc/pve/ha/manager_status";
pub(crate) const COMMANDS_WAITING: &str = "etc/pve/ha/crm_commands";
const RESOURCES: &str = "etc/pve/ha/resources.cfg";
const GROUPS: &str = "etc/pve/ha/groups.cfg";
const RULES: &str = "etc/pve/ha/rules.cfg";
pub(crate) const DATACENTER: &str = "etc/pve/datacenter.cfg";
const PCI_MAPPINGS: &str = "etc/pve/mapping/pci.cfg";
const USB_MAPPINGS: &str = "etc/pve/mapping/usb.cfg";
const DIRECTORY_MAPPINGS: &str = "etc/pve/mapping/directory.cfg";
pub(crate) const FILES: &[&str] = &[
    "etc/pve/nodes/*/lrm_status",
    LOCAL,
    MANAGER,
    COMMANDS_WAITING,
    RESOURCES,
    GROUPS,
    RULES,
    DATACENTER,
    PCI_MAPPINGS,
    USB_MAPPINGS,
    DIRECTORY_MAPPINGS,
];

/// The maximum number of queued commands to report.
const MAX_COMMANDS: usize = 100;

/// Reads the state of Proxmox VE's high availability (HA). Returns `Absent` if HA has never been
/// used.
pub(crate) fn collect(host: &Host) -> Reading<Ha> {
    let mut builder = ReadingBuilder::default();
    let own = own_name(host, &mut builder);
    // This saves reading the configuration. If it fails, so do the files.
    let _ = pve_version::read(host);
    let ha = Ha {
        lrm: read_lrm_statuses(host, &mut builder, own.as_deref()),
        manager: read_manager_status(host, &mut builder, own.as_deref()),
        config: read_ha_config(host, &mut builder),
        commands: read_queued_commands(host, &mut builder),
    };
    let is_used = ha.manager.is_some() || !ha.lrm.is_empty() || ha.config != HaConfig::default();
    builder.finish(is_used.then_some(ha))
}

fn read_manager_status(
    host: &Host,
    builder: &mut ReadingBuilder,
    own: Option<&str>,
) -> Option<ManagerStatus> {
    let text = builder.or_record_error(MANAGER, host.read(MANAGER))?;
    let mut manager = builder.accept_parsed(&text, lrm_status::parse_manager_status(&text.text))?;
    if !host.is_captured() {
        // An HA master that was stopped or restarted is no longer the master, however recent its
        // status file is.
        let is_own = manager.master_node.as_ref().map(NodeName::as_str) == own;
        let has_stepped_down = is_own
            && host.exists(CRM)
            && manager
                .timestamp
                .is_some_and(|written| !has_crm_run_since(host, written));
        manager.is_old =
            is_old(manager.timestamp, text.at).map(|is_old| is_old || has_stepped_down);
    }
    Some(manager)
}

/// Returns whether this node's cluster resource manager runs, and started no later than `time`.
fn has_crm_run_since(host: &Host, time: Timestamp) -> bool {
    crm_runs_since(host).is_some_and(|started| started <= time)
}

/// Returns when this node's cluster resource manager started, or `None` if it is not running. The
/// manager writes its pid file on start and removes it on stop, but leaves it when killed.
pub(crate) fn crm_runs_since(host: &Host) -> Option<Timestamp> {
    const PID: &str = "run/pve-ha-crm.pid";
    let pid = host.read(PID).ok()??.text;
    let is_alive = host.exists(&format!("proc/{}", pid.trim()));
    is_alive.then(|| host.written_at(PID))?
}

/// Reads the queued commands. The file stays once it has been used, and is usually empty.
fn read_queued_commands(host: &Host, builder: &mut ReadingBuilder) -> Vec<String> {
    let text = builder.or_record_error(COMMANDS_WAITING, host.read(COMMANDS_WAITING));
    let lines = text.iter().flat_map(|text| text.text.lines());
    let commands = lines.map(str::trim).filter(|line| !line.is_empty());
    commands.take(MAX_COMMANDS).map(str::to_owned).collect()
}

fn is_before_boot(host: &Host, builder: &mut ReadingBuilder, written: Option<Timestamp>) -> bool {
    let booted_at = power::booted_at(host, builder);
    written
        .zip(booted_at)
        .is_some_and(|(written, booted_at)| written < booted_at)
}

fn read_ha_config(host: &Host, builder: &mut ReadingBuilder) -> HaConfig {
    HaConfig {
        resources: read_and_parse(host, builder, RESOURCES, ha_config::parse_resources),
        groups: read_and_parse(host, builder, GROUPS, ha_config::parse_groups),
        rules: read_and_parse(host, builder, RULES, ha_config::parse_rules),
        datacenter: read_and_parse(host, builder, DATACENTER, ha_config::parse_datacenter),
        mappings: read_device_mappings(host, builder),
    }
}

fn read_device_mappings(host: &Host, builder: &mut ReadingBuilder) -> Vec<DeviceMapping> {
    let mut mappings = Vec::new();
    for (kind, path) in [
        (DeviceKind::Pci, PCI_MAPPINGS),
        (DeviceKind::Usb, USB_MAPPINGS),
        (DeviceKind::Directory, DIRECTORY_MAPPINGS),
    ] {
        if let Some(text) = builder.or_record_error(path, host.read(path)) {
            let parsed = ha_config::parse_mappings(&kind, &text.text);
            mappings.extend(builder.accept_parsed(&text, Ok(parsed)).unwrap_or_default());
        }
    }
    mappings
}

fn read_and_parse<T>(
    host: &Host,
    builder: &mut ReadingBuilder,
    path: &str,
    parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
) -> Option<T> {
    let text = builder.or_record_error(path, host.read(path))?;
    builder.accept_parsed(&text, parse(&text.text))
}

/// Reads the status of each node's local resource manager. `own` is this node's name.
fn read_lrm_statuses(
    host: &Host,
    builder: &mut ReadingBuilder,
    own: Option<&str>,
) -> BTreeMap<NodeName, LrmStatus> {
    let mut lrms = BTreeMap::new();
    for name in builder
        .or_record_error(NODES, host.list(NODES))
        .unwrap_or_default()
    {
        let path = format!("{NODES}/{name}/lrm_status");
        if let Some(text) = builder.or_record_error(&path, host.read(&path))
            && let Some((node, mut status)) = builder.accept_parsed(&text, parse_lrm(&name, &text))
        {
            if !host.is_captured() {
                let is_own = own == Some(name.as_str());
                if is_own && is_before_boot(host, builder, status.timestamp) {
                    // This node's resource manager (LRM) has written nothing since boot, so its old
                    // status no longer applies.
                    status = LrmStatus::default();
                } else {
                    status.is_old = is_old(status.timestamp, text.at);
                }
            }
            lrms.insert(node, status);
        }
    }

    // Fall back to `etc/pve/local` if no per-node status file was found, as in a partial capture.
    if lrms.is_empty()
        && let Some(text) = builder.or_record_error(LOCAL, host.read(LOCAL))
    {
        let name = own.unwrap_or_default();
        lrms.extend(builder.accept_parsed(&text, parse_lrm(name, &text)));
    }
    lrms
}

fn parse_lrm(name: &str, text: &RawText) -> Result<Parsed<(NodeName, LrmStatus)>, Unreadable> {
    let line = Line {
        number: 1,
        text: &text.source,
    };
    let node = NodeName::new(name).map_err(|bad| BadLine::new(line, bad.to_string()))?;
    let status = lrm_status::parse(&text.text)?;
    Ok(status.map(|status| (node, status)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use facts::proxmox::ha::{Armed, LrmState};

    use super::*;

    #[track_caller]
    fn read(files: &[(&str, &str)]) -> Reading<Ha> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let full = root.path().join(path);
            fs::create_dir_all(full.parent().unwrap()).unwrap();
            fs::write(full, text).unwrap();
        }
        collect(&Host::captured(root.path()).unwrap())
    }

    #[track_caller]
    fn known(files: &[(&str, &str)]) -> Ha {
        match read(files) {
            Reading::Known {
                value, problems, ..
            } => {
                assert_eq!(problems, []);
                value
            }
            other => panic!("{other:?}"),
        }
    }

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    const ACTIVE: &str = r#"{"mode":"active","state":"active","timestamp":1700000000}"#;
    const IDLE: &str = r#"{"mode":"active","state":"wait_for_agent_lock","timestamp":1700000000}"#;

    #[test]
    fn status_of_each_node_is_read_from_its_directory() {
        let ha = known(&[
            ("etc/pve/nodes/pve1/lrm_status", ACTIVE),
            ("etc/pve/nodes/pve2/lrm_status", IDLE),
            ("etc/pve/nodes/pve3/config", ""),
            ("etc/pve/local/lrm_status", ACTIVE),
        ]);
        assert_eq!(ha.lrm.len(), 2);
        assert_eq!(ha.armed(&node("pve1")), Armed::Yes);
        assert_eq!(ha.armed(&node("pve2")), Armed::No);
        assert_eq!(ha.armed(&node("pve3")), Armed::Unknown);
    }

    #[test]
    fn old_status_files_are_marked_stale_on_a_live_node() {
        let root = tempfile::tempdir().unwrap();
        let now = jiff::Timestamp::now().as_second();
        for (path, age) in [
            ("etc/pve/nodes/pve1/lrm_status", 5),
            ("etc/pve/nodes/pve2/lrm_status", 40),
            ("etc/pve/ha/manager_status", 40),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let text = format!(
                r#"{{"mode":"active","state":"active","timestamp":{}}}"#,
                now - age
            );
            fs::write(path, text).unwrap();
        }
        let timeouts = crate::host::Timeouts::new(std::time::Duration::from_secs(60));
        let read = collect(&Host::live_below(root.path(), &timeouts));
        let ha = read.known().unwrap();
        let is_old = |name| ha.lrm[&node(name)].is_old;
        assert_eq!((is_old("pve1"), is_old("pve2")), (Some(false), Some(true)));
        assert_eq!(ha.has_master(), Some(false));
    }

    #[test]
    fn stopped_ha_manager_is_not_reported_as_master() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let status = |written: i64| format!(r#"{{"master_node":"pve1","timestamp":{written}}}"#);
        let now = Timestamp::now().as_second();
        write("etc/pve/ha/manager_status", &status(now + 2));
        write("etc/hostname", "pve1\n");
        write(CRM, "");
        write("run/pve-ha-crm.pid", "443\n");
        write("proc/443/comm", "pve-ha-crm\n");
        let timeouts = crate::host::Timeouts::new(std::time::Duration::from_secs(60));
        let has_master = || {
            let read = collect(&Host::live_below(root.path(), &timeouts));
            read.known().unwrap().has_master()
        };
        assert_eq!(has_master(), Some(true));
        write("etc/pve/ha/manager_status", &status(now - 2));
        assert_eq!(has_master(), Some(false), "started anew since");
        write("etc/pve/ha/manager_status", &status(now + 2));
        fs::remove_dir_all(root.path().join("proc/443")).unwrap();
        assert_eq!(has_master(), Some(false), "killed");
        fs::remove_file(root.path().join("run/pve-ha-crm.pid")).unwrap();
        assert_eq!(has_master(), Some(false), "stopped");
        write("etc/hostname", "pve2\n");
        assert_eq!(has_master(), Some(true));
    }

    #[test]
    fn reads_queued_commands() {
        let ha = known(&[
            ("etc/pve/ha/manager_status", r#"{"master_node":"pve1"}"#),
            ("etc/pve/ha/crm_commands", "migrate vm:100 pve2\n"),
        ]);
        assert_eq!(ha.commands, ["migrate vm:100 pve2"]);
    }

    #[test]
    fn status_in_etc_pve_local_is_assigned_to_the_local_node() {
        for whose in [
            ("etc/pve/.members", "{\"nodename\":\"pve7\",\"version\":1}"),
            ("etc/hostname", "pve7.example.org\n"),
        ] {
            let ha = known(&[("etc/pve/local/lrm_status", ACTIVE), whose]);
            assert_eq!(ha.lrm[&node("pve7")].state, Some(LrmState::Active));
        }
        let without_node = read(&[("etc/pve/local/lrm_status", ACTIVE)]);
        assert!(matches!(without_node, Reading::Failed(_)));
    }

    #[test]
    fn reads_configuration_and_shutdown_policy() {
        let ha = known(&[
            ("etc/pve/ha/resources.cfg", "vm: 100\n\tstate started\n"),
            (
                "etc/pve/ha/rules.cfg",
                "node-affinity: a\n\tnodes pve1\n\tresources vm:100\n",
            ),
            ("etc/pve/datacenter.cfg", "ha: shutdown_policy=migrate\n"),
            (USB_MAPPINGS, "zigbee\n\tmap id=10c4:ea60,node=pve1\n"),
        ]);
        assert_eq!(ha.config.mappings[0].nodes, [node("pve1")]);
        assert_eq!(ha.config.resources.unwrap()[0].id, "vm:100");
        assert_eq!(ha.config.rules.unwrap()[0].resources, ["vm:100"]);
        assert_eq!(ha.config.groups, None);
        let policy = ha.config.datacenter.unwrap().shutdown_policy.unwrap();
        assert_eq!(policy.as_str(), "migrate");
    }

    #[test]
    fn watchdog_counts_as_disarmed_only_after_the_manager_confirms() {
        let lrm = ACTIVE.replace(r#""mode":"active""#, r#""mode":"disarm""#);
        for (state, armed) in [("disarming", Armed::Unknown), ("disarmed", Armed::No)] {
            let manager =
                format!(r#"{{"timestamp":1,"disarm":{{"mode":"freeze","state":"{state}"}}}}"#);
            let ha = known(&[
                ("etc/pve/nodes/pve1/lrm_status", &lrm),
                ("etc/pve/nodes/pve2/lrm_status", ACTIVE),
                ("etc/pve/ha/manager_status", &manager),
            ]);
            assert_eq!(ha.armed(&node("pve1")), armed, "{state}");
            assert_eq!(ha.armed(&node("pve2")), Armed::Yes, "{state}");
        }
    }

    #[test]
    fn read_error_is_not_reported_as_absent() {
        assert_eq!(read(&[]), Reading::Absent);
        let broken = read(&[("etc/pve/nodes/pve1/lrm_status", "{\"mode\":")]);
        assert!(matches!(broken, Reading::Failed(_)));
    }
}
