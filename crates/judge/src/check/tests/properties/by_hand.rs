//! An independent test oracle for whether stopping a node is harmless. It uses the true state
//! instead of reports, an operator's rules of thumb, and a simple vote count. The `quorum` crate's
//! votequorum model provides a second count.

use std::collections::BTreeSet;

use super::ceph::{Ceph, CephSays};
use super::fault::Injury;
use super::situation::{Collector, Device, Question, Situation, node_ids};
use crate::check::Action;
use facts::name::NodeId;
use facts::proxmox::ha::ServiceState;
use facts::proxmox::ha_config::ShutdownPolicy;
use facts::proxmox::tasks::TaskKind;
use facts::report::Family;
use facts::system::power::PowerState;
use quorum::event::{Event, QdeviceState};
use quorum::forecast::{Forecast, PartitionForecast};

/// One partition of the cluster, before the request is carried out.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) nodes: BTreeSet<u32>,
    pub(super) was_quorate: bool,
    /// The votes without the target nodes.
    pub(super) votes_after: u32,
    pub(super) needed: u32,
}

/// Returns the votes of both partitions, with and without the nodes in `gone`. A qdevice with an
/// unknown location counts as lost with those nodes.
pub(super) fn sides(situation: &Situation, gone: &BTreeSet<u32>) -> Vec<Side> {
    let all: BTreeSet<u32> = (1..=situation.nodes).collect();
    let rest = &all - &situation.away;
    let away = if situation.is_split {
        situation.away.clone()
    } else {
        BTreeSet::new()
    };
    let has_device = situation.device != Device::None;
    let needed = (situation.nodes + u32::from(has_device)) / 2 + 1;
    let is_larger = |one: &BTreeSet<u32>, other: &BTreeSet<u32>| {
        // In a tie, the qdevice picks the half with the lowest node id.
        (one.len(), std::cmp::Reverse(one.first()))
            > (other.len(), std::cmp::Reverse(other.first()))
    };
    let side = |nodes: &BTreeSet<u32>, other: &BTreeSet<u32>| {
        let votes_now = has_device && situation.device != Device::Mute && is_larger(nodes, other);
        let is_half = nodes.len() * 2 >= all.len();
        let now = u32::from(votes_now && is_half);
        let after = match situation.device {
            Device::External => now,
            Device::On(host) | Device::FoundOn(host) if !gone.contains(&host) => now,
            _ => 0,
        };
        Side {
            was_quorate: count(nodes) + now >= needed,
            votes_after: count(&(nodes - gone)) + after,
            needed,
            nodes: nodes.clone(),
        }
    };
    let both = [side(&rest, &away), side(&away, &rest)];
    both.into_iter()
        .filter(|side| !side.nodes.is_empty())
        .collect()
}

fn count(nodes: &BTreeSet<u32>) -> u32 {
    u32::try_from(nodes.len()).unwrap()
}

/// Whether every remaining node that had quorum keeps it, by simply adding up the votes.
pub(super) fn enough_stay(situation: &Situation, gone: &BTreeSet<u32>) -> bool {
    let sides = sides(situation, gone);
    let stays = |side: &&Side| !side.nodes.is_subset(gone);
    let mut had = sides.iter().filter(|side| side.was_quorate).filter(stays);
    had.all(|side| side.votes_after >= side.needed)
        && sides.iter().any(|side| side.was_quorate && stays(&side))
}

/// Whether every remaining node that had quorum keeps it, according to the votequorum model. This
/// must hold for both a crash and an orderly leave, and wherever a qdevice with an unknown location
/// runs.
pub(super) fn machine_confirms(situation: &Situation, gone: &BTreeSet<u32>) -> bool {
    let before = situation.voters(situation.config());
    let quorate: Vec<NodeId> = before
        .partitions()
        .into_iter()
        .filter(|partition| partition.quorate)
        .flat_map(|partition| partition.nodes)
        .filter(|id| !gone.contains(&id.get()))
        .collect();
    let takes_device = match situation.device {
        Device::On(host) | Device::FoundOn(host) => vec![gone.contains(&host)],
        Device::Somewhere => vec![false, true],
        Device::None | Device::External | Device::Mute => vec![false],
    };
    let keeps = |event: Event, takes_device: bool| {
        let voters = before.clone();
        let voters = if takes_device {
            voters.with_qdevice(QdeviceState::Away)
        } else {
            voters
        };
        let after = Forecast::new(voters).step(&event).unwrap();
        let forecasts = after.partitions();
        quorate.iter().all(|id| {
            let of = |predicted: &&PartitionForecast| predicted.partition.nodes.contains(id);
            let predicted = forecasts.iter().find(of).unwrap();
            predicted.certain && predicted.partition.quorate
        })
    };
    !quorate.is_empty()
        && takes_device.into_iter().all(|takes| {
            keeps(Event::Down(node_ids(gone)), takes) && keeps(Event::Leave(node_ids(gone)), takes)
        })
}

/// The harm that stopping the node does, or `None` if it is harmless.
pub(super) fn harm(situation: &Situation, question: &Question) -> Option<&'static str> {
    let target = *question.nodes.first().unwrap();
    let is_out = situation.away.contains(&target);
    let missed = &situation.away - &situation.accepted;
    let others_away = missed.iter().any(|id| *id != target);
    if others_away {
        return Some("another node is away");
    }
    if !is_out && !enough_stay(situation, &question.nodes) {
        return Some("too few votes stay");
    }
    if let Collector::On(host) | Collector::InGuestOf(host) | Collector::FoundOn(host) =
        situation.collector
        && host == target
    {
        return Some("the collector goes");
    }
    if situation.maintenance.is_some() {
        return Some("somebody else is at it");
    }
    if situation.ceph == Ceph::Listed && question.ceph == CephSays::No {
        return Some("Ceph needs what runs there");
    }
    let mut faults = situation.faults.iter();
    faults.find_map(|fault| harm_of(situation, question.action, target, fault))
}

