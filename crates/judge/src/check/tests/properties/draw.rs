//! Generates random cluster states and requests, deterministically for a given seed.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::ceph::{Ceph, CephSays};
use super::fault::Injury;
use super::situation::{Collector, Device, Question, Rules, Situation};
use crate::check::Action;
use crate::maintenance::record::MaintenanceState;
use facts::proxmox::ha::ServiceState;
use facts::proxmox::ha_config::ShutdownPolicy;
use facts::proxmox::tasks::TaskKind;
use facts::report::Family;
use facts::system::power::PowerState;

/// The kinds of data that seldom or never decide a verdict.
const RARE_FAMILIES: &[Family] = &[
    Family::Lldp,
    Family::Ovs,
    Family::Certificates,
    Family::Packages,
    Family::Journal,
    Family::Time,
    Family::Host,
    Family::Agent,
    Family::Storage,
    Family::Quorumtool,
    Family::Members,
    Family::Bridges,
];

/// The kinds of data that verdicts use most often.
const COMMON_FAMILIES: &[Family] = &[
    Family::Corosync,
    Family::CorosyncConf,
    Family::Cmap,
    Family::Power,
    Family::Boot,
    Family::Interfaces,
    Family::Links,
    Family::Bonds,
    Family::Tasks,
    Family::Guests,
    Family::Ha,
    Family::Ceph,
];

fn one<T: Clone>(random: &mut Rng, of: &[T]) -> T {
    of[random.usize(..of.len())].clone()
}

fn one_in(random: &mut Rng, many: u32) -> bool {
    random.u32(..many) == 0
}

fn some_nodes(random: &mut Rng, nodes: u32, max: usize) -> BTreeSet<u32> {
    (0..random.usize(1..=max))
        .map(|_| random.u32(1..=nodes))
        .collect()
}

pub(super) fn family(random: &mut Rng) -> Family {
    let all = if random.bool() {
        COMMON_FAMILIES
    } else {
        Family::ALL
    };
    one(random, all)
}

pub(super) fn action(random: &mut Rng) -> Action {
    let all = [
        Action::Reboot,
        Action::Shutdown,
        Action::Upgrade,
        Action::Network,
    ];
    one(random, &all)
}

/// Returns a random request for one to three nodes, from the maintenance holder or anybody else. With a
/// tie-breaker, it can also be for half of the cluster.
pub(super) fn question(random: &mut Rng, situation: &Situation) -> Question {
    let of_maintenance = situation
        .maintenance
        .as_ref()
        .map(|(nodes, _)| nodes.clone());
    let own = of_maintenance.filter(|_| random.bool());
    let nodes = situation.nodes;
    let half = (nodes / 2 + 1..=nodes).collect();
    let half = (situation.rules == Rules::TieBreaker && random.bool()).then_some(half);
    Question {
        nodes: own.or(half).unwrap_or_else(|| {
            let max = one(random, &[1, 1, 1, 2, 3]);
            some_nodes(random, nodes, max)
        }),
        action: action(random),
        is_holder: one_in(random, 3),
        ceph: ceph_reply(random),
    }
}

/// A small cluster with arbitrary faults.
pub(super) fn anything(random: &mut Rng) -> Situation {
    let mut situation = Situation::nothing_wrong(random.u32(3..=8));
    let nodes = situation.nodes;
    situation.is_one_link = one_in(random, 3);
    situation.device = device(random, nodes);
    situation.collector = collector(random, nodes);
    if situation.device == Device::None {
        situation.rules = rules(random, nodes);
    }
    if one_in(random, 5) {
        situation.away = some_nodes(random, nodes, 2);
    } else if one_in(random, 6) {
        situation.away = (1..=nodes / 2).collect();
    }
    if one_in(random, 3) {
        situation.accepted.clone_from(&situation.away);
    }
    // Do not split a cluster that hosts its own qnetd. Which side reaches it is not modelled.
    situation.is_split =
        matches!(situation.device, Device::None | Device::External) && random.bool();
    if one_in(random, 5) {
        situation.silent = some_nodes(random, nodes, 2);
    }
    if one_in(random, 5) {
        let state = one(
            random,
            &[
                MaintenanceState::Granted,
                MaintenanceState::Withdrawn,
                MaintenanceState::Departed,
            ],
        );
        situation.maintenance = Some((some_nodes(random, nodes, 2), state));
    }
    situation.policy = policy(random);
    situation.ceph = ceph(random);
    for _ in 0..random.u32(0..3) {
        let fault = if one_in(random, 3) {
            lost(random, nodes)
        } else {
            let on = random.u32(1..=nodes);
            fault(random, on, nodes)
        };
        situation.faults.push(fault);
    }
    if one_in(random, 10) {
        situation
            .faults
            .push(Injury::SaysNoQuorum(random.u32(1..=nodes)));
    }
    situation.settle();
    situation
}

