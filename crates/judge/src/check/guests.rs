//! Says what happens to the targets' guests, and whether one of them holds up the shutdown.

use super::words::{Note, OnGuests};
use std::mem::discriminant;

use super::case::Case;
use super::verdict::Reason;
use super::witnesses::merge_witness_reasons;
use crate::finding::merge;
use crate::forecast::placement::{
    Cause, Fate, GuestOutcome, Impact, Obstacle, Placement, Transfer, unknown_settings,
};
use crate::request::Action;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::first_few;
use facts::proxmox::guests::Guest;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::{self, Stake};

/// The maximum number of guests in one list.
const MAX_LISTED: usize = 20;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let mut results = Vec::new();
    for (rank, evacuation) in case.evacuations().iter().enumerate() {
        let (witnesses, outcomes) = (&evacuation.witnesses, &evacuation.outcomes);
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

    let seen = case.evidence(witness, Family::Ha, first_few(settings.keys(), MAX_LISTED));
    let words = OnGuests::UnknownSettings(&settings);
    Some(Reason::warning(ReasonKind::HaSettingUnknown, case.subject(), words).seen(seen))
}

/// Returns a note for each fate, which counts the guests that nothing stands in the way of.
fn fate_notes(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let unhindered = outcomes.iter().filter(|outcome| outcome.obstacle.is_none());
    let mut notes = Vec::new();
    for same in merge::group(unhindered, |first, other| first.fate == other.fate) {
        let Some(fate) = same.first().map(|outcome| outcome.fate) else {
            continue;
        };
        let kind = match fate {
            Fate::Moves(Transfer::Live) => ReasonKind::GuestsMove,
            Fate::Moves(_) => ReasonKind::GuestsRelocate,
            Fate::Frozen => ReasonKind::GuestsFrozen,
            Fate::StartsAtBoot => ReasonKind::GuestsRestart,
            Fate::StaysOff | Fate::Unknown => ReasonKind::GuestsStop,
            Fate::Stuck | Fate::Fails(_) => continue,
        };

        let places = same.iter().map(|outcome| match &outcome.destination {
            Some(to) => format!("{} to {to}", outcome.guest),
            None => outcome.guest.to_string(),
        });
        let places = first_few(places, MAX_LISTED);
        let seen = case
            .targets()
            .find_map(|it| case.evidence(it, Family::Guests, &places));
        let words = Note::Fate(fate, case.request.action, &same);
        notes.push(Reason::note(kind, case.subject(), words).seen(seen));
    }
    notes
}

/// Before a node is switched off, names the guests without HA that no migration can move.
fn unmovable_guests_note(case: &Case<'_>, witness: &FreshNode<'_>) -> Option<Reason> {
    if case.request.action != Action::Shutdown {
        return None;
    }

    let placement = &Placement::new(case.scene, case.fresh_nodes, witness);
    let mut tied = Vec::new();
    for from in case.targets() {
        for guest in placement.unmanaged(from) {
            if let Some(obstacle) = obstacle_on_all_others(case, placement, from, guest) {
                tied.push((state::Guest::new(from.name(), guest), obstacle));
            }
        }
    }
    let (guest, obstacle) = tied.first()?;

    let names = first_few(tied.iter().map(|(guest, _)| guest), MAX_LISTED);
    let note = Reason::note(
        ReasonKind::GuestsTied,
        case.subject(),
        Note::Tied(guest, obstacle, tied.len()),
    );
    Some(note.seen(case.evidence(witness, Family::Guests, names)))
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

/// Returns one reason for all guests with the same fate and the same kind of obstacle.
fn obstacle_reasons(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let hindered = outcomes
        .iter()
        .filter_map(|it| Some((it, it.obstacle.as_ref()?)));
    let groups = merge::group(hindered, |(first, one), (other, another)| {
        let purpose = one.cause.purpose();
        first.fate == other.fate
            && discriminant(&one.cause) == discriminant(&another.cause)
            && purpose == another.cause.purpose()
            && (purpose.is_none() || one.node == another.node)
    });
    groups
        .iter()
        .filter_map(|same| obstacle_reason(case, same))
        .collect()
}

fn obstacle_reason(case: &Case<'_>, same: &[(&GuestOutcome, &Obstacle)]) -> Option<Reason> {
    let (&(outcome, obstacle), others) = same.split_first()?;
    let (to, purpose) = (&obstacle.node, obstacle.cause.purpose());
    let answer = match outcome.fate {
        _ if obstacle.cause == Cause::LoginRuns => Answer::Unknown,
        // A node that reboots can be back before HA takes its services over.
        Fate::Fails(Some(Transfer::Recovery))
            if purpose.is_none() && case.request.action != Action::Shutdown =>
        {
            Answer::Warn
        }
        Fate::Stuck | Fate::Fails(_) => Answer::NoGo,
        _ => Answer::Warn,
    };
    let kind = match (purpose, outcome.fate) {
        _ if obstacle.cause == Cause::LoginRuns => ReasonKind::LoginRuns,
        (Some(_), _) => ReasonKind::GuestStranded,
        (None, Fate::Stuck) => ReasonKind::ServiceStuck,
        (None, _) => ReasonKind::FitsNowhere,
    };
    let subject = match purpose {
        Some(purpose) => Element::Need(to.clone(), purpose.clone()),
        None => Element::Service(outcome.id.clone()),
    };

    let cause = case.cause(|found, stake| {
        let is_at_stake =
            matches!(stake, Stake::Need(name, own) if name == to && Some(own) == purpose);
        purpose.is_some()
            && ((is_at_stake && !found.is_plain_outage)
                || found.elements().any(|it| *it == subject))
    });
    // The guests' configurations are the reading here. Its age would pass for that of a test login.
    let from = case
        .node(&outcome.guest.node)
        .filter(|_| !matches!(obstacle.cause, Cause::Login(_)));
    let names = first_few(same.iter().map(|(outcome, _)| &outcome.guest), MAX_LISTED);
    let seen = from.and_then(|node| case.evidence(node, Family::Guests, names));

    let words = OnGuests::Obstacle(outcome, obstacle, others.len());
    let unread = matches!(obstacle.cause, Cause::Unknown(_)).then_some(to);
    Some(
        Reason::new(answer, kind, subject, words)
            .because_of(unread)
            .caused_by(cause)
            .seen(seen),
    )
}
