//! Reads both copies of corosync.conf, and checks what pmxcfs and corosync would find at the next
//! boot.
//!
//! A running corosync has read its file and its key long ago, so neither shows whether it would
//! start again. `corosync -t` tests the syntax. The key, the names and the ports are looked up
//! here, as exec/totemconfig.c in corosync 3.2.0 does it. Only the collector can compare them with
//! the other nodes.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::sync::Mutex;

use facts::corosync::conf::{
    ConfCopy, CorosyncConf, CorosyncConfFiles, Draft, HostName, KeyFile, KeyState, NextStart,
    QDEVICE_DATABASE, encryption, link_endpoint, setting,
};
use facts::name::without_domain;
use facts::parse::{corosync_conf, corosync_test, proc};
use facts::report::reading::Reading;
use facts::text::error_chain;
use jiff::Timestamp;
use ring::digest::{SHA256, digest};

use crate::host::{Host, HostError, RawText, is_denial};
use crate::process::lock::locked;
use crate::source::reading_builder::ReadingBuilder;

const CLUSTER: &str = "etc/pve/corosync.conf";
pub(crate) const LOCAL: &str = "etc/corosync/corosync.conf";
const DRAFT: &str = "etc/pve/corosync.conf.new";
pub(crate) const FILES: &[&str] = &[CLUSTER, LOCAL, DRAFT];
const DEFAULT_KEY: &str = "/etc/corosync/authkey";
const PMXCFS: &str = "usr/bin/pmxcfs";
const PID_FILE: &str = "run/corosync.pid";
/// The shortest key that corosync accepts (`read_keyfile`, with the limits in libknet.h of
/// kronosnet 1.36).
const MIN_KEY_BYTES: u64 = 128;
/// Corosync ignores the rest of a longer key.
const MAX_KEY_BYTES: u64 = 4096;
/// Lower ports on a ring address belong to other services, such as NTP.
const MIN_PORT: u16 = 1024;
/// Maximum number of ring names that are resolved.
const MAX_NAMES: usize = 256;

/// The time at which corosync read its key, and that key's digest. It never leaves this process.
struct KeyInUse(Option<(Timestamp, Vec<u8>)>);

static KEY_IN_USE: Mutex<KeyInUse> = Mutex::new(KeyInUse(None));

impl KeyInUse {
    /// Returns whether the key file still holds the key that corosync read at `read_at`. It
    /// compares digests if the earlier one is known, and times otherwise.
    fn check_key_file(
        &mut self,
        read_at: Timestamp,
        changed_at: Timestamp,
        digest: Option<Vec<u8>>,
    ) -> KeyState {
        if let (Some((at, known)), Some(digest)) = (&self.0, &digest)
            && *at == read_at
        {
            if known != digest {
                return KeyState::Replaced;
            }
        } else if changed_at > read_at {
            return KeyState::Rewritten;
        }

        self.0 = digest.map(|digest| (read_at, digest));
        KeyState::Present
    }
}

pub(crate) fn collect(host: &Host) -> Reading<Box<CorosyncConfFiles>> {
    let mut builder = ReadingBuilder::default();
    let cluster = host.read(CLUSTER);
    let is_proxmox = !matches!(cluster, Ok(None)) || host.exists(PMXCFS);
    let cluster = builder.or_record_error(CLUSTER, cluster);
    let local = builder.or_not_read(LOCAL, host.read(LOCAL));
    let is_local_unreadable = local.is_err();
    let local = local.unwrap_or_default();

    let mut files = CorosyncConfFiles {
        cluster: parse_copy(cluster.as_ref(), &mut builder),
        local: parse_copy(local.as_ref(), &mut builder),
        start: None,
        draft: None,
    };

    let cluster = cluster.as_ref().map(|raw| raw.text.as_str());
    let local = local.as_ref().map(|raw| raw.text.as_str());
    // If pmxcfs is down, the local copy is the best guess for the one in its database.
    let copy = corosync_test::next_copy(cluster, local);
    let (text, conf) = match copy {
        ConfCopy::Cluster => (cluster, files.cluster.as_ref()),
        ConfCopy::Local => (local, files.local.as_ref()),
    };

    if !host.is_captured() {
        let mut start = NextStart {
            copy,
            ..NextStart::default()
        };
        if !is_local_unreadable && let Some(text) = text {
            check_next_start(host, text, conf, is_proxmox, &mut start);
        } else {
            start.errors.push(format!("/{LOCAL} cannot be read"));
        }
        files.start = Some(start);
        files.draft = cluster.and_then(|live| check_draft(host, live));
    }

    let value = (files.cluster.is_some() || files.local.is_some()).then_some(files);
    builder.finish(value.map(Box::new))
}

