//! The health of Ceph, its daemons and its health checks.

use facts::ceph::{Ceph, Daemon, DaemonKind, HealthCheck, HealthStatus};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::witness;
use crate::element::Element;
use crate::world::ceph::{is_in_quorum, osds_down, waits_for_ceph};

/// The most health checks that the evidence names.
const MAX_NAMED_CHECKS: usize = 3;

/// Health checks that often last for months and cost no redundancy
/// (`doc/rados/operations/health-checks.rst`). They include all that Proxmox VE ignores in its own
/// rolling restart of Ceph.
const USUAL: &[&str] = &[
    "AUTH_INSECURE_GLOBAL_ID_RECLAIM",
    "AUTH_INSECURE_GLOBAL_ID_RECLAIM_ALLOWED",
    "BLUEFS_SPILLOVER",
    "BLUESTORE_DISK_SIZE_MISMATCH",
    "BLUESTORE_NO_PER_PG_OMAP",
    "BLUESTORE_NO_PER_POOL_OMAP",
    "BLUESTORE_SLOW_OP_ALERT",
    "LARGE_OMAP_OBJECTS",
    "MON_CLOCK_SKEW",
    "MON_MSGR2_NOT_ENABLED",
    "OSD_UPGRADE_FINISHED",
    "PG_NOT_DEEP_SCRUBBED",
    "PG_NOT_SCRUBBED",
    "POOL_APP_NOT_ENABLED",
    "POOL_TOO_FEW_PGS",
    "POOL_TOO_MANY_PGS",
    "RECENT_CRASH",
    "RECENT_MGR_MODULE_CRASH",
    "TELEMETRY_CHANGED",
    "TOO_FEW_PGS",
];

/// Flags that are set before a maintenance, or that only pause scrubbing or cache tiering.
const USUAL_FLAGS: &[&str] = &[
    "noout",
    "norebalance",
    "noscrub",
    "nodeep-scrub",
    "notieragent",
];

/// Ceph's own opinion of its health.
#[derive(Debug)]
pub struct Complaints<'a> {
    pub status: &'a HealthStatus,
    /// The raised health checks by name, each with what it means for Ceph.
    pub checks: Vec<(&'a str, &'a HealthCheck, State)>,
}

impl<'a> Complaints<'a> {
    /// Extracts Ceph's overall health and its raised checks, or `None` if they are not reported.
    pub fn of(ceph: &'a Ceph) -> Option<Self> {
        let health = ceph.health.as_ref()?;

        let mut checks = Vec::new();
        for (name, check) in &health.checks {
            checks.push((name.as_str(), check, health_check_state(name, check)));
        }

        let status = health.status.as_ref()?;
        Some(Self { status, checks })
    }

    /// Returns the state of the worst health check, or that of the overall health if none is
    /// raised.
    pub fn state(&self) -> State {
        let worst = self.checks.iter().map(|(_, _, state)| *state).max();
        worst.unwrap_or_else(|| severity_state(self.status))
    }
}

/// Returns what a raised health check means for Ceph. A muted check, or a usual and harmless
/// warning, counts as working.
fn health_check_state(name: &str, check: &HealthCheck) -> State {
    let has_usual_flags = name == "OSDMAP_FLAGS"
        && check
            .flags()
            .is_some_and(|flags| flags.iter().all(|flag| USUAL_FLAGS.contains(flag)));
    let is_usual = is_warning(check) && (has_usual_flags || USUAL.contains(&name));

    if check.muted || is_usual {
        return State::Working;
    }
    severity_state(&check.severity).max(State::Degraded)
}

/// Whether Ceph itself takes a health check for no more than a warning.
pub fn is_warning(check: &HealthCheck) -> bool {
    check.severity == HealthStatus::Warn
}

fn severity_state(status: &HealthStatus) -> State {
    match status {
        HealthStatus::Ok => State::Working,
        HealthStatus::Warn => State::Degraded,
        HealthStatus::Err => State::Broken,
        HealthStatus::Other(_) => State::Unknown,
    }
}

