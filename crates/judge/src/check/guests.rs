//! Says what happens to the targets' guests, and whether one of them holds up the shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use super::case::{Case, Evacuation};
use super::verdict::Reason;
use super::witnesses::merge_witness_reasons;
use crate::finding::text::Text;
use crate::forecast::placement::{
    Cause, Fate, GuestOutcome, Impact, Obstacle, Placement, Transfer, unknown_settings,
};
use crate::request::Action;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::{NodeName, first_few};
use facts::proxmox::guests::Guest;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state;

/// The maximum number of guests that a headline names.
const MAX_IN_HEADLINE: usize = 3;
/// The maximum number of guests in one list.
const MAX_LISTED: usize = 20;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let mut results = Vec::new();
    for (
        rank,
        Evacuation {
            witnesses,
            outcomes,
        },
    ) in case.evacuations().iter().enumerate()
    {
        let Some(witness) = witnesses.first().and_then(|name| case.node(name)) else {
            continue;
        };
        if rank == 0 && !case.has_stranded_target() {
            reasons.extend(fate_notes(case, outcomes));
            reasons.extend(unmovable_guests_note(case, witness));
        }

        let mut found = obstacle_reasons(case, outcomes);
        found.extend(super::unproven::unproven_path_reasons(case, outcomes));
        found.extend(unknown_ha_settings_warning(case, witness));
        // The gaps in an incomplete report are no cause for a warning.
        if witness.ha().is_some() && !witness.is_fully_read(Family::Ha) {
            found.retain(|reason| reason.answer == Answer::NoGo);
        }
        results.extend(witnesses.iter().map(|name| (name, found.clone())));
    }
    reasons.extend(merge_witness_reasons(results));
}

/// Warns if HA's configuration for a target's guest has a setting that the simulation ignores.
fn unknown_ha_settings_warning(case: &Case<'_>, witness: &FreshNode<'_>) -> Option<Reason> {
    let settings = unknown_settings(witness.ha()?, &case.request.nodes);
    if settings.is_empty() {
        return None;
    }

    let services = BTreeSet::from_iter(settings.values().flatten().copied());
    let services = first_few(services, MAX_IN_HEADLINE);
    let quotes = first_few(settings.keys(), MAX_LISTED);

    let text = Text::new(
        format!("HA might treat {services} differently"),
        format!("Quorate does not know {quotes}"),
    );
    let reason = Reason::warning(ReasonKind::HaSettingUnknown, case.subject(), text)
        .seen(case.evidence(witness, Family::Ha, quotes))
        .remedy(
            "Check what the setting does, or move these guests first. A newer Quorate may know it.",
        );
    Some(reason)
}

/// Returns the kind of a fate's note, and its words for one guest and for several.
fn fate_wording(fate: Fate, action: Action) -> Option<(ReasonKind, &'static str, &'static str)> {
    use ReasonKind::{GuestsFrozen, GuestsMove, GuestsRelocate, GuestsRestart, GuestsStop};
    Some(match fate {
        Fate::Moves(Transfer::Live) => (GuestsMove, "moves by HA", "move by HA"),
        Fate::Moves(Transfer::Recovery) if action != Action::Shutdown => (
            GuestsRelocate,
            "restarts on another node unless its own is back first",
            "restart on other nodes unless their own is back first",
        ),
        Fate::Moves(_) => (
            GuestsRelocate,
            "restarts on another node",
            "restart on other nodes",
        ),
        Fate::Frozen => (
            GuestsFrozen,
            "stays down until its node is back",
            "stay down until their node is back",
        ),
        Fate::StartsAtBoot => (
            GuestsRestart,
            "stops and starts again at boot",
            "stop and start again at boot",
        ),
        Fate::StaysOff => (
            GuestsStop,
            "stops and will not start again by itself",
            "stop and will not start again by themselves",
        ),
        Fate::Unknown => (
            GuestsStop,
            "stops and might not start again",
            "stop and might not start again",
        ),
        Fate::Stuck | Fate::Fails(_) => return None,
    })
}

