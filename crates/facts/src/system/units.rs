//! The systemd units that the next boot starts, predicted from the unit files.
//!
//! The running systemd cannot tell: it has not read the latest edits, and it finds an ordering
//! cycle only when it boots. The rules are those of systemd.unit(5) and its sibling pages, compared
//! with src/core in systemd 257.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The units that a node may need in order to return. The agent adds those of Ceph.
pub const WATCHED: &[&str] = &[
    "networking.service",
    "systemd-networkd.service",
    "NetworkManager.service",
    "openvswitch-switch.service",
    "frr.service",
    "bird.service",
    "ssh.service",
    "ssh.socket",
    "corosync.service",
    "corosync-qdevice.service",
    "pve-cluster.service",
    "pvedaemon.service",
    "pveproxy.service",
    "pvestatd.service",
    "pve-guests.service",
    "pve-firewall.service",
    "proxmox-firewall.service",
    "pve-ha-crm.service",
    "pve-ha-lrm.service",
    "watchdog-mux.service",
    "quorate-agent.service",
];
const MAX_CYCLES: usize = 16;
/// From `fstype_is_network` in src/basic/mountpoint-util.c, without obsolete and rare ones.
pub(crate) const NETWORK_FILE_SYSTEMS: &[&str] = &[
    "afs",
    "ceph",
    "cifs",
    "davfs",
    "gfs2",
    "glusterfs",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
    "sshfs",
];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Units {
    /// What the next boot does with each watched unit, leaving cycles aside.
    pub at_boot: BTreeMap<String, UnitStart>,
    /// The ordering cycles. Each unit waits for the next one, and the last for the first. systemd
    /// skips one unit of each cycle, and not always the same.
    pub cycles: Vec<Vec<String>>,
    /// The units of the boot whose files the agent may not read.
    pub unread: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnitStart {
    /// It is enabled, or a unit that starts wants it.
    Starts,
    NotEnabled,
    Masked,
    NotInstalled,
    /// systemd refuses the service because of its `ExecStart=` lines.
    Invalid,
    /// It requires this unit, which cannot start.
    Blocked(String),
}

/// The result of looking for a unit's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unit {
    Loaded(Box<UnitFile>),
    Masked,
    NotFound,
    Unread,
}

/// The settings of a unit and its drop-ins that decide whether and when it starts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnitFile {
    /// `Wants=` and `Upholds=`.
    pub wants: Vec<String>,
    /// `Requires=` and `BindsTo=`.
    pub requires: Vec<String>,
    pub after: Vec<String>,
    pub before: Vec<String>,
    /// `RequiresMountsFor=` and `WantsMountsFor=`.
    pub paths: Vec<String>,
    pub no_default_dependencies: bool,
    /// `Type=` of a service or a mount.
    pub kind: String,
    pub start_commands: usize,
    /// Whether it has `ExecStop=` or `SuccessAction=`, and so needs no start command.
    pub has_other_work: bool,
    pub mount_point: Option<String>,
    pub mount_options: Vec<String>,
    /// The unit that a socket, timer or path starts, if it is not the service of the same name.
    pub triggers: Option<String>,
}

impl UnitFile {
    /// Returns the units that start together with this one.
    fn pulled_in(&self) -> impl Iterator<Item = &str> {
        self.wants.iter().chain(&self.requires).map(String::as_str)
    }
}

/// Returns whether a node's network, cluster, storage or guests can depend on this unit.
pub fn is_essential(unit: &str) -> bool {
    let families = [
        "basic.",
        "blk-",
        "ceph",
        "chrony",
        "dbus",
        "ifupdown",
        "iscsi",
        "local-fs",
        "lvm",
        "lxc",
        "multipath",
        "network",
        "open-iscsi",
        "ovs",
        "pve",
        "qmeventd",
        "remote-fs",
        "sockets.",
        "sysinit.",
        "systemd-",
        "zfs",
    ];
    WATCHED.contains(&unit)
        || unit.ends_with("mount")
        || families.iter().any(|family| unit.starts_with(family))
}

type Files = BTreeMap<String, Unit>;
/// For each unit, the units that it waits for.
type Order<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

