//! Checks that the HA manager is able to handle the targets' services. The `guests` module says
//! where they go.
//!
//! A shutdown hands the services over between the node's LRM and the master, and hangs if one of
//! them does not play its part. Each quorate node has its own copy of their state, and one that has
//! just returned has an old copy. So the checks run on each current copy. The daemons' behaviour is
//! that of pve-ha-manager 5.2.8.

use super::case::Case;
use super::verdict::Reason;
use super::witnesses::merge_witness_reasons;
use super::words::{Note, OnGuests, OnMembers, OnReadings};
use crate::forecast::placement::migrates_first;
use crate::request::Action;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::proxmox::ha::{Armed, Ha, HaNodeState, HaService, LrmMode, ServiceState};
use facts::proxmox::packages::Packages;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::world::ha::is_catching_up;
use health::world::ha::{lacks_master, witnesses};

/// Proof that HA's handling of every service on the targets is known, and that nothing holds up
/// their shutdown.
#[derive(Debug)]
pub(super) struct NothingStuck(());

/// The HA state as one witness reports it.
#[derive(Clone, Copy)]
struct HaReport<'a> {
    witness: &'a FreshNode<'a>,
    ha: &'a Ha,
}

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NothingStuck> {
    let mut witnesses = witnesses(case.fresh_nodes);
    witnesses.sort_by_key(|(witness, _)| !case.is_target(witness.name()));
    let (behind, current): (Vec<_>, Vec<_>) = witnesses
        .iter()
        .copied()
        .partition(|(witness, ha)| is_catching_up(witness, ha, &witnesses));

    let mut results = merge_witness_reasons(current.iter().map(|&(witness, ha)| {
        let report = HaReport { witness, ha };
        (witness.name(), check_report(case, report))
    }));
    results.extend(
        behind
            .iter()
            .map(|(node, _)| outdated_copy_reason(case, node)),
    );

    for node in case.targets() {
        // For a node outside the membership, the report of a quorate member is enough.
        let is_reported = witnesses.iter().any(|&(witness, _)| {
            witness.is_fully_read(Family::Ha)
                && (witness.name() == node.name() || case.is_out(node.name()))
        });
        if !is_reported && !node.is_absent(Family::Ha) {
            results.push(unknown_ha_state_reason(node));
        }
    }

    let is_clear = results.iter().all(|reason| reason.answer < Answer::Unknown);
    reasons.extend(results);
    reasons.extend(disarm_note(case));
    is_clear.then_some(NothingStuck(()))
}

fn outdated_copy_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Reason {
    let name = node.name();
    let seen = case.evidence(
        node,
        Family::Ha,
        "manager_status is older than on other nodes",
    );
    let reason = Reason::blocker(ReasonKind::NodeComing, name, OnMembers::JustBack(name));
    reason.because_of(Some(name)).seen(seen)
}

/// Mentions that HA can be disarmed for network work, if a watchdog is armed and every node has the
/// command. It is not for a reboot: a disarmed HA would not move the guests.
fn disarm_note(case: &Case<'_>) -> Option<Reason> {
    let request = case.request;
    let is_network_work = match request.nodes.is_empty() {
        true => !request.elements.is_empty(),
        false => request.action == Action::Network,
    };
    if !is_network_work {
        return None;
    }

    let nodes = case.fresh_nodes;
    let (_, ha) = health::world::ha::majority_view(nodes)?;
    let is_armed = nodes.iter().any(|node| node.watchdog() == Armed::Yes);
    let can_disarm = nodes
        .iter()
        .all(|node| node.packages().and_then(Packages::ha_can_disarm) == Some(true));
    if !is_armed || !can_disarm || ha.is_disarmed() || ha.is_disarming() {
        return None;
    }

    Some(Reason::note(
        ReasonKind::WatchdogArmed,
        Element::Ha,
        Note::CanDisarm,
    ))
}

