//! Shared wording for the effects of an outage on votes, fencing and guests.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::forecast::{Crash, Effect, Forecaster, GuestForecast, Hindrance};
use crate::prediction::{Prediction, is_overdue, time_of_day};
use crate::text::Text;
use facts::ha::{Armed, Ha};
use facts::journal::Daemon;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::power::PowerState;
use facts::read_error::ReadErrorKind;
use facts::report::Facts as _;
use health::delay::Delay;
use health::element::Element;
use health::state::knet::links_across;
use health::whatif::Certainty;
use health::world::ha::majority_view;
use health::world::membership::{VoteMargin, corosync_failure, lacks_quorum};

use super::Scene;
use health::cluster::FreshNode;

/// The watchdog of a node with HA services expires this long after the node loses quorum.
pub(super) const RESETS_AFTER_MS: u64 = 60_000;
/// A restart or a package upgrade brings corosync back within this time.
pub(super) const RESTARTS_WITHIN_MS: u64 = 15_000;

/// Whether the node is known to run without a corosync process, and not because it shuts down.
pub(super) fn lacks_corosync(node: &FreshNode<'_>) -> bool {
    match corosync_failure(node) {
        Some(ReadErrorKind::Crashed) => true,
        Some(ReadErrorKind::Stopped) => !node.is_shutting_down(),
        _ => false,
    }
}

/// Quotes the reason why the daemon has exited. Returns an empty string if the journal has none.
pub(super) fn quote_exit_reason(node: &FreshNode<'_>, daemon: Daemon) -> String {
    match node
        .journal()
        .and_then(|journal| journal.exit_reason(daemon))
    {
        Some(reason) => format!("the journal of {} says \"{reason}\"", node.name()),
        None => String::new(),
    }
}

/// Whether corosync was stopped so recently that this can be a restart.
pub(super) fn may_be_restarting(node: &FreshNode<'_>) -> bool {
    let stopped_ms = node.node.past.stopped_corosync_ms;
    node.now.is_within(stopped_ms, RESTARTS_WITHIN_MS) && !node.is_shutting_down()
}

/// Delays a finding about a late LRM if the node has just regained quorum or pmxcfs, because the
/// LRM needs time to catch up.
pub(super) fn delay_after_recent_outage(found: Finding, node: &FreshNode<'_>) -> Finding {
    let past = &node.node.past;
    if past.has_returned_within(Delay::LASTING.ms(), node.now) {
        found.delay(Delay::LASTING)
    } else {
        found
    }
}

/// Returns the corosync links between these nodes and all others. Empty without a nodelist.
pub(super) fn corosync_links_of(
    scene: &Scene<'_>,
    nodes: &BTreeSet<NodeName>,
) -> BTreeSet<Element> {
    match scene.world().nodelist() {
        Some(conf) => links_across(conf, nodes),
        None => BTreeSet::new(),
    }
}

/// Returns `7 of 8 votes left, can lose 2 more`, or `None` if no node is quorate.
pub(super) fn describe_votes_left(nodes: &[FreshNode<'_>]) -> Option<String> {
    let votes = VoteMargin::smallest(nodes)?;
    let can_lose = match votes.margin {
        0 => "cannot lose another one".to_owned(),
        margin => format!("can lose {margin} more"),
    };
    Some(format!(
        "{} of {} votes left, {can_lose}",
        votes.total, votes.expected
    ))
}

/// The coming resets of nodes that have lost quorum while their HA watchdog is active.
pub(super) struct Resets<'a> {
    nodes: Vec<&'a FreshNode<'a>>,
    due_unix_ms: i64,
}