/// Checks the draft, if it differs from the `live` text. A bad one is no problem of the reading.
fn check_draft(host: &Host, live: &str) -> Option<Box<Draft>> {
    let text = host.read(DRAFT).ok()?.filter(|raw| raw.text != live)?.text;
    let conf = corosync_conf::parse(&text).ok().map(|parsed| parsed.value);

    let mut start = NextStart {
        copy: ConfCopy::Cluster,
        ..NextStart::default()
    };
    check_next_start(host, &text, conf.as_ref(), true, &mut start);
    Some(Box::new(Draft { conf, start }))
}

fn parse_copy(raw: Option<&RawText>, builder: &mut ReadingBuilder) -> Option<CorosyncConf> {
    let raw = raw?;
    builder.accept_parsed(raw, corosync_conf::parse(&raw.text))
}

/// Returns the local copy, or else the cluster's, without checking it. [`collect`] reports problems.
pub(crate) fn parse_any_copy(host: &Host) -> Option<CorosyncConf> {
    for path in [LOCAL, CLUSTER] {
        if let Ok(Some(file)) = host.read(path)
            && let Ok(parsed) = corosync_conf::parse(&file.text)
        {
            return Some(parsed.value);
        }
    }
    None
}

/// Checks whether corosync and pmxcfs could start with this configuration, and records the results
/// and any failed checks in `start`.
fn check_next_start(
    host: &Host,
    text: &str,
    conf: Option<&CorosyncConf>,
    is_proxmox: bool,
    start: &mut NextStart,
) {
    let mut results = vec![run_corosync_test(host, text, start)];
    if let Some(conf) = conf {
        results.push(inspect_key_file(host, conf).map(|key| start.key = key));
        start.lacks_qdevice_database = lacks_qdevice_database(host, conf);
        results.push(resolve_ring_names(host, conf, start));
        results.push(find_running_ports(host, conf, start));
    }
    if is_proxmox {
        results.push(host_name(host).map(|name| start.host = name));
    }

    let errors = results.into_iter().filter_map(Result::err);
    start.errors.extend(errors.map(|error| error_chain(&error)));
}

/// Runs `corosync -t` on the configuration, and records in `start` why it is rejected, if it is.
fn run_corosync_test(host: &Host, text: &str, start: &mut NextStart) -> Result<(), HostError> {
    // The agent's sandbox hides some other directories, such as /tmp.
    let is_missing = |dir: &str| {
        let dir = dir.trim_start_matches('/');
        dir.starts_with("var/log/") && matches!(host.stat(dir), Ok(None))
    };
    let rejection = match corosync_test::input(text, is_missing) {
        Ok(input) => {
            (host.test_corosync_conf(&input)?).map(|output| corosync_test::rejection(&output))
        }
        Err(reason) => Some(reason),
    };
    match rejection {
        Some(why) if is_denial(&why) => {
            start.errors.push(format!("`corosync -t` failed: {why}"));
        }
        rejection => start.rejection = rejection,
    }
    Ok(())
}

/// Returns the path and the state of corosync's key file, or `None` if the configuration needs none
/// (`totem_config_keyread`).
fn inspect_key_file(host: &Host, conf: &CorosyncConf) -> Result<Option<KeyFile>, HostError> {
    let path = setting(conf, "totem.keyfile");
    let is_inline = path.is_none() && setting(conf, "totem.key").is_some();
    if is_inline || encryption(|key| setting(conf, key)) == ("none", "none") {
        return Ok(None);
    }

    let path = path.unwrap_or(DEFAULT_KEY).to_owned();
    let read_at = key_read_at(host);
    // The digest comes first, so that the file's time covers a change in between.
    let digest = if path == DEFAULT_KEY {
        key_digest(host)
    } else {
        None
    };

    let state = match host.stat(path.trim_start_matches('/'))? {
        None if path.starts_with("/etc/") => KeyState::Missing,
        None => {
            let source = std::io::Error::other("it is missing, or hidden from the agent");
            let path = path.into();
            return Err(HostError::Read { path, source });
        }
        Some(file) if file.bytes < MIN_KEY_BYTES => KeyState::TooShort,
        Some(file) => {
            let changed_at = file.changed_at.unwrap_or(Timestamp::MAX);
            match read_at {
                Some(at) => locked(&KEY_IN_USE).check_key_file(at, changed_at, digest),
                None => KeyState::Present,
            }
        }
    };
    Ok(Some(KeyFile { path, state }))
}

