//! The health of pmxcfs and the HA stack. The nodes of the quorate partition are its witnesses.

use std::collections::BTreeMap;

use facts::ha::{Armed, Ha, HaNodeState, HaService, LrmMode, LrmState, ServiceState};
use facts::journal::Meaning;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::power::PowerState;
use facts::read_error::{ReadError, ReadErrorKind};
use facts::report::{Facts as _, Family};
use facts::text::counted;

use super::membership::lacks_quorum;
use super::{Health, State, Status};
use crate::cluster::{FreshNode, witness};

/// Returns each quorate node with the HA state that it reports.
pub fn witnesses<'a>(nodes: &'a [FreshNode<'_>]) -> Vec<(&'a FreshNode<'a>, &'a Ha)> {
    let quorate = witness::quorate(nodes).into_iter();
    quorate
        .filter_map(|node| Some((node, node.ha()?)))
        .collect()
}

/// Returns the state that most witnesses report, and one of them. It is for descriptions; use
/// [`fault`] to decide whether something is wrong.
pub fn majority_view<'a>(nodes: &'a [FreshNode<'_>]) -> Option<(&'a NodeName, &'a Ha)> {
    if witness::are_unanimous(nodes, Family::Ha) {
        let (node, ha) = witnesses(nodes).into_iter().next()?;
        return Some((node.name(), ha));
    }
    let content = |node: &'a FreshNode<'a>| node.ha().map(witness::ha_content);
    let accounts = witness::accounts(witness::quorate(nodes), content);
    let node: &'a FreshNode<'a> = accounts.first()?.witnesses.first()?;
    Some((node.name(), node.ha()?))
}

/// Returns a quorate node whose HA state satisfies `has_fault`, unless two others report no such
/// fault.
pub fn fault<'a>(
    nodes: &'a [FreshNode<'_>],
    has_fault: impl Fn(&Ha) -> bool,
) -> Option<&'a NodeName> {
    let all = witnesses(nodes).into_iter();
    let (reporting, denying): (Vec<_>, Vec<_>) = all.partition(|(_, ha)| has_fault(ha));
    let (first, _) = reporting.first()?;
    witness::is_fault(reporting.len(), denying.len()).then(|| first.name())
}