impl<'a> Resets<'a> {
    /// Returns `None` if none of these nodes is about to reset.
    pub(super) fn among(
        scene: &Scene<'_>,
        candidates: impl IntoIterator<Item = &'a FreshNode<'a>>,
    ) -> Option<Self> {
        let mut nodes = Vec::new();
        let mut times = Vec::new();
        for node in candidates {
            if let Some(ha) = node.ha()
                && node.watchdog() == Armed::Yes
                && has_lost_quorum_since_boot(node, ha)
                && let Some(due_ms) = reset_unix_ms(node, ha)
                && due_ms >= scene.now.unix_ms
            {
                nodes.push(node);
                times.push(due_ms);
            }
        }

        let due_unix_ms = times.into_iter().min()?;
        Some(Self { nodes, due_unix_ms })
    }

    /// Returns the clause `pve-01..03 will reset themselves at about 03:13:05 UTC`.
    pub(super) fn clause(&self) -> String {
        let names = listed(self.nodes.iter().map(|node| node.name()));
        let whom = match self.nodes.len() {
            1 => "itself",
            _ => "themselves",
        };
        let at = time_of_day(self.due_unix_ms);
        format!("{names} will reset {whom} at about {at}")
    }
}

/// Attaches the predicted watchdog resets, if any, to a finding whose detail already names them.
pub(super) fn with_reset_prediction(mut found: Finding, resets: Option<Resets<'_>>) -> Finding {
    if let Some(resets) = resets {
        let without = Text::from(found.text.headline.as_str());
        let prediction = Prediction::new(&resets.nodes, Some(resets.due_unix_ms), without);
        found.prediction = Some(Box::new(prediction));
    }
    found
}

/// Whether the node had quorum in this boot and lost it. If the loss was not observed, an LRM
/// status written since the boot proves the earlier quorum.
fn has_lost_quorum_since_boot(node: &FreshNode<'_>, ha: &Ha) -> bool {
    if node.node.past.lost_quorum_ms.is_some() {
        return true;
    }

    let written_at = ha.lrm.get(node.name()).and_then(|lrm| lrm.timestamp);
    let booted_at = node.power().and_then(|power| power.booted_at);
    lacks_quorum(node) && booted_at.is_some() && written_at > booted_at
}

/// Returns when the watchdog resets the node, by the collector's wall clock.
///
/// The LRM updates the watchdog and its status together, and only with quorum. The status is the
/// fallback if the collector did not see the loss.
pub(super) fn reset_unix_ms(node: &FreshNode<'_>, ha: &Ha) -> Option<i64> {
    let lost_unix_ms = match node.node.past.lost_quorum_ms {
        Some(lost_ms) => {
            let ago_ms = node.now.mono_ms.saturating_sub(lost_ms);
            node.now.unix_ms.saturating_sub_unsigned(ago_ms)
        }
        None => {
            let written_ms = ha.lrm.get(node.name())?.timestamp?.as_millisecond();
            written_ms.saturating_sub(node.node.seen.skew_ms.unwrap_or_default())
        }
    };
    Some(lost_unix_ms.saturating_add_unsigned(RESETS_AFTER_MS))
}

/// Forecasts the HA guests that are still assigned to the lost nodes, from their last reports. They
/// compete for the same nodes, so they are simulated together. Empty while no node has quorum.
pub(super) fn forecast_guests_of(
    scene: &Scene<'_>,
    lost: BTreeSet<NodeName>,
) -> Vec<GuestForecast> {
    let reporting = Vec::from_iter(scene.nodes());
    let Some((name, ha)) = majority_view(&reporting).filter(|(_, ha)| ha.has_services()) else {
        return Vec::new();
    };
    let Some(witness) = scene.node(name) else {
        return Vec::new();
    };

    let mut nodes = reporting.clone();
    for name in &lost {
        if scene.node(name).is_none()
            && let Some(node) = scene.cluster.nodes.get(name)
        {
            nodes.push(FreshNode { node, ..witness });
        }
    }

    let crash = Crash {
        survivors: ha.nodes().filter(|name| !lost.contains(*name)).collect(),
        nodes: lost,
        quorum: Certainty::Yes,
        lost: BTreeSet::new(),
        at_risk: BTreeSet::new(),
    };
    let mut guests = Forecaster::with_witness(scene, &nodes, Some(&witness)).after(&crash);
    guests.retain(|guest| guest.effect != Effect::StaysDown(Hindrance::Unmanaged));
    for guest in &mut guests {
        // The replica has aged since the crash, but no more data is lost.
        guest.replica_age_ms = None;
    }
    guests
}