/// Returns a note for each fate, which counts the guests that nothing stands in the way of.
fn fate_notes(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let mut groups: BTreeMap<_, BTreeMap<Option<&NodeName>, Vec<&state::Guest>>> = BTreeMap::new();
    for outcome in outcomes.iter().filter(|outcome| outcome.obstacle.is_none()) {
        let Some(words) = fate_wording(outcome.fate, case.request.action) else {
            continue;
        };
        let by_node = groups.entry(words).or_default();
        by_node
            .entry(outcome.destination.as_ref())
            .or_default()
            .push(&outcome.guest);
    }

    groups
        .into_iter()
        .map(|(words, by_node)| fate_note(case, words, &by_node))
        .collect()
}

/// Builds the note for the guests of one fate, which are grouped by their destination.
fn fate_note(
    case: &Case<'_>,
    (kind, singular, plural): (ReasonKind, &str, &str),
    by_node: &BTreeMap<Option<&NodeName>, Vec<&state::Guest>>,
) -> Reason {
    let mut lists = Vec::new();
    for (destination, guests) in by_node {
        let names = first_few(guests, MAX_LISTED);
        lists.push(match destination {
            Some(to) => format!("{names} to {to}"),
            None => names,
        });
    }

    let all = Vec::from_iter(by_node.values().flatten().copied());
    let verb = if all.len() == 1 { singular } else { plural };
    let what = format!("{} {verb}", all.len());
    let text: Text = match kind {
        ReasonKind::GuestsMove => what.into(),
        // Somebody has to start each of these.
        ReasonKind::GuestsStop => Text::from_clauses(what, lists.clone()),
        _ => Text::new(what, first_few(all, MAX_IN_HEADLINE)),
    };

    let seen = case
        .targets()
        .find_map(|node| case.evidence(node, Family::Guests, lists.join("; ")));
    let note = Reason::note(kind, case.subject(), text).seen(seen);
    if kind != ReasonKind::GuestsFrozen {
        return note;
    }
    note.remedy(
        "HA does not move them. To keep them running, first run `ha-manager crm-command node-maintenance enable NODE`.",
    )
}

/// Before a node is switched off, names the guests without HA that no migration can move.
fn unmovable_guests_note(case: &Case<'_>, witness: &FreshNode<'_>) -> Option<Reason> {
    if case.request.action != Action::Shutdown {
        return None;
    }

    let placement = &Placement::new(case.scene, &case.fresh_nodes, witness);
    let mut tied = Vec::new();
    for from in case.targets() {
        for guest in placement.unmanaged(from) {
            if let Some(obstacle) = obstacle_on_all_others(case, placement, from, guest) {
                tied.push((state::Guest::new(from.name(), guest).to_string(), obstacle));
            }
        }
    }
    let ((name, obstacle), others) = tied.split_first()?;

    let text = Text::new(
        format!("{} cannot migrate to any other node", tied.len()),
        format!("{name}, because {obstacle}"),
    );
    let text = append_other_guests(text, others.iter().map(|(name, _)| name.as_str()));
    Some(Reason::note(ReasonKind::GuestsTied, case.subject(), text))
}

/// Returns the obstacle on the first remaining node, if each of them has a certain one.
fn obstacle_on_all_others(
    case: &Case<'_>,
    placement: &Placement<'_>,
    from: &FreshNode<'_>,
    guest: &Guest,
) -> Option<Obstacle> {
    let mut first = None;
    for to in case.others() {
        let obstacle = placement.obstacle(from, guest, to.name(), Transfer::of(guest))?;
        if obstacle.impact <= Impact::Possible {
            return None;
        }
        first = first.or(Some(obstacle));
    }
    first
}

fn append_other_guests<'a>(text: Text, others: impl ExactSizeIterator<Item = &'a str>) -> Text {
    match others.len() {
        0 => text,
        _ => text.and(&format!("likewise {}", first_few(others, MAX_LISTED))),
    }
}