impl Units {
    /// Predicts the boot into `target`. `files` has the `watched` units, `target`, and everything
    /// that they want or require, with all aliases resolved. Each of `watched` is a name to report
    /// and the unit that it resolves to.
    pub fn predict(files: &Files, target: &str, watched: &[(String, String)]) -> Self {
        let failing = unstartable_units(files);
        let mut started: BTreeMap<&str, &UnitFile> = BTreeMap::new();
        let mut unread = BTreeSet::new();
        let mut queue = vec![target];
        while let Some(name) = queue.pop() {
            match files.get(name).filter(|_| !failing.contains_key(name)) {
                Some(Unit::Loaded(file)) if !started.contains_key(name) => {
                    started.insert(name, &**file);
                    queue.extend(file.pulled_in());
                }
                Some(Unit::Unread) => {
                    unread.insert(name.to_owned());
                }
                _ => {}
            }
        }
        // The root file system is mounted before systemd starts.
        started.remove("-.mount");

        let mut at_boot = BTreeMap::new();
        for (name, unit) in watched {
            let start = match failing.get(unit.as_str()) {
                Some(why) => why.clone(),
                None if started.contains_key(unit.as_str()) => UnitStart::Starts,
                None => UnitStart::NotEnabled,
            };
            at_boot.insert(name.clone(), start);
        }

        Self {
            at_boot,
            cycles: ordering_cycles(start_order(&started)),
            unread: unread.into_iter().collect(),
        }
    }
}

/// Returns the suffix of a unit's name, such as `service`.
fn unit_type(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

/// Returns why a unit cannot start, leaving its requirements aside. Of the refusals in
/// `service_verify`, this has those about the number of start commands.
fn own_start_failure(name: &str, unit: &Unit) -> Option<UnitStart> {
    match (unit, unit_type(name)) {
        (Unit::Masked, _) => Some(UnitStart::Masked),
        // Units of these kinds exist without a file.
        (Unit::NotFound, "device" | "scope" | "slice" | "swap") => None,
        (Unit::NotFound, _) => Some(UnitStart::NotInstalled),
        (Unit::Loaded(file), "service") => match file.start_commands {
            // Without a start command, the default type is `oneshot`.
            0 if !file.has_other_work || !matches!(file.kind.as_str(), "" | "oneshot") => {
                Some(UnitStart::Invalid)
            }
            2.. if file.kind != "oneshot" => Some(UnitStart::Invalid),
            _ => None,
        },
        (Unit::Loaded(_) | Unit::Unread, _) => None,
    }
}

/// Returns the units that cannot start, whoever asks for them.
fn unstartable_units(files: &Files) -> BTreeMap<&str, UnitStart> {
    let mut failing: BTreeMap<&str, UnitStart> = BTreeMap::new();
    for (name, unit) in files {
        if let Some(fault) = own_start_failure(name, unit) {
            failing.insert(name.as_str(), fault);
        }
    }

    // A failure spreads to the units that require the failing one.
    loop {
        let known = failing.len();
        for (name, unit) in files {
            if let Unit::Loaded(file) = unit
                && let Some(by) =
                    (file.requires.iter()).find(|required| failing.contains_key(required.as_str()))
            {
                failing
                    .entry(name)
                    .or_insert_with(|| UnitStart::Blocked(by.clone()));
            }
        }
        if failing.len() == known {
            return failing;
        }
    }
}

/// Returns the units that systemd orders before and after this one by default (the
/// `*_add_default_dependencies` function of each type). Left out are the order at shutdown, a
/// timer's wait for the clock, and that of tmpfs for swap.
fn default_order(name: &str, file: &UnitFile) -> (&'static [&'static str], Option<&'static str>) {
    let has = |option: &str| file.mount_options.iter().any(|set| set == option);
    let is_remote = NETWORK_FILE_SYSTEMS.contains(&file.kind.trim_start_matches("fuse."));
    match unit_type(name) {
        _ if file.no_default_dependencies => (&[], None),
        "service" => (&["sysinit.target", "basic.target"], None),
        "socket" => (&["sysinit.target"], Some("sockets.target")),
        "timer" => (&["sysinit.target"], Some("timers.target")),
        "path" => (&["sysinit.target"], Some("paths.target")),
        "swap" => (&[], Some("swap.target")),
        "mount" if is_remote || has("_netdev") => (
            &[
                "remote-fs-pre.target",
                "network.target",
                "network-online.target",
            ],
            (!has("nofail")).then_some("remote-fs.target"),
        ),
        "mount" | "automount" => (
            &["local-fs-pre.target"],
            (!has("nofail")).then_some("local-fs.target"),
        ),
        _ => (&[], None),
    }
}

/// Returns the unit that a socket, timer, path or automount starts.
fn triggered_unit(name: &str, file: &UnitFile) -> Option<String> {
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    match unit_type(name) {
        "socket" | "timer" | "path" => file
            .triggers
            .clone()
            .or_else(|| Some(format!("{stem}.service"))),
        "automount" => Some(format!("{stem}.mount")),
        _ => None,
    }
}

