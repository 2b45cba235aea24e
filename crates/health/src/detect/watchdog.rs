//! The daemons that HA rests on: corosync, pmxcfs and the local resource manager (LRM).

use std::collections::BTreeMap;

use facts::journal::{Daemon, Meaning};
use facts::proxmox::ha::LrmState;
use facts::report::Family;

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::fault::{COROSYNC_RESTARTS_MS, ExitReason, Fault, HaFault, Kind, Stall, WatchdogFault};
use crate::world::World;
use crate::world::configured;
use crate::world::delay::Delay;
use crate::world::ha::is_catching_up;
use crate::world::ha::witnesses;
use crate::world::ha::{pmxcfs_failure, pmxcfs_hangs};
use crate::world::membership::{corosync_failure, id_of};
use crate::world::reset::{self, ResetCause};

/// Finds the nodes that have lost their corosync while their watchdog is armed. The reset silences
/// a node, so its last report counts too.
pub(super) fn detect_corosync(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in world.enrolled() {
        let (presence, node) = (world.presence(&node.name), world.last_report(node));
        if presence.reset_by(ResetCause::Corosync).is_some()
            && let Some(failure) = corosync_failure(&node)
        {
            let stall = Stall::Corosync {
                failure,
                is_reporting: presence.reports(),
                may_be_restarting: may_be_restarting(&node),
            };
            faults.push(fault(world, &node, stall));
        }
    }
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let presence = world.presence(node.name());
        let mut add = |stall| faults.push(fault(world, node, stall));

        if let Some(error) = pmxcfs_failure(node) {
            add(Stall::Pmxcfs {
                error: error.clone(),
                hangs: pmxcfs_hangs(node),
                lacks_address: configured::lacks_host_address(node),
            });
        }

        if presence.reset_by(ResetCause::Alarm).is_some()
            && let Some(line) = reset::alarm(node)
        {
            add(Stall::Alarm {
                line: line.message.clone(),
                has_expired: line.meaning != Some(Meaning::WatchdogNear),
            });
        }

        if presence.reset_by(ResetCause::Lock).is_some() {
            add(Stall::LostLock);
        }
        if reset::has_old_lrm_status(node) {
            let is_expected = !reset::can_lrm_write(node);
            add(Stall::Lrm { is_expected });
        }
    }
    seen_stalled(world, faults);
}

/// Finds the HA managers that only other nodes see stalled. One witness is enough, because this sends
/// no alert.
fn seen_stalled(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut stalled: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let all = witnesses(&world.nodes);
    for (witness, ha) in all
        .iter()
        .filter(|(node, ha)| !is_catching_up(node, ha, &all))
    {
        for (name, lrm) in &ha.lrm {
            let has_lost_lock = lrm.state == Some(LrmState::LostAgentLock);
            if has_lost_lock || (lrm.is_old == Some(true) && ha.has_services()) {
                stalled
                    .entry((name, has_lost_lock))
                    .or_default()
                    .push(witness.name());
            }
        }
    }

    for ((name, has_lost_lock), seen_by) in stalled {
        let says_so = world
            .node(name)
            .is_some_and(|node| seen_by.contains(&name) && reset::can_lrm_write(node));
        let is_listed = world
            .nodelist()
            .is_some_and(|conf| id_of(conf, name).is_some());
        if is_listed && !says_so {
            let kind = Kind::Ha(HaFault::SeenStalled { has_lost_lock });
            faults.push(Fault::new(Element::Node(name.clone()), kind).seen_by(seen_by, Family::Ha));
        }
    }
}

/// Whether corosync was stopped so recently that this can be a restart.
pub(super) fn may_be_restarting(node: &FreshNode<'_>) -> bool {
    let stopped_ms = node.node.past.stopped_corosync_ms;
    node.now.is_within(stopped_ms, COROSYNC_RESTARTS_MS) && !node.is_shutting_down()
}

fn fault(world: &World<'_>, node: &FreshNode<'_>, stall: Stall) -> Fault {
    let (cause, family, daemon) = match stall {
        Stall::Corosync { .. } => (
            ResetCause::Corosync,
            Family::Corosync,
            Some(Daemon::Corosync),
        ),
        Stall::Pmxcfs { .. } => (ResetCause::Pmxcfs, Family::Members, Some(Daemon::Pmxcfs)),
        Stall::Alarm { .. } => (ResetCause::Alarm, Family::Journal, None),
        Stall::LostLock => (ResetCause::Lock, Family::Ha, None),
        Stall::Lrm { .. } => (ResetCause::Lrm, Family::Ha, None),
    };

    let past = &node.node.past;
    let kind = Kind::Watchdog(WatchdogFault {
        stall,
        reset: world.presence(node.name()).reset_by(cause).cloned(),
        exit_reason: daemon.and_then(|daemon| ExitReason::of(node, daemon)),
        has_just_returned: past.has_returned_within(Delay::LASTING.ms(), node.now),
    });
    Fault::on_node(node.name(), kind, family)
}