/// Returns when corosync last read its key: at its start, or at the reload that follows a new
/// corosync.conf.
fn key_read_at(host: &Host) -> Option<Timestamp> {
    let started = host.written_at(PID_FILE)?;
    let reloaded = host.written_at(LOCAL).unwrap_or(started);
    Some(reloaded.max(started))
}

/// Returns whether the QDevice uses TLS, but its certificate database is missing on this node.
fn lacks_qdevice_database(host: &Host, conf: &CorosyncConf) -> bool {
    let uses_tls = conf.quorum.device.as_ref().is_some_and(|device| {
        let tls = device.other.get("net.tls").map(String::as_str);
        device.model.as_deref() == Some("net") && !matches!(tls, Some("off" | "no" | "0"))
    });
    uses_tls
        && matches!(
            host.stat(QDEVICE_DATABASE.trim_start_matches('/')),
            Ok(None)
        )
}

/// Returns the SHA-256 of the default key file. No other is read, so that corosync.conf cannot make
/// the agent open any file.
fn key_digest(host: &Host) -> Option<Vec<u8>> {
    let file = host.open(DEFAULT_KEY.trim_start_matches('/')).ok()??;
    let mut bytes = Vec::new();
    file.lines
        .take(MAX_KEY_BYTES)
        .read_to_end(&mut bytes)
        .ok()?;
    Some(digest(&SHA256, &bytes).as_ref().to_vec())
}

/// Resolves the ring addresses that are host names, and records in `start` the address that
/// corosync would choose for each.
fn resolve_ring_names(
    host: &Host,
    conf: &CorosyncConf,
    start: &mut NextStart,
) -> Result<(), HostError> {
    let mut names: BTreeSet<&String> = BTreeSet::new();
    for ring in conf.nodes.iter().flat_map(|node| node.addresses.values()) {
        if ring.parse::<IpAddr>().is_err() {
            names.insert(ring);
        }
    }
    let names = Vec::from_iter(names.into_iter().take(MAX_NAMES).cloned());
    if names.is_empty() {
        return Ok(());
    }

    let answers = host.resolve(names.clone())?;
    let chosen = answers
        .iter()
        .map(|addresses| choose_address(addresses, Some(ip_version(conf))));
    start.ring_names = names.into_iter().zip(chosen).collect();
    Ok(())
}

/// Finds the port of each link among the sockets on its address. The agent may not see their owners.
fn find_running_ports(
    host: &Host,
    conf: &CorosyncConf,
    start: &mut NextStart,
) -> Result<(), HostError> {
    let mut sockets = Vec::new();
    for path in ["proc/net/udp", "proc/net/udp6"] {
        let text = host.read(path)?.map(|raw| raw.text).unwrap_or_default();
        sockets.extend(proc::udp_listeners(&text));
    }

    for (link, text) in conf.nodes.iter().flat_map(|node| &node.addresses) {
        let named = start.ring_names.get(text).copied().flatten();
        let address = text.parse::<IpAddr>().ok().or(named);
        let (transport, wanted) = link_endpoint(conf, *link);
        if transport != "udp" {
            continue;
        }

        let port = sockets
            .iter()
            .filter(|socket| Some(socket.ip()) == address)
            .map(|socket| socket.port())
            .filter(|port| *port == wanted || *port >= MIN_PORT)
            .min_by_key(|port| (*port != wanted, *port));
        if let Some(port) = port {
            start.running_ports.insert(*link, port);
        }
    }
    Ok(())
}

/// Looks up the host name of the next boot as pmxcfs does (`lookup_node_ip` in src/pmxcfs/pmxcfs.c,
/// pve-cluster 9.1.17).
fn host_name(host: &Host) -> Result<Option<HostName>, HostError> {
    for path in ["etc/hostname", "proc/sys/kernel/hostname"] {
        let text = host.read(path)?.map(|raw| raw.text).unwrap_or_default();
        let mut lines = text.lines().map(str::trim);
        let line = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
        if let Some(name) = line.map(without_domain) {
            let name = name.to_owned();
            let mut addresses = host.resolve(vec![name.clone()])?.into_iter().flatten();
            let address = addresses.find(|address| !address.is_loopback());
            return Ok(Some(HostName { name, address }));
        }
    }
    Ok(None)
}