/// A cluster of any size with everyday faults, and a target node.
pub(super) fn everyday(random: &mut Rng) -> (Situation, u32) {
    let mut situation = Situation::nothing_wrong(random.u32(3..=32));
    let nodes = situation.nodes;
    let target = random.u32(1..=nodes);
    let another = random.u32(1..=nodes);
    situation.is_one_link = one_in(random, 3);
    situation.device = device(random, nodes);
    situation.collector = collector(random, nodes);
    if one_in(random, 8) {
        situation.away = BTreeSet::from([one(random, &[target, another])]);
        situation.is_split =
            matches!(situation.device, Device::None | Device::External) && random.bool();
    }
    if one_in(random, 4) {
        situation.silent = some_nodes(random, nodes, 1);
    }
    if one_in(random, 12) {
        situation.maintenance = Some((some_nodes(random, nodes, 2), MaintenanceState::Granted));
    }
    situation.policy = policy(random);
    situation.ceph = ceph(random);
    for _ in 0..random.u32(0..3) {
        let on = one(random, &[target, another, another]);
        situation.faults.push(fault(random, on, nodes));
    }
    for _ in 0..random.u32(0..4) {
        let (on, is_failed) = (random.u32(1..=nodes), random.bool());
        let family = one(random, RARE_FAMILIES);
        situation.faults.push(Injury::Lost {
            on,
            family,
            is_failed,
        });
    }
    if one_in(random, 3) {
        situation.faults.push(lost(random, nodes));
    }
    situation.settle();
    (situation, target)
}

impl Situation {
    /// Makes the random state consistent: nodes that are down are silent, silent nodes and nodes
    /// with missing data report no faults, and no fault occurs twice.
    fn settle(&mut self) {
        if !self.is_split {
            self.silent.extend(self.away.iter().copied());
        }
        let (is_one_link, silent) = (self.is_one_link, self.silent.clone());
        let lost: Vec<u32> = self.faults.iter().filter_map(Injury::hides).collect();
        let mut had = Vec::new();
        self.faults.retain(|fault| match fault {
            Injury::LinkDown(on) => !is_one_link && !silent.contains(on),
            // If there is only one link, cutting a pair would remove their only connection.
            Injury::PairCut(one, other) => !is_one_link && one != other,
            Injury::Lost { on, .. } => !silent.contains(on),
            _ => {
                let kind = (std::mem::discriminant(fault), fault.on());
                let is_first = !had.contains(&kind);
                had.push(kind);
                let is_reported = |on: u32| !silent.contains(&on) && !lost.contains(&on);
                is_first && fault.on().is_none_or(is_reported)
            }
        });
        if let Device::On(host) | Device::FoundOn(host) = self.device
            && (self.away.contains(&host) || self.silent.contains(&host))
        {
            self.device = Device::Mute;
        }
        if let Collector::On(host) | Collector::InGuestOf(host) | Collector::FoundOn(host) =
            self.collector
            && (self.away.contains(&host) || self.silent.contains(&host))
        {
            self.collector = Collector::External;
        }
    }
}

impl Injury {
    /// Returns the node whose other faults cannot be seen, because this fault removes its data.
    fn hides(&self) -> Option<u32> {
        match self {
            Self::Lost { on, family, .. } if COMMON_FAMILIES.contains(family) => Some(*on),
            _ => None,
        }
    }
}