/// Marks the finding as a coming watchdog reset, so that a maintenance on the node does not
/// suppress its alert. Does nothing if the node is booting or shutting down.
///
/// A reset costs the cluster a vote that the maintenance has not given up yet.
pub(super) fn mark_as_fencing(found: Finding, node: &FreshNode<'_>) -> Finding {
    match node.power().map(|power| power.state) {
        Some(PowerState::Booting | PowerState::ShuttingDown) => found,
        _ => found.with_symptoms([Element::Node(node.name().clone()), Element::Margin]),
    }
}

/// Replaces the text of a finding by a reset `seconds` after the given time:
/// `pve-03 resets itself at about 03:13:05 UTC`. Does nothing if that time has passed, or belongs to
/// an earlier boot.
pub(super) fn with_reset_countdown(
    mut found: Finding,
    node: &FreshNode<'_>,
    (since_unix_ms, seconds): (Option<i64>, i64),
    detail: &str,
) -> Finding {
    let booted_at = node.power().and_then(|power| power.booted_at);
    let due_unix_ms = since_unix_ms.map(|since_ms| since_ms.saturating_add(seconds * 1_000));

    let name = node.name();
    let headline = match due_unix_ms {
        None => format!("{name} resets itself within {seconds} s"),
        Some(due_ms) if is_overdue(due_ms, node.now.unix_ms) => return found,
        Some(_) if booted_at.map(jiff::Timestamp::as_millisecond) > since_unix_ms => return found,
        Some(due_ms) => format!("{name} resets itself at about {}", time_of_day(due_ms)),
    };

    let without = std::mem::replace(&mut found.text, Text::new(headline, detail));
    found.prediction = Some(Box::new(Prediction::new(&[node], due_unix_ms, without)));
    found
}

#[cfg(test)]
mod tests {
    use health::cluster::ha_testing::with_ha;
    use jiff::Timestamp;

    use super::*;
    use crate::testing::{ClusterFixture, value};

    /// Returns a cluster in which pve-03 has just lost quorum, a minute after its boot.
    fn without_quorum() -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        set_boot(&mut fixture, 60_000);
        fixture.edit("pve-03", |report| {
            value(&mut report.corosync).quorate = Some(false)
        });
        fixture
    }

    fn set_boot(fixture: &mut ClusterFixture, ago_ms: i64) {
        let at = Timestamp::from_millisecond(fixture.now.unix_ms - ago_ms).ok();
        fixture.edit("pve-03", |report| value(&mut report.power).booted_at = at);
    }

    fn left_ms(fixture: &ClusterFixture) -> Option<i64> {
        let scene = fixture.scene();
        let nodes = Vec::from_iter(scene.nodes());
        let resets = Resets::among(&scene, &nodes)?;

        assert_eq!(resets.nodes.len(), 1);
        Some(resets.due_unix_ms - scene.now.unix_ms)
    }

    #[test]
    fn reset_is_due_a_minute_after_the_loss() {
        let mut fixture = without_quorum();
        assert_eq!(left_ms(&fixture), Some(60_000));
        assert_eq!(left_ms(fixture.advance_s(20)), Some(40_000));
        assert_eq!(left_ms(fixture.advance_s(41)), None);
    }

    #[test]
    fn reset_is_predicted_without_history_until_the_node_boots() {
        let mut fixture = without_quorum();
        fixture.advance_s(20).restart_collector();
        assert_eq!(left_ms(&fixture), Some(40_000));

        set_boot(&mut fixture, 5_000);
        assert_eq!(left_ms(&fixture), None);
    }
}