/// Returns `totem.ip_version`, or corosync's default for the transport
/// (`totem_config_get_ip_version`).
pub(crate) fn ip_version(conf: &CorosyncConf) -> &str {
    let default = match conf.totem.transport.as_deref() {
        Some("udp") => "ipv4",
        _ => "ipv6-4",
    };
    conf.totem.ip_version.as_deref().unwrap_or(default)
}

/// Chooses among the addresses of a name as corosync does with this `ip_version`.
pub(crate) fn choose_address(addresses: &[IpAddr], ip_version: Option<&str>) -> Option<IpAddr> {
    let v4 = addresses.iter().copied().find(IpAddr::is_ipv4);
    let v6 = addresses.iter().copied().find(IpAddr::is_ipv6);
    match ip_version {
        Some("ipv4") => v4,
        Some("ipv6") => v6,
        Some("ipv4-6") => v4.or(v6),
        Some("ipv6-4") => v6.or(v4),
        _ => addresses.first().copied(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::Duration;
    use std::time::SystemTime;

    use super::*;
    use crate::host::Timeouts;

    /// The ring address is one that every machine has.
    const CONF: &str = "totem {\n version: 2\n config_version: 3\n secauth: on\n link_mode: passive\n}\n\
        nodelist {\n node {\n name: pve-01\n nodeid: 1\n ring0_addr: 127.0.0.1\n }\n}\n\
        logging {\n to_stderr: no\n to_logfile: yes\n logfile: /nowhere/corosync.log\n}\n";
    const KEY: &str = "etc/corosync/authkey";

    /// Checks a node with these files. The key has an old modification time, as after `cp -p`. The
    /// files before it are old too, and those after it are newer than its real change.
    fn read(files: &[(&str, &str)]) -> Box<CorosyncConfFiles> {
        let root = tempfile::tempdir().unwrap();
        let mut time = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        for (path, text) in files {
            let is_key = *path == KEY;
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            File::open(path).unwrap().set_modified(time).unwrap();
            if is_key {
                time = SystemTime::now() + Duration::from_secs(86_400);
            }
        }
        let host = Host::live_below(root.path(), &Timeouts::new(Duration::from_secs(600)));
        collect(&host).known().unwrap().clone()
    }

    fn start(files: &[(&str, &str)]) -> NextStart {
        read(files).start.unwrap()
    }

    #[test]
    fn draft_is_checked_apart_from_the_live_file() {
        let plain = CONF.replace("secauth: on", "secauth: off");
        let files = read(&[(CLUSTER, &plain), (DRAFT, CONF)]);
        assert_eq!(files.start.unwrap().key, None);
        assert_eq!(
            files.draft.unwrap().start.key.unwrap().state,
            KeyState::Missing
        );

        assert_eq!(read(&[(CLUSTER, CONF), (DRAFT, CONF)]).draft, None);
    }

    #[test]
    #[ignore = "needs root"]
    fn real_corosync_tests_the_copy_of_the_next_boot() {
        let rejection = |cluster: &str, local: &str| {
            let start = start(&[(CLUSTER, cluster), (LOCAL, local)]);
            assert!(start.errors.is_empty(), "{start:?}");
            start.rejection
        };
        let typo = CONF.replace("passive", "pasive");
        assert_eq!(rejection(CONF, CONF), None);
        assert_eq!(rejection(CONF, &typo), None);
        assert!(rejection(&typo, CONF).unwrap().contains("pasive"));
        assert!(rejection(CONF, &typo.replace(": 3", ": 4")).is_some());
        let brace = CONF.replace("nodelist {", "nodelist");
        assert!(rejection(&brace, CONF).unwrap().starts_with("line 7: "));
        let family = CONF.replace("secauth: on", "ip_version: ipv6");
        assert!(rejection(&family, CONF).is_some());
        let log = CONF.replace("/nowhere/", "/var/log/quorate-missing/");
        assert!(rejection(&log, CONF).unwrap().contains("logfile"));
    }

    #[test]
    fn qdevice_needs_its_database_only_with_tls() {
        let on =
            format!("{CONF}quorum {{\n device {{\n model: net\n net {{\n tls: on\n }}\n }}\n}}\n");
        let off = on.replace("tls: on", "tls: off");
        let lacks = |files: &[(&str, &str)]| start(files).lacks_qdevice_database;
        let database = ("etc/corosync/qdevice/net/nssdb/cert9.db", "");
        assert!(lacks(&[(LOCAL, &on)]));
        assert!(!lacks(&[(LOCAL, &on), database]));
        assert!(!lacks(&[(LOCAL, &off)]));
    }

    #[test]
    fn key_is_judged_by_its_size_and_time() {
        let state = |files: &[(&str, &str)]| start(files).key.map(|key| key.state);
        let bytes = "k".repeat(128);
        let (conf, key, pid) = ((LOCAL, CONF), (KEY, bytes.as_str()), (PID_FILE, "1"));
        assert_eq!(state(&[conf, key, pid]), Some(KeyState::Present));
        assert_eq!(state(&[pid, key, conf]), Some(KeyState::Present));
        assert_eq!(state(&[conf, key]), Some(KeyState::Present));
        assert_eq!(state(&[conf, pid, key]), Some(KeyState::Rewritten));
        assert_eq!(state(&[conf, (KEY, "short")]), Some(KeyState::TooShort));
        assert_eq!(state(&[conf]), Some(KeyState::Missing));
        let plain = CONF.replace("secauth: on", "secauth: off");
        assert_eq!(state(&[(LOCAL, &plain)]), None);
    }

    #[test]
    fn key_that_was_seen_in_use_is_judged_by_its_content() {
        let mut in_use = KeyInUse(None);
        let at = |second| Timestamp::from_second(second).unwrap();
        for (read_s, changed_s, content, expected, step) in [
            (10, 20, 1, KeyState::Rewritten, "the agent started too late"),
            (30, 20, 1, KeyState::Present, "corosync restarted"),
            (30, 40, 2, KeyState::Replaced, "replaced"),
            (30, 5, 2, KeyState::Replaced, "linked to an old file"),
            (30, 50, 1, KeyState::Present, "restored"),
            (70, 60, 2, KeyState::Present, "replaced and reloaded"),
        ] {
            let state = in_use.check_key_file(at(read_s), at(changed_s), Some(vec![content]));
            assert_eq!(state, expected, "{step}");
        }
    }

    #[test]
    fn running_port_comes_from_the_sockets() {
        let port = |conf: &str, open: &[u16]| {
            let line = |port: &u16| format!("1: 0100007F:{port:04X} 00000000:0000 07\n");
            let table = String::from_iter(open.iter().map(line));
            let start = start(&[(LOCAL, conf), ("proc/net/udp", table.as_str())]);
            start.running_ports.get(&0).copied()
        };
        let moved = CONF.replace("secauth: on", "interface {\n mcastport: 6000\n }");
        assert_eq!(port(&moved, &[123, 5405]), Some(5405));
        assert_eq!(port(&moved, &[4789, 6000]), Some(6000));
        assert_eq!(port(CONF, &[123]), None);
    }

    #[test]
    fn host_name_counts_only_on_proxmox_and_without_loopback() {
        let name = ("etc/hostname", "# A comment.\nlocalhost.example.org\n");
        assert_eq!(start(&[(LOCAL, CONF), name]).host, None);
        let host = start(&[(CLUSTER, CONF), name]).host.unwrap();
        assert_eq!((host.name.as_str(), host.address), ("localhost", None));
        let without_cluster_copy = [(LOCAL, CONF), name, (PMXCFS, ""), ("etc/pve/.members", "")];
        assert!(start(&without_cluster_copy).host.is_some());
    }

    #[test]
    fn only_multicast_defaults_to_ipv4() {
        for (transport, version) in [("knet", "ipv6-4"), ("udpu", "ipv6-4"), ("udp", "ipv4")] {
            let mut conf = CorosyncConf::default();
            conf.totem.transport = Some(transport.to_owned());
            assert_eq!(ip_version(&conf), version, "{transport}");
        }
    }

    #[test]
    fn ring_name_follows_ip_version() {
        let [v4, v6]: [IpAddr; 2] = ["10.0.0.1", "fd00::1"].map(|it| it.parse().unwrap());
        assert_eq!(choose_address(&[v6, v4], Some("ipv4-6")), Some(v4));
        assert_eq!(choose_address(&[v6], Some("ipv4-6")), Some(v6));
        assert_eq!(choose_address(&[v4, v6], Some("ipv6-4")), Some(v6));
        assert_eq!(choose_address(&[v6], Some("ipv4")), None);
        assert_eq!(choose_address(&[v6, v4], None), Some(v6));
    }
}