impl Health<'_> {
    pub(super) fn ceph_status(&self) -> Status {
        self.worst_ceph_report(overall_status)
    }

    /// Judges a daemon (`osd.3`), the daemons of a host (`host ceph-1`) or a health check.
    pub(super) fn ceph_part_status(&self, name: &str) -> Status {
        if name.contains(['.', ' ']) {
            self.worst_ceph_report(|ceph| daemons_status(ceph, name))
        } else {
            self.worst_ceph_report(|ceph| health_check_status(ceph, name))
        }
    }

    /// Returns the monitors and OSDs of a node.
    pub(super) fn ceph_daemons_of(&self, name: &NodeName) -> Vec<Element> {
        let mut elements = Vec::new();
        for node in witness::of_ceph(&self.world.nodes, |ceph| ceph.daemons.is_some()) {
            for daemon in node
                .ceph()
                .iter()
                .flat_map(|ceph| ceph.daemons.iter().flatten())
            {
                if daemon.is_on(name) && matches!(daemon.kind, DaemonKind::Mon | DaemonKind::Osd) {
                    elements.push(Element::Ceph(daemon_name(daemon)));
                }
            }
        }
        elements
    }

    /// Applies `judge` to the newest Ceph reports and returns the worst status, so that one node
    /// cannot hide a fault.
    fn worst_ceph_report(&self, judge: impl Fn(&Ceph) -> Status) -> Status {
        let worst = witness::of_ceph(&self.world.nodes, |ceph| ceph.health.is_some())
            .into_iter()
            .filter_map(|node| Some(judge(node.ceph()?).read_from(node.name(), Family::Ceph)))
            .max_by_key(|status| (!status.is_absent, status.state));
        if let Some(worst) = worst {
            return worst;
        }

        let was_reported = self.world.enrolled().any(|node| {
            let reading = node.seen.fact(Family::Ceph).map(|fact| fact.read_state());
            reading.is_some_and(|reading| reading.known || reading.failed.is_some())
        });
        if !was_reported {
            return self.absent_if_read(Family::Ceph);
        }

        let is_awaited = self.world.nodes.iter().any(waits_for_ceph);
        let state = if is_awaited {
            State::Broken
        } else {
            State::Unknown
        };
        Status::new(state, "no node gets an answer from it")
    }
}

/// Judges Ceph by one node's report of its monitors, OSDs, blocked I/O and health checks.
fn overall_status(ceph: &Ceph) -> Status {
    let monitors_up = ceph.quorum_names.as_ref().map(Vec::len);
    let mut status = match (monitors_up, ceph.monitors_down()) {
        (Some(up), Some(down)) => up_count_status(up, down.len(), "monitors"),
        _ => Status::new(State::Unknown, "monitors not reported"),
    };

    // An OSD that was taken out on purpose is not missing.
    let osds_up = ceph
        .osdmap
        .as_ref()
        .and_then(|map| usize::try_from(map.num_up_osds?).ok());
    match (osds_up, &ceph.osds_down) {
        (Some(up), Some(down)) => status.include(up_count_status(up, down.len(), "OSDs up")),
        _ => status.add(State::Unknown, "OSDs not reported"),
    }

    if ceph.blocked_pgs() > Some(0) {
        status.add(State::Broken, "I/O blocked");
    }

    match Complaints::of(ceph) {
        Some(complaints) if *complaints.status == HealthStatus::Ok => {}
        Some(complaints) => {
            let words = format!(
                "{} ({})",
                complaints.status,
                raised_check_names(ceph, &complaints)
            );
            status.add(complaints.state(), words);
        }
        None => status.add(State::Unknown, "health not reported"),
    }

    status
}

/// Returns a status such as `2 of 3 monitors`, which is degraded if any is down.
fn up_count_status(up: usize, down: usize, what: &str) -> Status {
    let state = if down > 0 {
        State::Degraded
    } else {
        State::Working
    };
    Status::new(state, format!("{up} of {} {what}", up.saturating_add(down)))
}

/// Lists the first few health checks that are not muted, and counts the rest.
fn raised_check_names(ceph: &Ceph, complaints: &Complaints<'_>) -> String {
    let mut names = Vec::new();
    for (name, check, _) in &complaints.checks {
        match *name {
            _ if check.muted => {}
            "OSDMAP_FLAGS" => names.push(format!("{} set", ceph.flags().join(" "))),
            name => names.push(name.to_owned()),
        }
    }

    if names.len() > MAX_NAMED_CHECKS {
        let more = names.split_off(MAX_NAMED_CHECKS).len();
        names.push(format!("{more} more"));
    }
    names.join(", ")
}

fn health_check_status(ceph: &Ceph, name: &str) -> Status {
    match ceph
        .health
        .as_ref()
        .and_then(|health| health.checks.get(name))
    {
        Some(check) => Status::new(health_check_state(name, check), &check.summary.message),
        None => Status::new(State::Working, format!("Ceph does not report {name}")),
    }
}

/// Judges the daemon with this name (`osd.3`), or the monitors and OSDs of a host (`host ceph-1`).
fn daemons_status(ceph: &Ceph, name: &str) -> Status {
    let Some(daemons) = &ceph.daemons else {
        return Status::new(State::Unknown, "Ceph's daemons are not reported");
    };

    let mut statuses = Vec::new();
    for daemon in daemons {
        let own_name = daemon_name(daemon);
        if own_name != name && name.strip_prefix("host ") != Some(&daemon.host) {
            continue;
        }

        let is_up = match daemon.kind {
            DaemonKind::Mon => is_in_quorum(ceph, &daemon.id),
            DaemonKind::Osd => {
                osds_down(ceph).map(|down| down.iter().all(|id| daemon.id.parse() != Ok(*id)))
            }
            _ if own_name == name => None,
            _ => continue,
        };
        statuses.push(match is_up {
            Some(true) => Status::new(State::Working, format!("{own_name} is up")),
            Some(false) => Status::new(State::Broken, format!("{own_name} is down")),
            None => Status::new(State::Unknown, format!("{own_name} is not reported")),
        });
    }

    Status::redundant(statuses, 1)
}

pub(super) fn daemon_name(daemon: &Daemon) -> String {
    format!("{}.{}", daemon.kind, daemon.id)
}
