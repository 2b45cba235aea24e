//! Monitors the collector: if none is reachable for two minutes, one node of the cluster sends an
//! alert through Proxmox VE's notification system. The collector often runs on a node, so the alert
//! also names the nodes that have gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use facts::corosync::Corosync;
use facts::name::{NodeName, enumerated};
use facts::proxmox::ha::LrmMode;
use facts::proxmox::notification::{Notification, NotificationOutcome, NotificationSeverity};
use facts::report::{Facts as _, Family};
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::context::UplinkContext;
use super::outage_votes::{AlertState, vote, withdraw};
use crate::host::notify;
use crate::probe::network_test::Snapshot;
use crate::process::lock::locked;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long the collector must be unreachable before an alert is sent. It allows for an update or a
/// move of the collector.
const GONE_AFTER: Duration = Duration::from_secs(120);
/// How long the collector must be unreachable before this node votes to send an alert. It is shorter
/// than `GONE_AFTER`, so that all nodes vote in time.
const VOTES_AFTER: Duration = Duration::from_secs(60);
/// The pause after a failed alert, in which the next node tries.
const RETRY_AFTER: Duration = Duration::from_secs(120);
/// A node that was lost this long before the collector has had its alert.
const TOLD_WITHIN: Duration = Duration::from_secs(120);

/// Checks the connection for as long as the agent runs.
pub(super) async fn watch(shared: UplinkContext) {
    let mut outage = Outage::starting_now();
    let mut collector = None;
    let mut lost_since = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let mut view = LocalView::of(&shared);
        lost_since.retain(|node, _| view.lost.contains(node));
        for node in &view.lost {
            lost_since.entry(node.clone()).or_insert_with(Instant::now);
        }

        let status = locked(&shared.status).clone();
        let connected = status.connected_to;
        if connected.is_some() || !status.is_enrolled {
            outage.end(&shared).await;
            outage = Outage::starting_now();
            collector = connected.or(collector);
        } else if outage.since.elapsed() >= VOTES_AFTER {
            let is_told = |since: &Instant| *since + TOLD_WITHIN < outage.since;
            view.lost
                .retain(|node| !lost_since.get(node).is_some_and(is_told));
            outage
                .vote_and_alert(&shared, collector.as_deref(), view)
                .await;
        }
    }
}

/// The cluster as this node sees it.
#[derive(Debug, Default)]
struct LocalView {
    /// It is empty if corosync does not answer.
    corosync: Corosync,
    /// The nodes that have left without a shutdown.
    lost: BTreeSet<NodeName>,
    /// Those whose HA manager has announced a shutdown or a maintenance.
    shut_down: BTreeSet<NodeName>,
}

impl LocalView {
    fn of(shared: &UplinkContext) -> Self {
        let facts = Snapshot::of(
            &shared.latest_facts,
            &[Family::Corosync, Family::Members, Family::Ha],
        );
        let mut view = Self {
            corosync: facts.corosync().cloned().unwrap_or_default(),
            ..Self::default()
        };

        for node in facts.members().iter().flat_map(|members| &members.nodes) {
            // Without corosync, pmxcfs shows every node as offline.
            if node.online != Some(false) || view.corosync.members.is_none() {
                continue;
            }
            let mode = facts
                .ha()
                .and_then(|ha| ha.lrm.get(&node.name)?.mode.as_ref());
            match mode {
                Some(LrmMode::Restart | LrmMode::Shutdown | LrmMode::Maintenance) => {
                    &mut view.shut_down
                }
                _ => &mut view.lost,
            }
            .insert(node.name.clone());
        }
        view
    }
}

/// The time since the collector was last reached. Each check that finds it starts a new one.
struct Outage {
    since: Instant,
    since_wall_clock: Timestamp,
    alert: AlertState,
    /// The earliest time for the next attempt to send the alert.
    alert_due: Instant,
    /// The lost nodes that this node has sent an alert about.
    told: BTreeSet<NodeName>,
}

impl Outage {
    fn starting_now() -> Self {
        let since = Instant::now();
        Self {
            since,
            since_wall_clock: Timestamp::now(),
            alert: AlertState::Pending,
            alert_due: since + GONE_AFTER,
            told: BTreeSet::new(),
        }
    }

    /// Withdraws this node's vote, and sends the all-clear if this node has sent the alert.
    async fn end(&self, shared: &UplinkContext) {
        if self.since.elapsed() >= VOTES_AFTER {
            let (host, corosync) = (shared.host(), LocalView::of(shared).corosync);
            spawn_blocking(move || withdraw(&host, &corosync));
        }
        if self.alert == AlertState::Sent {
            let text = "The collector answers again. Monitoring has resumed.";
            send_alert("the collector is back", text).await;
        }
    }

