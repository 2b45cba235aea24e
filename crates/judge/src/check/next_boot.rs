//! Checks that each target is up, and that its files, packages and disks let it come back
//! unchanged.

use super::Action;
use super::case::Case;
use super::verdict::Reason;
use super::words::{Gap, Note, OnMembers, OnReturn};
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::network::interfaces::LastApplied;
use facts::report::{Facts as _, Family};
use facts::system::power::PowerState;
use facts::system::units::UnitStart;
use health::cluster::FreshNode;
use health::words::{Words, describe_change};

/// Proof that every target node reports and is running.
#[derive(Debug)]
pub(super) struct ComesBack(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<ComesBack> {
    let before = reasons.len();
    for name in case.silent_targets() {
        reasons.push(silent_target_reason(case, name));
    }
    for node in case.targets() {
        reasons.extend(target_power_state_reason(case, node));
    }
    let is_clear = reasons.len() == before;

    for node in case.targets() {
        reasons.extend(
            premature_reload_reason(case, node).or_else(|| network_change_reason(case, node)),
        );
        reasons.extend(unchecked_edits_note(node));
        reasons.extend(stopped_firewall_warning(case, node));
    }
    super::reload::evaluate(case, reasons);
    reasons.extend(undo_note(case));

    // A request for a switch or a network passes this check, because Quorate cannot know whether it
    // will come back.
    let has_target = !case.request.elements.is_empty() || case.targets().next().is_some();
    (has_target && is_clear).then_some(ComesBack(()))
}

/// A silent target is unknown even if it has no vote. It may only be cut off, and then still runs its
/// guests, and its files can have changed unseen.
fn silent_target_reason(case: &Case<'_>, name: &NodeName) -> Reason {
    let words = match case.is_out(name) {
        true => OnReturn::SilentAndOut(name),
        false => OnReturn::Silent(name),
    };
    let reason = Reason::missing(ReasonKind::TargetSilent, name, words);
    // The problem of a node that is out would not say how to go on.
    reason.because_of((!case.is_out(name)).then_some(name))
}

/// Objects to a target that is booting or shutting down, or does not report whether it is.
fn target_power_state_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, power) = (node.name(), node.power()?);
    let (answer, kind) = match power.state {
        PowerState::Running => return None,
        PowerState::ShutdownScheduled | PowerState::ShuttingDown => {
            (Answer::NoGo, ReasonKind::NodeGoing)
        }
        PowerState::Booting => (Answer::NoGo, ReasonKind::NodeComing),
        PowerState::Unknown => (Answer::Unknown, ReasonKind::ReturnUnknown),
    };

    let words = OnMembers::Power(name, power.state, true);
    let seen = case.evidence(node, Family::Power, power.state.to_string());
    Some(Reason::new(answer, kind, name, words).seen(seen))
}

/// Warns if the node's firewall is stopped now but starts at boot. It is often stopped because its
/// rules do harm.
fn stopped_firewall_warning(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, boot) = (node.name(), node.boot()?);
    let unit = boot.stopped_firewall.as_ref()?;
    let start = boot.units.as_ref().and_then(|all| all.at_boot.get(unit));
    if !case.request.action.stops_guests() || start.is_some_and(|start| *start != UnitStart::Starts)
    {
        return None;
    }

    let words = OnReturn::FirewallStarts(name, unit);
    let seen = case.evidence(node, Family::Boot, format!("{unit} does not run"));
    Some(Reason::warning(ReasonKind::BootRisk, name, words).seen(seen))
}

/// Objects to reloading network files that use card names which exist only after the next boot.
fn premature_reload_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let name = node.name();
    let graph = case.scene.cluster.graph(case.scene.now);
    let own = graph.nodes.get(name)?;
    let change = own.change_by_reload.as_ref()?;
    if case.request.action != Action::Network || own.change.as_ref() == Some(change) {
        return None;
    }

    let answer = match change.is_fatal() {
        true => Answer::NoGo,
        false if change.harms.is_empty() => return None,
        false => Answer::Warn,
    };
    let words = OnReturn::CardsRenamedAtBoot(name);
    Some(Reason::new(answer, ReasonKind::NetworkWaits, name, words))
}

/// Judges what applying the node's network files does. Fatal harm is a separate, blocking finding.
fn network_change_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (name, files, world) = (node.name(), node.interfaces()?, &case.health.world);
    let is_pending = files.pending.is_some();

    let (answer, words): (_, Words) = match &world.graph.nodes.get(name)?.change {
        Some(change) if change.is_fatal() => return None,
        Some(change) if change.is_risky(is_pending) => {
            let cuts = case.request.action == Action::Network && change.cuts_off_running_guests();
            (
                if cuts { Answer::NoGo } else { Answer::Warn },
                describe_change(world, node, change)?,
            )
        }
        Some(_) if is_pending => (Answer::Go, Note::HarmlessChange(name).into()),
        None if files.has_change() => (Answer::Warn, OnReturn::UnpredictableEdits(name).into()),
        _ => return None,
    };
    Some(Reason::new(answer, ReasonKind::NetworkWaits, name, words))
}

/// Points to the way back from a network change. A refused change needs it most, if it is overridden.
fn undo_note(case: &Case<'_>) -> Option<Reason> {
    if case.request.action != Action::Network || case.request.nodes.is_empty() {
        return None;
    }

    Some(Reason::note(
        ReasonKind::NetworkUndo,
        case.subject(),
        Note::CanUndo,
    ))
}

/// Notes that an edit may have changed options that are not judged, and nobody knows which.
pub(super) fn unchecked_edits_note(node: &FreshNode<'_>) -> Option<Reason> {
    let current = node.interfaces()?.current.as_ref()?;
    let is_unknown = current.last_applied == LastApplied::Unknown && current.has_unjudged_options();
    is_unknown.then(|| Reason::not_checked(Gap::Edits(node.name())))
}