/// Whether the unit uses a path at or below `mount_point`.
fn needs_mount(name: &str, file: &UnitFile, mount_point: &str) -> bool {
    let own = file
        .mount_point
        .iter()
        .filter(|_| unit_type(name) == "mount");
    file.paths
        .iter()
        .chain(own)
        .any(|path| Path::new(path).starts_with(mount_point))
}

/// Makes `late` wait for `early`, if they differ and both start.
fn add_wait(order: &mut Order<'_>, late: &str, early: &str) {
    let Some((&early, _)) = order.get_key_value(early) else {
        return;
    };
    if late != early
        && let Some(waits) = order.get_mut(late)
    {
        waits.insert(early);
    }
}

/// Returns the units that each started unit waits for, from explicit and default dependencies.
fn start_order<'a>(started: &BTreeMap<&'a str, &'a UnitFile>) -> Order<'a> {
    let mut order: Order<'a> = started
        .keys()
        .map(|name| (*name, BTreeSet::new()))
        .collect();

    let mut mounts = Vec::new();
    for (&name, file) in started {
        if unit_type(name) == "mount"
            && let Some(mount_point) = &file.mount_point
        {
            mounts.push((name, mount_point.as_str()));
        }
    }

    for (&name, &file) in started {
        let (default_after, default_before) = default_order(name, file);

        for early in &file.after {
            add_wait(&mut order, name, early);
        }
        for early in default_after {
            add_wait(&mut order, name, early);
        }
        for &(mount, mount_point) in &mounts {
            if needs_mount(name, file, mount_point) {
                add_wait(&mut order, name, mount);
            }
        }

        let triggered = triggered_unit(name, file);
        for late in file.before.iter().chain(&triggered) {
            add_wait(&mut order, late, name);
        }
        if let Some(late) = default_before {
            add_wait(&mut order, late, name);
        }
    }

    add_waits_of_targets(&mut order, started);
    order
}

/// A target waits for the units that it pulls in, unless they wait for it
/// (`unit_add_default_target_dependency` in unit.c).
fn add_waits_of_targets(order: &mut Order<'_>, started: &BTreeMap<&str, &UnitFile>) {
    for (&target, file) in started {
        if unit_type(target) != "target" || file.no_default_dependencies {
            continue;
        }
        for unit in file.pulled_in() {
            let has_defaults = started
                .get(unit)
                .is_some_and(|file| !file.no_default_dependencies);
            if has_defaults && order.get(unit).is_some_and(|waits| !waits.contains(target)) {
                add_wait(order, target, unit);
            }
        }
    }
}

/// Returns a shortest cycle through each unit that is in one, essential units first.
fn ordering_cycles(mut order: Order<'_>) -> Vec<Vec<String>> {
    // Remove the units that can start in turn. On a healthy node that is all of them.
    loop {
        let mut ready = Vec::new();
        for (&name, waits) in &order {
            if waits.iter().all(|early| !order.contains_key(*early)) {
                ready.push(name);
            }
        }
        if ready.is_empty() {
            break;
        }
        order.retain(|name, _| ready.binary_search(name).is_err());
    }

    let mut names = Vec::from_iter(order.keys().copied());
    names.sort_by_key(|name| (!WATCHED.contains(name), !is_essential(name)));
    let mut cycles: Vec<Vec<String>> = Vec::new();
    for name in names {
        if cycles.len() < MAX_CYCLES && !cycles.iter().flatten().any(|member| member == name) {
            cycles.extend(shortest_cycle(&order, name));
        }
    }
    cycles
}

/// Finds the shortest ordering cycle through `first` by breadth-first search.
fn shortest_cycle<'a>(order: &Order<'a>, first: &'a str) -> Option<Vec<String>> {
    let mut reached_from: BTreeMap<&str, &str> = BTreeMap::new();
    let mut queue = VecDeque::from([first]);
    while let Some(name) = queue.pop_front() {
        for next in order.get(name).into_iter().flatten().copied() {
            if next == first {
                let back =
                    std::iter::successors(Some(name), |unit| reached_from.get(unit).copied());
                let mut cycle = Vec::from_iter(back.map(str::to_owned));
                cycle.reverse();
                return Some(cycle);
            }
            reached_from.entry(next).or_insert_with(|| {
                queue.push_back(next);
                name
            });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_oneshot_services_can_lack_a_start_command() {
        for (kind, failure) in [
            ("", None),
            ("oneshot", None),
            ("forking", Some(UnitStart::Invalid)),
        ] {
            let unit = Unit::Loaded(Box::new(UnitFile {
                kind: kind.to_owned(),
                has_other_work: true,
                ..UnitFile::default()
            }));
            assert_eq!(
                own_start_failure("pvedaemon.service", &unit),
                failure,
                "{kind}"
            );
        }
    }
}
