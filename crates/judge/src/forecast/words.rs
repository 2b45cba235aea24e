//! The wording of forecasts for guests.

use std::fmt;

use super::{Effect, GuestForecast, RecoveryObstacle};
use crate::finding::merge;
use facts::name::enumerated;
use health::state::Guest;
use health::words::format_duration;

/// The maximum number of clauses about guests in one sentence.
const MAX_CLAUSES: usize = 4;
const MINUTE_MS: i64 = 60_000;

impl fmt::Display for RecoveryObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unmanaged => "not managed by HA",
            Self::Suspended => "HA is disarmed, or the service is frozen or in error",
            Self::NoQuorum => "HA needs quorum",
            Self::NoNodeFound => "HA found no other node",
            Self::SurvivorsAtRisk => "the failure might also hit the other nodes",
            Self::HaStalled => "an HA manager has stopped",
            Self::HaUnknown => "HA's state or one of its settings is unknown",
            Self::Obstacle(obstacle) => return obstacle.fmt(f),
        })
    }
}

/// Summarises the guests that stop, the worst first: `VM 110 "mail" stays down (not managed by HA)`.
pub(crate) fn clauses(guests: &[GuestForecast]) -> Vec<String> {
    let groups = merge::group(stopping_guests(guests), |first, other| {
        first.effect == other.effect || (first.restarts() && other.restarts())
    });

    let mut clauses = Vec::new();
    for group in groups.iter().take(MAX_CLAUSES) {
        let names = Guest::name_some(group.iter().map(|forecast| &forecast.guest));
        clauses.extend(describe_shared_fate(&names, group));
    }

    let more: usize = groups.iter().skip(MAX_CLAUSES).map(Vec::len).sum();
    if more > 0 {
        clauses.push(format!("{more} more would stop too"));
    }
    clauses
}

/// Names every guest that stops, with one sentence for those that share a fate.
pub(super) fn sentences(guests: &[GuestForecast]) -> Vec<String> {
    let groups = merge::group(stopping_guests(guests), |first, other| {
        first.effect == other.effect && first.lost_data_duration() == other.lost_data_duration()
    });

    let mut sentences = Vec::new();
    for group in &groups {
        let names = enumerated(group.iter().map(|forecast| &forecast.guest));
        sentences.extend(describe_shared_fate(&names, group).map(|clause| clause + "."));
    }
    sentences
}

/// Returns the guests that stop or might stop, the worst first. Those that are only cut off are
/// left out, because the clause about their loss names them.
fn stopping_guests(guests: &[GuestForecast]) -> Vec<&GuestForecast> {
    let mut stopping = Vec::from_iter(guests);
    stopping.retain(|guest| !matches!(guest.effect, Effect::CutOff { .. }));
    stopping.sort_by_key(|guest| {
        (
            guest.restarts(),
            !matches!(guest.effect, Effect::StaysDown(_)),
        )
    });
    stopping
}

/// Describes guests with the same forecast in one clause. `None` for guests that are only cut off.
fn describe_shared_fate(names: &str, group: &[&GuestForecast]) -> Option<String> {
    let (first, others) = group.split_first()?;
    let (s, elsewhere) = if others.is_empty() {
        ("s", "another node")
    } else {
        ("", "other nodes")
    };

    // An obstacle is worded for one guest.
    let each = if others.is_empty() || first.effect.obstacle().is_none() {
        ""
    } else {
        "each because "
    };

    let fate = match &first.effect {
        Effect::Restarts { on, within_s } => {
            let is_shared = others.iter().all(|other| other.effect == first.effect);
            let place = match on {
                Some(node) if is_shared => node.as_str(),
                _ => elsewhere,
            };
            format!("restart{s} on {place} within {} min", within_s / 60)
        }
        Effect::StaysDown(why) => format!("stay{s} down ({each}{why})"),
        Effect::MightStayDown(why) => format!("might stay down ({each}{why})"),
        Effect::MightStop => "might be stopped by a reset".to_owned(),
        Effect::CutOff { .. } => return None,
    };

    let oldest = group
        .iter()
        .max_by_key(|forecast| forecast.replica_age_ms)?;
    Some(match oldest.lost_data_duration() {
        Some(span) => format!("{names} {fate}, and lose{s} up to {span} of data"),
        None => format!("{names} {fate}"),
    })
}

impl GuestForecast {
    pub(crate) fn restarts(&self) -> bool {
        matches!(self.effect, Effect::Restarts { .. })
    }

    /// The age of the replica, rounded up to minutes.
    fn lost_data_duration(&self) -> Option<String> {
        Some(format_duration(
            self.replica_age_ms?.max(1).saturating_add(MINUTE_MS - 1),
        ))
    }
}