/// Returns one reason for all guests with the same fate and the same kind of obstacle.
fn obstacle_reasons(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let mut groups: Vec<(_, Reason, Vec<String>)> = Vec::new();
    for outcome in outcomes {
        let Some(obstacle) = &outcome.obstacle else {
            continue;
        };
        let cause = &obstacle.cause;
        let need = cause.purpose().map(|purpose| (&obstacle.node, purpose));
        let key = (outcome.fate, discriminant(cause), need);
        match groups.iter_mut().find(|(known, ..)| *known == key) {
            Some((_, _, others)) => others.push(outcome.guest.to_string()),
            None => groups.push((key, obstacle_reason(case, outcome, obstacle), Vec::new())),
        }
    }

    let mut reasons = Vec::new();
    for (_, mut reason, others) in groups {
        reason.text = append_other_guests(reason.text, others.iter().map(String::as_str));
        let subject = reason.subject.clone();
        reasons.push(case.with_cause(reason, |found, _| {
            matches!(subject, Element::Need(..)) && found.elements().any(|own| *own == subject)
        }));
    }
    reasons
}

/// Returns the answer and the headline for a guest with an obstacle.
fn judge_obstacle(action: Action, outcome: &GuestOutcome, obstacle: &Obstacle) -> (Answer, String) {
    let guest = &outcome.guest;
    let (node, destination) = (&guest.node, outcome.destination_name());
    let (to, purpose) = (&obstacle.node, obstacle.cause.purpose());

    match outcome.fate {
        Fate::Stuck => (
            Answer::NoGo,
            format!("the shutdown would hang, because {guest} cannot leave {node}"),
        ),
        Fate::Fails(None) => (Answer::NoGo, format!("{guest} would not start again")),
        Fate::Fails(_) if purpose.is_some() => (
            Answer::NoGo,
            format!("HA would move {guest} to {destination}"),
        ),
        // A node that reboots can be back before HA takes its services over.
        Fate::Fails(Some(Transfer::Recovery)) if action != Action::Shutdown => (
            Answer::Warn,
            format!("{guest} would not start on {destination}"),
        ),
        Fate::Fails(_) => (
            Answer::NoGo,
            format!("{guest} would not start on {destination}"),
        ),
        Fate::Frozen if obstacle.impact == Impact::Refused => {
            (Answer::Warn, format!("no other node can run {guest}"))
        }
        Fate::Moves(_) => (Answer::Warn, format!("{guest} might not work on {to}")),
        _ => (Answer::Warn, format!("{guest} might not start again")),
    }
}

/// Builds the reason, with its remedy, for a guest that an obstacle keeps from moving or starting.
fn obstacle_reason(case: &Case<'_>, outcome: &GuestOutcome, obstacle: &Obstacle) -> Reason {
    let GuestOutcome {
        id, guest, fate, ..
    } = outcome;
    let (node, to, purpose) = (&guest.node, &obstacle.node, obstacle.cause.purpose());
    let (answer, headline) = judge_obstacle(case.request.action, outcome, obstacle);

    let (kind, subject) = match (purpose, fate) {
        (Some(purpose), _) => (
            ReasonKind::GuestStranded,
            Element::Need(to.clone(), purpose.clone()),
        ),
        (None, Fate::Stuck) => (ReasonKind::ServiceStuck, Element::Service(id.clone())),
        (None, _) => (ReasonKind::FitsNowhere, Element::Service(id.clone())),
    };
    let seen = case
        .node(node)
        .and_then(|node| case.evidence(node, Family::Guests, id.as_str()));
    let mut text = Text::new(headline, obstacle.to_string());
    if *fate == Fate::Moves(Transfer::Live) {
        text = text.and("a failed migration holds up the shutdown");
    }

    let reason = Reason::new(answer, kind, subject, text).seen(seen);
    if to == node && purpose.is_some() {
        return reason.remedy("Enable or repair it, or remove the drive or card from the guest.");
    }
    let stays = to == node && obstacle.impact != Impact::Refused;
    if stays || matches!(obstacle.cause, Cause::MissingFile { .. }) {
        return reason.remedy(obstacle.remedy(guest));
    }

    let stop = format!(
        "Or stop the guest meanwhile: `{}`. Start it afterwards with `--state started`.",
        shell!("ha-manager set {} --state stopped", id)
    );
    reason.remedy_in_steps([obstacle.remedy(guest), stop])
}