fn device(random: &mut Rng, nodes: u32) -> Device {
    let host = random.u32(1..=nodes);
    one(
        random,
        &[
            Device::None,
            Device::None,
            Device::None,
            Device::External,
            Device::External,
            Device::Somewhere,
            Device::On(host),
            Device::FoundOn(host),
            Device::Mute,
        ],
    )
}

fn collector(random: &mut Rng, nodes: u32) -> Collector {
    let host = random.u32(1..=nodes);
    one(
        random,
        &[
            Collector::Somewhere,
            Collector::Somewhere,
            Collector::External,
            Collector::On(host),
            Collector::InGuestOf(host),
            Collector::FoundOn(host),
        ],
    )
}

/// Picks random quorum options. A tie-breaker is used only with an even number of votes, since an
/// odd number cannot tie.
fn rules(random: &mut Rng, nodes: u32) -> Rules {
    match random.u32(0..8) {
        0 => Rules::WaitForAll,
        1 => Rules::LastManStanding,
        2 | 3 if nodes.is_multiple_of(2) => Rules::TieBreaker,
        _ => Rules::Plain,
    }
}

fn ceph(random: &mut Rng) -> Ceph {
    let all = [Ceph::None, Ceph::None, Ceph::Listed, Ceph::Listed];
    if one_in(random, 10) {
        return Ceph::Unlisted;
    }
    one(random, &all)
}

/// Picks a random answer from Ceph, most often a yes.
pub(super) fn ceph_reply(random: &mut Rng) -> CephSays {
    if random.bool() {
        return CephSays::Yes;
    }
    one(random, &CephSays::ALL)
}

fn policy(random: &mut Rng) -> Option<ShutdownPolicy> {
    let all = [
        None,
        Some(ShutdownPolicy::Conditional),
        Some(ShutdownPolicy::Freeze),
        Some(ShutdownPolicy::Failover),
        Some(ShutdownPolicy::Migrate),
    ];
    one(random, &all)
}

fn fault(random: &mut Rng, on: u32, nodes: u32) -> Injury {
    let other = random.u32(1..=nodes);
    match random.u32(0..14) {
        0 => Injury::Power {
            on,
            state: going(random),
        },
        1 | 2 => Injury::PortDown(on),
        3 => Injury::LinkDown(on),
        4 => Injury::PairCut(on, other),
        5 | 6 => Injury::Task {
            on,
            kind: task_kind(random),
            alive: one(random, &[Some(true), Some(false), None]),
        },
        7 => Injury::Held(on),
        8 => Injury::MoreGuests(on),
        9 | 10 => Injury::Service {
            on,
            state: service_state(random),
            is_tied: random.bool(),
        },
        11 => Injury::DiskFull(on),
        12 => Injury::SlowToken,
        _ => Injury::OldBackups(on),
    }
}

fn lost(random: &mut Rng, nodes: u32) -> Injury {
    Injury::Lost {
        on: random.u32(1..=nodes),
        family: family(random),
        is_failed: random.bool(),
    }
}

pub(super) fn going(random: &mut Rng) -> PowerState {
    let all = [
        PowerState::ShuttingDown,
        PowerState::ShutdownScheduled,
        PowerState::Booting,
        PowerState::Unknown,
    ];
    one(random, &all)
}

fn task_kind(random: &mut Rng) -> TaskKind {
    let all = [
        TaskKind::Backup,
        TaskKind::MigrateVm,
        TaskKind::StartAll,
        TaskKind::Console,
        TaskKind::UpdatePackageLists,
    ];
    one(random, &all)
}

fn service_state(random: &mut Rng) -> ServiceState {
    let all = [
        ServiceState::Started,
        ServiceState::Started,
        ServiceState::Stopped,
        ServiceState::Freeze,
        ServiceState::Migrate,
        ServiceState::Relocate,
        ServiceState::Recovery,
        ServiceState::Error,
    ];
    one(random, &all)
}
