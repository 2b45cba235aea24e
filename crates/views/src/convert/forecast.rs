//! Forecasts as messages.

use facts::name::list::listed;
use facts::proxmox::guests::GuestKind;
use health::whatif::{Certainty, Outcome};
use judge::forecast::{Effect, Forecast, GuestForecast};
use proto::v1::{self, GuestEffect};

use super::{FromModel, IntoMessage as _, messages, saturating_u32};

impl FromModel<Forecast> for v1::WhatIfResponse {
    fn from_model(forecast: Forecast) -> Self {
        Self {
            guests: forecast.guests.iter().map(guest_forecast_message).collect(),
            ..forecast.outcome.into_message()
        }
    }
}

/// Converts ranked forecasts. Those with the same effect get the same group number.
pub fn risks(forecasts: &[Forecast]) -> Vec<v1::Risk> {
    let mut risks = Vec::new();
    for forecast in forecasts {
        let group = forecasts
            .iter()
            .position(|first| first.has_same_effect(forecast));

        let outcome = &forecast.outcome;
        let mut consequences = Vec::from_iter(describe_fencing(outcome));
        consequences.extend(outcome.consequences.iter().cloned());

        risks.push(v1::Risk {
            failures: messages(&outcome.failures),
            rank: v1::Rank::from_model(outcome.rank).into(),
            worst: v1::Rank::from_model(outcome.worst).into(),
            premise: outcome.premise.clone(),
            consequences,
            effect_group: saturating_u32(group.unwrap_or_default()),
            guests: saturating_u32(forecast.guests.len()),
        });
    }
    risks
}

/// Says which nodes HA fences, and why: `HA fences pve-03: no quorum without corosync link 1`.
fn describe_fencing(outcome: &Outcome) -> Option<String> {
    let is_certain = outcome.fencing.iter().any(|reset| reset.is_certain);
    let mut nodes = Vec::new();
    for reset in &outcome.fencing {
        if reset.is_certain == is_certain {
            nodes.push(&reset.node);
        }
    }

    let first = *nodes.first()?;
    let mut partitions = outcome.partitions.iter();
    let partition = partitions.find(|partition| partition.nodes.contains(first))?;
    let mut losses = outcome.networks.iter();
    let lost_link = losses.find(|loss| loss.nodes.contains(first));

    let why = match (partition.quorate, lost_link) {
        (Certainty::No, Some(loss)) => format!("no quorum without corosync link {}", loss.link),
        (Certainty::No, None) => format!("no quorum ({})", partition.reason),
        (Certainty::Unknown, _) => partition.reason.clone(),
        (Certainty::Yes, _) => "corosync takes too long to regroup".to_owned(),
    };
    let verb = if is_certain { "fences" } else { "might fence" };
    Some(format!("HA {verb} {}: {why}", listed(nodes)))
}

fn guest_forecast_message(forecast: &GuestForecast) -> v1::GuestForecast {
    let (effect, reason) = match &forecast.effect {
        Effect::Restarts { .. } => (GuestEffect::Restarts, None),
        Effect::StaysDown(why) => (GuestEffect::StaysDown, Some(why)),
        Effect::MightStayDown(why) => (GuestEffect::MightStayDown, Some(why)),
        Effect::MightStop => (GuestEffect::MightStop, None),
        Effect::CutOff { is_certain: true } => (GuestEffect::CutOff, None),
        Effect::CutOff { is_certain: false } => (GuestEffect::MightBeCutOff, None),
    };

    let guest = &forecast.guest;
    let mut message = v1::GuestForecast {
        id: guest.id,
        is_container: guest.kind == GuestKind::Container,
        name: guest.name.clone(),
        node: guest.node.to_string(),
        effect: effect.into(),
        reason: reason.map(ToString::to_string),
        replica_age_ms: forecast.replica_age_ms.map(|ms| ms.max(0).unsigned_abs()),
        ..v1::GuestForecast::default()
    };
    if let Effect::Restarts { on, within_s } = &forecast.effect {
        message.destination = on.as_ref().map(ToString::to_string);
        message.restart_within_s = Some(*within_s);
    }
    message
}
