//! Checks that the next boot starts the units that this node needs.

use facts::name::enumerated;
use facts::network::routes::RouteOrigin;
use facts::proxmox::ceph::DaemonKind;
use facts::report::Facts as _;
use facts::shell;
use facts::system::kernel::version_numbers;
use facts::system::units::{UnitStart, Units, is_essential};
use facts::text::shell_command::ShellCommand;

use crate::cluster::FreshNode;
use crate::fault::BootForecast::{self, Fails, MightFail, WeakPoint};
use crate::fault::BootProblem;
use crate::fault::Step;
use crate::world::configured::next_boot_network_config;

/// This version skips a unit that requires a masked or missing one. Version 252 still queues it.
const STRICT_SYSTEMD: u64 = 257;

/// Returns the needed units that the next boot skips, an ordering cycle, and the unreadable units.
pub(super) fn unit_problems(node: &FreshNode<'_>, units: &Units) -> Vec<BootProblem> {
    let mut problems = Vec::new();
    for (name, start) in &units.at_boot {
        problems.extend(skipped_unit_problem(node, units, name, start));
    }

    problems.extend(ordering_cycle_problem(units));

    for unit in &units.unread {
        problems.push(WeakPoint.problem(
            &["unread", unit],
            format!("the agent cannot read {unit}, so it was not checked"),
            "Move the unit's files to /etc/systemd/system, and let everyone read them.",
        ));
    }
    problems
}

/// Reports one ordering cycle, if possible one with an essential unit. The other cycles usually
/// have the same cause, and show once this one is gone.
fn ordering_cycle_problem(units: &Units) -> Option<BootProblem> {
    let harmful = units
        .cycles
        .iter()
        .find(|cycle| cycle.iter().any(|unit| is_essential(unit)));
    let (forecast, cycle) = match harmful {
        Some(cycle) => (MightFail, cycle),
        None => (WeakPoint, units.cycles.first()?),
    };

    Some(forecast.problem(
        &["cycle"],
        format!(
            "{} wait for each other, so systemd skips one of them",
            enumerated(cycle)
        ),
        "Look for an `After=` or `Before=` that was added to one of these units.",
    ))
}

/// Returns the problem if the next boot does not start this systemd unit, and the node needs it.
fn skipped_unit_problem(
    node: &FreshNode<'_>,
    units: &Units,
    name: &str,
    start: &UnitStart,
) -> Option<BootProblem> {
    let is_basic = matches!(name, "networking.service" | "corosync.service");
    let run = |command: ShellCommand| Step::run(node.name(), command);
    let read = |command: ShellCommand| Step::read(node.name(), command);
    let (state, step) = match start {
        UnitStart::Starts => return None,
        UnitStart::NotInstalled if !is_basic => return None,
        UnitStart::NotInstalled => (
            "is not installed".to_owned(),
            format!("Install the package of {name} again.").into(),
        ),
        UnitStart::NotEnabled => (
            "is not enabled".to_owned(),
            run(shell!("systemctl enable {}", name)),
        ),
        UnitStart::Masked => (
            "is masked".to_owned(),
            run(shell!("systemctl unmask {}", name)),
        ),
        UnitStart::Invalid => (
            "does not have exactly one `ExecStart=`".to_owned(),
            read(shell!("systemctl cat {}", name)),
        ),
        UnitStart::Blocked(by) => (
            format!("requires {by}, which cannot start"),
            read(shell!("systemctl cat {} {}", name, by)),
        ),
    };

    let is_certain = match start {
        // A unit that could not be read might want this one.
        UnitStart::NotEnabled => units.unread.is_empty(),
        UnitStart::Blocked(_) => {
            let version = node
                .packages()
                .and_then(|packages| packages.versions.get("systemd"));
            version.and_then(|version| version_numbers(version).next()) >= Some(STRICT_SYSTEMD)
        }
        _ => true,
    };
    let forecast =
        BootForecast::fails_if(forecast_without_unit(node, units, name)? == Fails && is_certain);
    Some(forecast.problem(&["unit", name], format!("{name} {state}"), step))
}

/// Returns the forecast of a boot without this unit, or `None` if the node does not need it.
fn forecast_without_unit(node: &FreshNode<'_>, units: &Units, name: &str) -> Option<BootForecast> {
    let mut interfaces = match next_boot_network_config(node) {
        Some(network) => Vec::from_iter(&network.interfaces),
        None => Vec::new(),
    };
    interfaces.retain(|interface| interface.auto && interface.name != "lo");

    let corosync = node
        .corosync_conf()
        .and_then(|files| files.local.as_ref().or(files.cluster.as_ref()));
    let ha = node.ha().filter(|ha| ha.has_services());

    let is_needed = match name.trim_end_matches(".service") {
        "networking" if !interfaces.is_empty() => {
            let has_other = starts_at_boot(units, "systemd-networkd.service")
                || starts_at_boot(units, "NetworkManager.service");
            return Some(BootForecast::fails_if(!has_other));
        }
        "corosync" if corosync.is_some() => return Some(Fails),
        "pve-cluster" => return Some(Fails),
        "pve-ha-lrm" => {
            let mut services = ha?.services();
            let has_own = services.any(|(_, service)| service.node.as_ref() == Some(node.name()));
            return Some(BootForecast::fails_if(has_own));
        }
        "pve-ha-crm" | "watchdog-mux" => ha.is_some(),
        "corosync-qdevice" => corosync?.quorum.device.is_some(),
        "openvswitch-switch" => interfaces.iter().any(|interface| interface.is_ovs),
        // Proxmox VE 9 comes with a disabled FRR.
        "frr" if starts_at_boot(units, "bird.service") => false,
        "frr" => {
            let routes = &node.routes()?.table;
            routes
                .iter()
                .any(|route| route.origin == RouteOrigin::Daemon)
        }
        "ssh" => !starts_at_boot(units, "ssh.socket"),
        "pve-guests" => {
            let guests = &node.guests()?.here;
            guests.iter().any(|guest| guest.running != Some(false))
        }
        "pvedaemon" | "pveproxy" | "pvestatd" | "quorate-agent" => true,
        unit if unit.starts_with("ceph") => {
            let is_masked = units.at_boot.get(name) == Some(&UnitStart::Masked);
            stops_ceph_daemon(node, unit, is_masked)
        }
        _ => false,
    };
    is_needed.then_some(MightFail)
}

fn starts_at_boot(units: &Units, name: &str) -> bool {
    units.at_boot.get(name) == Some(&UnitStart::Starts)
}

/// Whether a monitor or an OSD stays down if the boot skips this unit of Ceph.
fn stops_ceph_daemon(node: &FreshNode<'_>, unit: &str, is_masked: bool) -> bool {
    let Some(ceph) = node.ceph() else {
        return false;
    };
    let mut daemons = ceph.daemons.iter().flatten();

    if let Some(id) = unit.strip_prefix("ceph-mon@") {
        return daemons.any(|daemon| daemon.kind == DaemonKind::Mon && daemon.id == id);
    }

    // OSDs are enabled at run time, so only a mask counts. `ceph-osd@` masks all of them.
    if !is_masked {
        return false;
    }
    let mut osds =
        daemons.filter(|daemon| daemon.kind == DaemonKind::Osd && daemon.is_on(node.name()));
    match unit.strip_prefix("ceph-osd@") {
        None | Some("") => osds.next().is_some(),
        Some(id) => osds.any(|osd| osd.id == id),
    }
}
