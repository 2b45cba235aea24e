//! The health of pmxcfs and the HA stack. The nodes of the quorate partition are its witnesses.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::proxmox::ha::{HaNodeState, HaService, LrmMode, LrmState, ServiceState};
use facts::report::{Facts as _, Family};
use facts::text::counted;

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::fault::{HaFault, Kind, Stuck};
use crate::world::ha::{majority_view, pmxcfs_failure};
use crate::world::membership::lacks_quorum;

/// Judges the node's `/etc/pve`, which is read-only without quorum.
pub(super) fn pmxcfs_status(node: &FreshNode<'_>) -> Status {
    let name = node.name();
    if pmxcfs_failure(node).is_some() {
        return Status::without_evidence();
    }
    if node.members().is_none() {
        return Status::unread(node, Family::Members);
    }

    if lacks_quorum(node) {
        let words = format!("/etc/pve on {name} is read-only without quorum");
        return Status::new(State::Degraded, words);
    }
    Status::new(State::Working, format!("pmxcfs on {name} answers"))
}

/// Judges the node's local resource manager by the status that it writes.
pub(super) fn lrm_status(node: &FreshNode<'_>) -> Status {
    let Some(ha) = node.ha() else {
        return Status::unread(node, Family::Ha);
    };

    let (state, words) = match ha.lrm.get(node.name()) {
        Some(lrm) if lrm.state == Some(LrmState::LostAgentLock) => {
            return Status::without_evidence();
        }
        // Many admins disable the service on a cluster without HA guests.
        Some(lrm) if lrm.is_old == Some(true) && !ha.has_services() => return Status::absent(),
        Some(lrm) if lrm.is_old == Some(true) => return Status::without_evidence(),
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

    Status::new(state, format!("pve-ha-lrm on {} {words}", node.name()))
}

impl Health<'_> {
    /// Judges HA as a whole by its services, its master and its nodes, as most quorate nodes report
    /// them.
    pub(super) fn ha_status(&self) -> Status {
        let Some((_, ha)) = majority_view(&self.world.nodes) else {
            return self.unreported_ha_status();
        };
        if !ha.has_services() {
            return Status::absent();
        }

        let mut status = Status::new(State::Working, counted(ha.services().count(), "guest"));

        let mut stuck: BTreeMap<Stuck, usize> = BTreeMap::new();
        for fault in self.faults() {
            if let Kind::Ha(HaFault::Service { state, .. }) = fault.kind {
                *stuck.entry(state).or_default() += 1;
            }
        }
        for (state, count) in stuck {
            status.add(State::Degraded, format!("{count} {state}"));
        }

        let unknown = ha.services().filter(|(_, service)| !is_understood(service));
        if let count @ 1.. = unknown.count() {
            status.add(State::Unknown, format!("{count} in an unknown state"));
        }

        match ha.master() {
            _ if self.faults_on(&Element::Ha).next().is_some() => {}
            Some(master) => status.add(State::Working, format!("master {master}")),
            None => status.add(State::Unknown, "no master is reported"),
        }

        let manager = ha.manager.as_ref();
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

        status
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
        let Some((_, ha)) = majority_view(&self.world.nodes) else {
            return self.unreported_ha_status();
        };
        let Some(service) = ha.service(id) else {
            return Status::absent();
        };

        match is_understood(service) {
            true => Status::new(State::Working, format!("{id} is managed by HA")),
            false => Status::new(State::Unknown, format!("{id} is in an unknown state")),
        }
    }
}

fn is_understood(service: &HaService) -> bool {
    !matches!(service.state, Some(ServiceState::Other(_)) | None)
}