fn unknown_ha_state_reason(node: &FreshNode<'_>) -> Reason {
    let name = node.name();
    let words = match node.is_fully_read(Family::Ha) {
        true => OnReadings::HaUnconfirmed(name),
        false => OnReadings::Missing(node, Family::Ha),
    };
    Reason::missing(ReasonKind::HaUnknown, name, words).because_of(Some(name))
}

/// Runs all checks on one report. The gaps in an incomplete report are no cause for a warning.
fn check_report(case: &Case<'_>, report: HaReport<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for node in case.targets() {
        check_services(case, node.name(), report, &mut reasons);
    }
    reasons.extend(ha_maintenance_warnings(case, report));

    if !report.witness.is_fully_read(Family::Ha) {
        reasons.retain(|reason| reason.answer == Answer::NoGo);
    }
    reasons
}

/// Adds reasons about the node's services.
fn check_services(
    case: &Case<'_>,
    name: &NodeName,
    report: HaReport<'_>,
    reasons: &mut Vec<Reason>,
) {
    if case.request.action == Action::Network {
        reasons.extend(armed_watchdog_warning(case, name, report));
        return;
    }

    let mut here: Vec<(&String, &HaService)> = report.ha.services().collect();
    here.retain(|(_, service)| is_service_on_node(service, name));

    reasons.extend(hanging_shutdown_blocker(case, name, report));
    reasons.extend(queued_command_blocker(case, name, report, &here));
    for (id, service) in here {
        if is_in_transit(service) {
            let (subject, words) = (Element::Service(id.clone()), OnGuests::HaMoves(id, service));
            let reason = Reason::blocker(ReasonKind::ServiceStuck, subject, words);
            let seen = case.evidence(report.witness, Family::Ha, "manager_status");
            reasons.push(reason.sharing(ReasonKind::TaskRuns).seen(seen));
        } else {
            reasons.extend(unmoved_service_reason(case, name, report, id, service));
        }
    }
}

/// Whether an HA service counts as being on this node. One whose node is unknown counts on every
/// node, and a migrating one on both of its nodes.
fn is_service_on_node(service: &HaService, name: &NodeName) -> bool {
    let is_arriving = is_in_transit(service) && service.target.as_ref() == Some(name);
    is_arriving || service.node.as_ref().is_none_or(|node| node == name)
}

/// Returns a reason if HA does nothing for this service when its node goes down.
fn unmoved_service_reason(
    case: &Case<'_>,
    name: &NodeName,
    HaReport { witness, ha }: HaReport<'_>,
    id: &str,
    service: &HaService,
) -> Option<Reason> {
    let subject = Element::Service(id.to_owned());
    if ha.is_disarmed() || ha.is_disarming() {
        let reason = Reason::warning(
            ReasonKind::ServiceMoves,
            subject,
            OnGuests::Disarmed(name, id),
        );
        let seen = case.evidence(witness, Family::Ha, "manager_status: disarm");
        return Some(reason.sharing(ReasonKind::HaMaster).seen(seen));
    }

    (service.state == Some(ServiceState::Error))
        .then(|| Reason::note(ReasonKind::ServiceMoves, subject, Note::InError(id)))
}

/// Warns of other nodes in HA maintenance. Somebody could take them down at any moment.
fn ha_maintenance_warnings(case: &Case<'_>, HaReport { witness, ha }: HaReport<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for (node, state) in ha.manager.iter().flat_map(|manager| &manager.node_status) {
        if *state != HaNodeState::Maintenance || case.is_target(node) {
            continue;
        }

        let seen = case.evidence(witness, Family::Ha, format!("{node}: maintenance"));
        let words = OnMembers::InHaMaintenance(node);
        let reason = Reason::warning(ReasonKind::NodeGoing, node, words);
        reasons.push(reason.because_of(Some(node)).seen(seen));
    }
    reasons
}

fn is_in_transit(service: &HaService) -> bool {
    matches!(
        service.state,
        Some(
            ServiceState::Migrate
                | ServiceState::Relocate
                | ServiceState::Fence
                | ServiceState::Recovery
        )
    )
}