    /// Votes for an alert, and sends it if it is due and it is this node's turn. The node that has
    /// sent it sends another when a further node is lost.
    async fn vote_and_alert(
        &mut self,
        shared: &UplinkContext,
        collector: Option<&str>,
        view: LocalView,
    ) {
        let (host, state, gone_for) = (shared.host(), self.alert, self.since.elapsed());
        let voted = spawn_blocking(move || {
            let is_own_turn = vote(&host, &view.corosync, state, gone_for, Timestamp::now());
            (is_own_turn, view)
        });
        let Ok((is_own_turn, view)) = voted.await else {
            return;
        };
        let has_news = match self.alert {
            AlertState::Sent => !view.lost.is_subset(&self.told),
            AlertState::Pending | AlertState::Failed => is_own_turn,
        };
        if !has_news || Instant::now() < self.alert_due {
            return;
        }

        let since = self
            .since_wall_clock
            .to_zoned_datetime(jiff::tz::TimeZone::system());
        let since = since.strftime("%R %Z").to_string();
        let outcome = send_alert(
            &alert_title(&since, &view),
            &alert_text(collector, &since, &view),
        )
        .await;
        if outcome == AlertState::Sent {
            self.told.extend(view.lost);
        }
        if self.alert != AlertState::Sent {
            self.alert = outcome;
        }
        self.alert_due = Instant::now() + RETRY_AFTER;
    }
}

fn alert_title(since: &str, view: &LocalView) -> String {
    match view.lost.is_empty() {
        true => format!("cluster not monitored: no collector since {since}"),
        false => format!(
            "CRITICAL {} down or cut off, and no collector since {since}",
            listed_with_verb(&view.lost)
        ),
    }
}

fn listed_with_verb(nodes: &BTreeSet<NodeName>) -> String {
    let verb = if nodes.len() == 1 { "is" } else { "are" };
    format!("{} {verb}", enumerated(nodes))
}

fn alert_text(collector: Option<&str>, since: &str, view: &LocalView) -> String {
    let mut paragraphs = Vec::new();
    if !view.lost.is_empty() {
        paragraphs.push(format!(
            "{} down or cut off. Guests there are probably down, until HA restarts them or the node is back. \
             Check power, console and cables.",
            listed_with_verb(&view.lost)
        ));
    }
    if !view.shut_down.is_empty() {
        paragraphs.push(format!(
            "{} not back from a shutdown.",
            listed_with_verb(&view.shut_down)
        ));
    }

    let place = collector
        .map(|address| format!(" on {address}"))
        .unwrap_or_default();
    paragraphs.push(format!(
        "The cluster is not monitored: the collector{place} has not answered since {since}."
    ));

    let corosync = &view.corosync;
    let votes = match corosync.total_votes.zip(corosync.quorum) {
        Some((total, needed)) if total >= needed => {
            format!("The cluster has quorum: {total} votes, {needed} needed.")
        }
        Some((total, needed)) => {
            format!("The cluster has no quorum: {total} of the {needed} votes that it needs.")
        }
        None => "Corosync does not answer on this node.".to_owned(),
    };
    let qdevice = match corosync.qdevice.as_ref().and_then(|qdevice| qdevice.votes) {
        Some(0) => " The QDevice is gone, too.",
        Some(_) => " The QDevice votes.",
        None => "",
    };
    paragraphs.push(votes + qdevice);

    let fix = "Do not reboot any node until the collector is back. On its machine: systemctl status quorate-collector";
    paragraphs.push(fix.to_owned());
    paragraphs.join("\n\n")
}

/// Sends an alert, and logs the result. The all-clear has the same severity, so that it reaches the
/// same targets.
async fn send_alert(title: &str, text: &str) -> AlertState {
    let notification = Notification {
        severity: NotificationSeverity::Error,
        title: format!("Quorate: {title}"),
        text: text.to_owned(),
    };
    let result = match notify::send(&notification).await {
        Ok(NotificationOutcome::Delivered { .. }) => "sent a notification",
        Ok(NotificationOutcome::Unmatched) => "no matcher of Proxmox VE sends this to a target",
        Ok(NotificationOutcome::Unsupported) => {
            tracing::warn!("{title}; notifications need Proxmox VE 8.2.3 or newer");
            return AlertState::Failed;
        }
        Err(error) => {
            let why = error_chain(&error);
            tracing::warn!("{title}; cannot send a notification: {why}");
            return AlertState::Failed;
        }
    };
    tracing::warn!("{title}; {result}");
    AlertState::Sent
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn outage_alert_contains_cluster_state_and_advice() {
        let qdevice = facts::corosync::Qdevice {
            votes: Some(0),
            votes_if_cast: Some(1),
            flags: None,
        };
        let mut view = LocalView::default();
        (view.corosync.total_votes, view.corosync.quorum) = (Some(2), Some(2));
        view.corosync.qdevice = Some(qdevice);
        expect![[r#"
            The cluster is not monitored: the collector on qdevice-pi:7460 has not answered since 03:02 UTC.

            The cluster has quorum: 2 votes, 2 needed. The QDevice is gone, too.

            Do not reboot any node until the collector is back. On its machine: systemctl status quorate-collector"#]].assert_eq(&alert_text(Some("qdevice-pi:7460"), "03:02 UTC", &view));

        (view.corosync.total_votes, view.corosync.qdevice) = (Some(1), None);
        view.lost.insert(NodeName::new("pve-05").unwrap());
        expect!["CRITICAL pve-05 is down or cut off, and no collector since 03:02 UTC"]
            .assert_eq(&alert_title("03:02 UTC", &view));
        expect![[r#"
            pve-05 is down or cut off. Guests there are probably down, until HA restarts them or the node is back. Check power, console and cables.

            The cluster is not monitored: the collector has not answered since 03:02 UTC.

            The cluster has no quorum: 1 of the 2 votes that it needs.

            Do not reboot any node until the collector is back. On its machine: systemctl status quorate-collector"#]].assert_eq(&alert_text(None, "03:02 UTC", &view));
    }
}
