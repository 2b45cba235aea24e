//! Whether a node's HA watchdog is armed, so that it resets the node a minute after quorum is lost.

use facts::name::NodeName;
use facts::proxmox::ha::{Armed, Ha};
use facts::report::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};

use super::membership::{corosync_failure, is_quorate};
use crate::cluster::{FreshNode, witness};

impl FreshNode<'_> {
    /// This also works for the last report of a node that has just gone silent.
    pub fn watchdog(&self) -> Armed {
        let nodes = Vec::from_iter(self.cluster.fresh(self.now));
        ask(&nodes, self.name(), Some(self))
    }
}

pub fn armed(nodes: &[FreshNode<'_>], name: &NodeName) -> Armed {
    ask(nodes, name, nodes.iter().find(|node| node.name() == name))
}

/// Asks the node itself and the quorate nodes. One report that it is armed is enough.
fn ask(nodes: &[FreshNode<'_>], name: &NodeName, own: Option<&FreshNode<'_>>) -> Armed {
    // A shutdown stops the LRM before corosync.
    if own.is_some_and(|node| {
        node.is_shutting_down() && corosync_failure(node) == Some(ReadErrorKind::Stopped)
    }) {
        return Armed::No;
    }

    // HA's files are cluster-wide, so the others can also speak for a node whose agent is silent.
    let quorate = witness::quorate(nodes);
    if quorate.len() >= witness::NEEDED && quorate.iter().all(|node| node.is_absent(Family::Ha)) {
        return Armed::No;
    }

    let mut armed = Armed::Unknown;
    if own.is_some_and(|node| node.is_absent(Family::Ha) && is_quorate(node)) {
        armed = Armed::No;
    }
    for ha in quorate.into_iter().chain(own).filter_map(|node| node.ha()) {
        match reported(ha, name, own) {
            Armed::Yes => return Armed::Yes,
            Armed::No => armed = Armed::No,
            Armed::Unknown => {}
        }
    }
    armed
}

/// A stopped LRM has released its watchdog, although its last status still says `active`. One that
/// is still stopping holds it, so the node must report that systemd has finished.
fn reported(ha: &Ha, name: &NodeName, own: Option<&FreshNode<'_>>) -> Armed {
    let power = own.and_then(|node| node.power());
    if ha.is_frozen_for_lrm_stop(name)
        && power.is_some_and(|power| power.is_unit_settled("pve-ha-lrm.service"))
    {
        return Armed::No;
    }
    ha.armed(name)
}

#[cfg(test)]
mod tests {
    use facts::report::reading::Reading;
    use facts::system::power::{JobState, JobVerb, SystemdJob};

    use facts::proxmox::ha::{LrmMode, ServiceState};
    use facts::report::read_error::ReadError;
    use facts::system::power::PowerState;

    use super::*;
    use crate::cluster::ha_testing::with_ha;
    use crate::cluster::testing::{ClusterFixture, name, value};

    /// Returns a cluster in which the LRM of pve-02 was asked to stop, and its pmxcfs then hung.
    fn after_stop_request(service_state: &ServiceState) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        fixture.edit_all(|_, report| {
            let ha = value(&mut report.ha);
            ha.lrm.get_mut(&name("pve-02")).unwrap().mode = Some(LrmMode::Restart);
            let services = ha.manager.as_mut().unwrap().service_status.as_mut();
            services.unwrap().get_mut("vm:101").unwrap().state = Some(service_state.clone());
        });
        fixture.edit("pve-02", |report| {
            report.members = Reading::Failed(ReadError::timeout("no answer"));
            report.ha = Reading::Failed(ReadError::timeout("no answer"));
        });
        fixture
    }

    fn watchdog(fixture: &ClusterFixture) -> Armed {
        let nodes = Vec::from_iter(fixture.cluster.fresh(fixture.now));
        armed(&nodes, &name("pve-02"))
    }

    #[test]
    fn stopped_lrm_holds_no_watchdog() {
        let fixture = after_stop_request(&ServiceState::Freeze);
        assert_eq!(watchdog(&fixture), Armed::No);
    }

    #[test]
    fn lrm_holds_its_watchdog_until_it_has_stopped() {
        let not_frozen = after_stop_request(&ServiceState::Started);
        assert_eq!(watchdog(&not_frozen), Armed::Yes);

        let mut stopping = after_stop_request(&ServiceState::Freeze);
        stopping.edit("pve-02", |report| {
            let systemd = value(&mut report.power).systemd.as_mut().unwrap();
            systemd.jobs.as_mut().unwrap().listed.push(SystemdJob {
                unit: "pve-ha-lrm.service".to_owned(),
                verb: JobVerb::Stop,
                state: JobState::Running,
            });
        });
        assert_eq!(watchdog(&stopping), Armed::Yes);

        let mut rebooting = after_stop_request(&ServiceState::Freeze);
        rebooting.edit("pve-02", |report| {
            value(&mut report.power).state = PowerState::ShuttingDown;
        });
        assert_eq!(watchdog(&rebooting), Armed::Yes);

        let mut unknown = after_stop_request(&ServiceState::Freeze);
        unknown.edit("pve-02", |report| value(&mut report.power).systemd = None);
        assert_eq!(watchdog(&unknown), Armed::Yes);
    }
}