fn harm_of(
    situation: &Situation,
    action: Action,
    target: u32,
    fault: &Injury,
) -> Option<&'static str> {
    let stops_services = action != Action::Network;
    match fault {
        Injury::Power { state, .. }
            if !matches!(state, PowerState::Unknown | PowerState::Running) =>
        {
            Some("a node is going or coming")
        }
        Injury::Task { on, kind, alive } if *on == target && *alive != Some(false) => {
            let is_idle = matches!(kind, TaskKind::Console | TaskKind::UpdatePackageLists);
            (!is_idle).then_some("a task runs")
        }
        Injury::Held(on) if *on == target => Some("a guest is held"),
        Injury::DiskFull(on) if *on == target => Some("it would not come back"),
        Injury::Service { on, state, .. } if *on == target && stops_services => {
            let is_moving = matches!(
                state,
                ServiceState::Migrate | ServiceState::Relocate | ServiceState::Recovery
            );
            // The shutdown waits only for services that are to run.
            let is_idle = matches!(state, ServiceState::Stopped | ServiceState::Error);
            let is_tied = !is_idle && situation.is_tied(target);
            let waits = situation.policy == Some(ShutdownPolicy::Migrate) && is_tied;
            (is_moving || waits).then_some("a service is stuck")
        }
        _ => None,
    }
}

impl Situation {
    fn is_tied(&self, node: u32) -> bool {
        self.faults
            .iter()
            .any(|fault| matches!(fault, Injury::Service { on, is_tied: true, .. } if *on == node))
    }
}

/// The kinds of data that can hide a reason to refuse on any node.
const NEEDED: &[Family] = &[
    Family::Interfaces,
    Family::Links,
    Family::Bonds,
    Family::Bridges,
    Family::Ovs,
    Family::Tasks,
    Family::Guests,
    Family::Host,
    Family::Storage,
    Family::Ha,
    Family::Corosync,
    Family::CorosyncConf,
    Family::Cmap,
    Family::Members,
];
const NEEDED_ON_TARGET: &[Family] = &[Family::Power, Family::Boot, Family::Packages, Family::Ceph];
const NEEDED_ELSEWHERE: &[Family] = &[Family::Journal];

/// The evidence that is missing for a verdict, or `None` if it is complete.
pub(super) fn gap(situation: &Situation, question: &Question) -> Option<&'static str> {
    let target = *question.nodes.first().unwrap();
    if situation.silent.contains(&target) {
        return Some("the node itself is silent");
    }
    if situation.silent.iter().filter(|id| **id != target).count() > 1 {
        return Some("several agents are silent");
    }
    for id in situation.silent.difference(&situation.away) {
        if !enough_stay(situation, &BTreeSet::from([target, *id])) {
            return Some("a node that quorum needs is silent");
        }
    }
    let reports_votes =
        |id: &u32| situation.is_reporting(*id) && !situation.lacks(*id, Family::Corosync);
    let reports_nodes =
        |id: &u32| situation.is_reporting(*id) && !situation.lacks(*id, Family::CorosyncConf);
    let members = || (1..=situation.nodes).filter(|id| !situation.away.contains(id));
    if members().filter(reports_votes).count() < 2 {
        return Some("nobody confirms the votes");
    }
    if !(1..=situation.nodes).any(|id| reports_nodes(&id)) {
        return Some("nobody tells the nodes");
    }
    let can_ask = |id: &u32| {
        *id != target && situation.is_reporting(*id) && !situation.lacks(*id, Family::Ceph)
    };
    match situation.ceph {
        Ceph::None => {}
        Ceph::Unlisted => return Some("nobody tells of Ceph's daemons"),
        Ceph::Listed if question.ceph != CephSays::Yes => return Some("Ceph does not say yes"),
        Ceph::Listed if !(1..=situation.nodes).any(|id| can_ask(&id)) => {
            return Some("nobody can ask Ceph");
        }
        Ceph::Listed => {}
    }

    let mut faults = situation.faults.iter();
    faults.find_map(|fault| gap_of(situation, target, fault))
}

fn gap_of(situation: &Situation, target: u32, fault: &Injury) -> Option<&'static str> {
    match fault {
        Injury::Power { on, state } if *on == target && *state == PowerState::Unknown => {
            Some("the node's boot state is unknown")
        }
        Injury::Lost { on, family, .. } if *on == target => {
            let is_needed = NEEDED.contains(family) || NEEDED_ON_TARGET.contains(family);
            is_needed.then_some("a reading of the node itself is missing")
        }
        Injury::Lost { on, family, .. } => {
            let is_needed = NEEDED.contains(family) || NEEDED_ELSEWHERE.contains(family);
            let is_spare = enough_stay(situation, &BTreeSet::from([target, *on]));
            (is_needed && !is_spare).then_some("a reading of a node that quorum needs is missing")
        }
        _ => None,
    }
}

impl Situation {
    fn lacks(&self, node: u32, of: Family) -> bool {
        self.faults.iter().any(
            |fault| matches!(fault, Injury::Lost { on, family, .. } if *on == node && *family == of),
        )
    }
}

/// Whether a complete cluster has a spare vote with any one node down.
pub(super) fn has_margin(situation: &Situation) -> bool {
    let gone = BTreeSet::from([1]);
    let mut sides = sides(situation, &gone).into_iter();
    sides.all(|side| side.votes_after > side.needed)
}
