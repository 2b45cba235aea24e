//! What the nodes see of Ceph and its daemons. Whatever is wrong with them is a fault.

use facts::name::NodeName;
use facts::proxmox::ceph::{Ceph, DaemonKind, HealthStatus};
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::witness;
use crate::element::Element;
use crate::world::ceph::{daemon_element, daemons_on, is_usual};

impl Health<'_> {
    pub(super) fn ceph_status(&self) -> Status {
        self.newest_ceph_report(summary)
    }

    /// Returns whether a daemon (`osd.3`) or the daemons of a host (`host ceph-1`) are reported.
    pub(super) fn ceph_part_status(&self, element: &Element) -> Status {
        let has_fault = self.faults_on(element).next().is_some();
        self.newest_ceph_report(|ceph| match has_fault {
            true => Status::without_evidence(),
            false => daemon_status(ceph, element),
        })
    }

    /// Returns the monitors and OSDs of a node.
    pub(super) fn ceph_daemons_of(&self, name: &NodeName) -> Vec<Element> {
        let mut elements = Vec::new();
        for node in witness::of_ceph(&self.world.nodes, |ceph| ceph.daemons.is_some()) {
            for daemon in daemons_on(node, name) {
                if matches!(daemon.kind, DaemonKind::Mon | DaemonKind::Osd) {
                    elements.push(daemon_element(&daemon.kind, &daemon.id));
                }
            }
        }
        elements
    }

    /// Applies `read` to the newest reports of Ceph, and returns the least certain result.
    fn newest_ceph_report(&self, read: impl Fn(&Ceph) -> Status) -> Status {
        let worst = witness::of_ceph(&self.world.nodes, |ceph| ceph.health.is_some())
            .into_iter()
            .filter_map(|node| node.ceph().map(&read))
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
        Status::new(State::Unknown, "no node gets an answer from it")
    }
}

/// Counts the monitors and OSDs in one node's report, and names the checks that do no harm.
fn summary(ceph: &Ceph) -> Status {
    let mut status = match (&ceph.quorum_names, ceph.monitors_down()) {
        (Some(up), Some(down)) => Status::new(
            State::Working,
            format!("{} of {} monitors", up.len(), up.len() + down.len()),
        ),
        _ => Status::new(State::Unknown, "monitors not reported"),
    };

    // An OSD that was taken out on purpose is not missing.
    let osds_up = ceph.osdmap.as_ref().and_then(|map| map.num_up_osds);
    match (osds_up, &ceph.osds_down) {
        (Some(up), Some(down)) => status.add(
            State::Working,
            format!("{up} of {} OSDs up", up.saturating_add(down.len() as u64)),
        ),
        _ => status.add(State::Unknown, "OSDs not reported"),
    }

    let Some(health) = &ceph.health else {
        return status;
    };
    match &health.status {
        None => status.add(State::Unknown, "health not reported"),
        Some(HealthStatus::Other(word)) => status.add(State::Unknown, word.to_string()),
        Some(_) => {}
    }
    for (name, check) in &health.checks {
        match name.as_str() {
            _ if check.muted || !is_usual(name, check) => {}
            "OSDMAP_FLAGS" => status.add(State::Working, format!("{} set", ceph.flags().join(" "))),
            _ => status.add(State::Working, name),
        }
    }
    status
}

fn daemon_status(ceph: &Ceph, element: &Element) -> Status {
    let Some(daemons) = &ceph.daemons else {
        return Status::new(State::Unknown, "Ceph's daemons are not reported");
    };

    let mut statuses = Vec::new();
    for daemon in daemons {
        let own = daemon_element(&daemon.kind, &daemon.id);
        let is_reported = match daemon.kind {
            _ if own != *element && *element != Element::Ceph(format!("host {}", daemon.host)) => {
                continue;
            }
            DaemonKind::Mon => ceph.monitors_down().is_some(),
            DaemonKind::Osd => ceph.osds_down.is_some(),
            _ if own == *element => false,
            _ => continue,
        };
        statuses.push(match is_reported {
            true => Status::new(State::Working, format!("{own} is up")),
            false => Status::new(State::Unknown, format!("{own} is not reported")),
        });
    }
    Status::worst(statuses)
}