/// Blocks a shutdown that would hang. The node's LRM waits until a master has frozen or moved its
/// services (`work` in PVE/HA/LRM.pm). If HA is disarmed with `freeze`, that has happened; with
/// `ignore`, it never will. A newer LRM does not wait once it is disarmed itself.
fn hanging_shutdown_blocker(
    case: &Case<'_>,
    name: &NodeName,
    HaReport { witness, ha }: HaReport<'_>,
) -> Option<Reason> {
    if ha.manager.as_ref()?.active_services(name) == Some(0) {
        return None;
    }

    let packages = case.node(name).and_then(|node| node.packages());
    if ha
        .lrm
        .get(name)
        .is_some_and(|lrm| lrm.mode == Some(LrmMode::Disarm))
        && packages.and_then(Packages::ha_exits_while_disarmed) == Some(true)
    {
        return None;
    }

    let (words, seen) = if ha.is_disarmed() || ha.is_disarming() {
        (OnGuests::Ignored(name), "manager_status: disarm")
    } else if lacks_master(case.fresh_nodes, ha) {
        (OnGuests::NoMaster, "manager_status is no longer updated")
    } else {
        return None;
    };

    let reason = Reason::blocker(ReasonKind::HaMaster, name, words);
    let seen = case.evidence(witness, Family::Ha, seen);
    Some(reason.sharing(ReasonKind::HaMaster).seen(seen))
}

/// Blocks while an HA command is queued that affects the node or its services.
fn queued_command_blocker(
    case: &Case<'_>,
    name: &NodeName,
    HaReport { witness, ha }: HaReport<'_>,
    here: &[(&String, &HaService)],
) -> Option<Reason> {
    let command = ha
        .commands
        .iter()
        .find(|command| command_affects_node(command, name, here))?;

    let seen = case.evidence(witness, Family::Ha, format!("crm_commands: {command}"));
    let reason = Reason::blocker(ReasonKind::ServiceStuck, name, OnGuests::HaCommand(command));
    Some(reason.sharing(ReasonKind::TaskRuns).seen(seen))
}

/// Whether an HA command affects this node, or one of the services on it.
///
/// A command is a line of words, or JSON for a migration with options (`update_crm_commands` in
/// PVE/HA/Manager.pm). No name contains a quote, so splitting at quotes finds the names in both.
fn command_affects_node(command: &str, name: &NodeName, here: &[(&String, &HaService)]) -> bool {
    let mut words = command.split(|sign: char| sign.is_whitespace() || sign == '"');
    let arms_or_disarms = words.next().is_some_and(|verb| verb.ends_with("arm-ha"));
    if arms_or_disarms && !here.is_empty() {
        return true;
    }

    words.any(|word| word == name.as_str() || here.iter().any(|(id, _)| *id == word))
}

/// Warns of an armed watchdog. A network change moves no service, and can cut the node off.
fn armed_watchdog_warning(
    case: &Case<'_>,
    name: &NodeName,
    HaReport { witness, .. }: HaReport<'_>,
) -> Option<Reason> {
    if case.scene.world().watchdog(name) == Armed::No || super::reload::stays_up(case, name) {
        return None;
    }
    let words = OnGuests::WatchdogArmed(name);
    let seen = case.evidence(witness, Family::Ha, "lrm_status");
    Some(Reason::warning(ReasonKind::WatchdogArmed, name, words).seen(seen))
}

/// Whether HA migrates this running virtual machine before its node goes down. A container restarts
/// when it moves.
pub(super) fn is_migrated_first(case: &Case<'_>, guest: u32) -> bool {
    ha_moves_before_shutdown(case, |id, _| id == format!("vm:{guest}"))
}

/// Whether all witnesses agree that HA moves a matching service before its node goes down. `counts`
/// selects the services by id and node.
pub(super) fn ha_moves_before_shutdown(
    case: &Case<'_>,
    counts: impl Fn(&str, Option<&NodeName>) -> bool,
) -> bool {
    let witnesses = witnesses(case.fresh_nodes);
    let action = case.request.action;
    !witnesses.is_empty()
        && witnesses
            .iter()
            .all(|(_, ha)| migrates_first(ha, action, &counts))
}