/// Returns whether the node's watchdog is armed. One report that it is armed is enough.
///
/// A stopped LRM has released its watchdog. But one that is still stopping holds it, so frozen
/// services count only once the node reports that systemd has finished.
pub fn armed(nodes: &[FreshNode<'_>], name: &NodeName) -> Armed {
    let own = nodes.iter().find(|node| node.name() == name);
    let power = own.and_then(|node| node.power());
    let is_settled = power.is_some_and(|power| power.is_unit_settled("pve-ha-lrm.service"));

    witness::armed(witnesses(nodes).iter().map(|(_, ha)| {
        if is_settled && ha.is_frozen_for_lrm_stop(name) {
            Armed::No
        } else {
            ha.armed(name)
        }
    }))
}

/// Returns the error if pmxcfs does not answer on this node.
///
/// The member list is the probe, because pmxcfs generates it from memory. It does not exist yet
/// while the node boots.
pub fn pmxcfs_failure<'a>(node: &'a FreshNode<'_>) -> Option<&'a ReadError> {
    if node
        .power()
        .is_some_and(|power| power.state == PowerState::Booting)
    {
        return None;
    }
    node.fact(Family::Members)?.read_state().failed
}

/// Returns whether pmxcfs hangs. A dead pmxcfs has left its peers, but they still wait for one that
/// hangs.
pub fn pmxcfs_hangs(node: &FreshNode<'_>) -> bool {
    pmxcfs_failure(node).is_some_and(|error| error.kind == ReadErrorKind::Timeout)
}

/// Returns whether no live master leads the cluster according to this report. The master's own node
/// is the first to know of a hanging pmxcfs.
pub fn lacks_master(nodes: &[FreshNode<'_>], ha: &Ha) -> bool {
    let own = nodes.iter().find(|node| Some(node.name()) == ha.master());
    ha.has_master() == Some(false) || own.is_some_and(pmxcfs_hangs)
}

/// Judges the node's `/etc/pve`: broken if pmxcfs has failed or does not answer, degraded if it is
/// read-only without quorum.
pub(super) fn pmxcfs_status(node: &FreshNode<'_>) -> Status {
    let name = node.name();
    if let Some(line) = node
        .journal()
        .and_then(|journal| journal.failure(&Meaning::PmxcfsFailed))
    {
        return Status::seen(State::Broken, node, Family::Journal, &line.message);
    }
    if let Some(error) = pmxcfs_failure(node) {
        let words = format!("pmxcfs on {name} does not answer: {}", error.detail);
        return Status::seen(State::Broken, node, Family::Members, words);
    }
    if node.members().is_none() {
        return Status::unread(node, Family::Members);
    }

    if lacks_quorum(node) {
        let words = format!("/etc/pve on {name} is read-only without quorum");
        return Status::seen(State::Degraded, node, Family::Corosync, words)
            .since(node.node.past.lost_quorum_ms);
    }
    Status::seen(
        State::Working,
        node,
        Family::Members,
        format!("pmxcfs on {name} answers"),
    )
    .since(node.node.past.regained_pmxcfs_ms)
}

/// Judges the node's local resource manager by the status that it writes.
pub(super) fn lrm_status(node: &FreshNode<'_>) -> Status {
    let Some(ha) = node.ha() else {
        return Status::unread(node, Family::Ha);
    };

    let (state, words) = match ha.lrm.get(node.name()) {
        Some(lrm) if lrm.state == Some(LrmState::LostAgentLock) => {
            (State::Broken, "has lost its lock")
        }
        // Many admins disable the service on a cluster without HA guests.
        Some(lrm) if lrm.is_old == Some(true) && !ha.has_services() => return Status::absent(),
        Some(lrm) if lrm.is_old == Some(true) => (State::Broken, "has stopped"),
        Some(lrm) => match &lrm.mode {
            Some(LrmMode::Active) => (State::Working, "is active"),
            Some(LrmMode::Maintenance) => (State::Degraded, "is in maintenance mode"),
            Some(LrmMode::Disarm) => (State::Degraded, "is disarmed"),
            Some(LrmMode::Restart | LrmMode::Shutdown) => (State::Degraded, "is stopping"),
            Some(LrmMode::Other(_)) | None => (State::Unknown, "is in an unknown mode"),
        },
        None if ha.has_services() => (State::Unknown, "has written no status"),
        None => return Status::absent(),
    };

    Status::seen(
        state,
        node,
        Family::Ha,
        format!("pve-ha-lrm on {} {words}", node.name()),
    )
}

impl Health<'_> {
    /// Judges HA as a whole by its services, its master and its nodes, as most quorate nodes report
    /// them.
    pub(super) fn ha_status(&self) -> Status {
        let Some((witness, ha)) = majority_view(&self.world.nodes) else {
            return self.unreported_ha_status();
        };
        if !ha.has_services() {
            return Status::absent();
        }

        let mut status = Status::new(State::Working, counted(ha.services().count(), "guest"));

        let mut troubled: BTreeMap<&str, usize> = BTreeMap::new();
        for (_, service) in ha.services() {
            let (state, words) = service_state(service);
            if state != State::Working {
                *troubled.entry(words).or_default() += 1;
            }
        }
        for (words, count) in troubled {
            status.add(State::Degraded, format!("{count} {words}"));
        }

        let manager = ha.manager.as_ref();
        match manager.and_then(|manager| manager.master_node.as_ref()) {
            _ if ha.is_disarmed() || ha.is_disarming() => status.add(State::Degraded, "disarmed"),
            Some(master) if !lacks_master(&self.world.nodes, ha) => {
                status.add(State::Working, format!("master {master}"));
            }
            _ => status.add(State::Broken, "no master"),
        }

        let mut away: BTreeMap<(State, &str), Vec<&NodeName>> = BTreeMap::new();
        for (name, state) in manager.iter().flat_map(|manager| &manager.node_status) {
            let key = match state {
                HaNodeState::Online | HaNodeState::Gone => continue,
                HaNodeState::Maintenance => (State::Degraded, "in HA maintenance"),
                HaNodeState::Unknown => (State::Degraded, "offline"),
                HaNodeState::Fence => (State::Degraded, "being fenced"),
                HaNodeState::Other(_) => (State::Unknown, "in an unknown state"),
            };
            away.entry(key).or_default().push(name);
        }
        for ((state, words), names) in away {
            status.add(state, format!("{} {words}", listed(names)));
        }

        status.read_from(witness, Family::Ha)
    }

    /// Returns HA's status when no quorate node reports it: absent if the nodes' last reports show
    /// no HA services, and otherwise unknown.
    fn unreported_ha_status(&self) -> Status {
        let mut has_services = None;
        for node in self.world.enrolled() {
            if let Some(ha) = node.seen.ha() {
                has_services = has_services.max(Some(ha.has_services()));
            } else if node.seen.fact(Family::Ha) == Some(&Family::Ha.absent()) {
                has_services = has_services.max(Some(false));
            }
        }

        if has_services == Some(false) {
            return Status::absent();
        }
        Status::new(State::Unknown, "no node with quorum reports it")
    }

    pub(super) fn service_status(&self, id: &str) -> Status {
        let Some((witness, ha)) = majority_view(&self.world.nodes) else {
            return self.unreported_ha_status();
        };
        let Some(service) = ha.service(id) else {
            return Status::absent();
        };

        let (state, words) = service_state(service);
        Status::new(state, format!("{id} is {words}")).read_from(witness, Family::Ha)
    }
}

/// Maps the state of an HA service to a health state and a phrase for display.
fn service_state(service: &HaService) -> (State, &'static str) {
    match &service.state {
        Some(ServiceState::Error) => (State::Broken, "in error"),
        Some(ServiceState::Fence) => (State::Broken, "waiting for a fence"),
        Some(ServiceState::Recovery) => (State::Broken, "waiting for a node"),
        Some(ServiceState::Freeze) => (State::Degraded, "frozen"),
        Some(ServiceState::Other(_)) | None => (State::Unknown, "in an unknown state"),
        Some(
            ServiceState::Started
            | ServiceState::Stopped
            | ServiceState::RequestStart
            | ServiceState::RequestStartBalance
            | ServiceState::RequestStop
            | ServiceState::Migrate
            | ServiceState::Relocate,
        ) => (State::Working, "managed by HA"),
    }
}

#[cfg(test)]
mod tests {
    use facts::power::{JobState, JobVerb, SystemdJob};
    use facts::reading::Reading;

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
