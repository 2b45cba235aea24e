//! Monitors the collector: if none is reachable for two minutes, one node of the cluster sends an
//! alert through Proxmox VE's notification system.

use std::time::Duration;

use facts::corosync::Corosync;
use facts::notification::{Notification, NotificationOutcome, NotificationSeverity};
use facts::report::{Fact, Family};
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::context::UplinkContext;
use super::outage_votes::{AlertState, vote, withdraw};
use crate::lock::locked;
use crate::notify;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long the collector must be unreachable before an alert is sent. It allows for an update or a
/// move of the collector.
const GONE_AFTER: Duration = Duration::from_secs(120);
/// How long the collector must be unreachable before this node votes to send an alert. It is shorter
/// than `GONE_AFTER`, so that all nodes vote in time.
const VOTES_AFTER: Duration = Duration::from_secs(60);
/// The pause after a failed alert, in which the next node tries.
const RETRY_AFTER: Duration = Duration::from_secs(120);

/// Checks the connection for as long as the agent runs.
pub(super) async fn watch(shared: UplinkContext) {
    let mut outage = Outage::starting_now();
    let mut collector = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let status = locked(&shared.status).clone();
        let connected = status.connected_to;
        if connected.is_some() || !status.is_enrolled {
            outage.end(&shared).await;
            outage = Outage::starting_now();
            collector = connected.or(collector);
        } else if outage.since.elapsed() >= VOTES_AFTER {
            outage.vote_and_alert(&shared, collector.as_deref()).await;
        }
    }
}

/// The time since the collector was last reached. Each check that finds it starts a new one.
struct Outage {
    since: Instant,
    since_wall_clock: Timestamp,
    alert: AlertState,
    /// The earliest time for the next attempt to send the alert.
    alert_due: Instant,
}

impl Outage {
    fn starting_now() -> Self {
        let since = Instant::now();
        Self {
            since,
            since_wall_clock: Timestamp::now(),
            alert: AlertState::Pending,
            alert_due: since + GONE_AFTER,
        }
    }

    /// Withdraws this node's vote, and sends the all-clear if this node has sent the alert.
    async fn end(&self, shared: &UplinkContext) {
        if self.since.elapsed() >= VOTES_AFTER {
            let (host, corosync) = (shared.host(), latest_corosync_state(shared));
            spawn_blocking(move || withdraw(&host, &corosync));
        }
        if self.alert == AlertState::Sent {
            let text = "The collector answers again. Monitoring has resumed.";
            send_alert("the collector is back", text).await;
        }
    }

    /// Votes for an alert, and sends it if it is due and it is this node's turn.
    async fn vote_and_alert(&mut self, shared: &UplinkContext, collector: Option<&str>) {
        let (host, corosync) = (shared.host(), latest_corosync_state(shared));
        let (state, gone_for) = (self.alert, self.since.elapsed());
        let voted = spawn_blocking(move || {
            let is_own_turn = vote(&host, &corosync, state, gone_for, Timestamp::now());
            (is_own_turn, corosync)
        });
        let Ok((true, corosync)) = voted.await else {
            return;
        };
        if self.alert == AlertState::Sent || Instant::now() < self.alert_due {
            return;
        }

        let since = self.since_wall_clock.strftime("%H:%M UTC").to_string();
        let title = format!("cluster not monitored: no collector since {since}");
        let text = alert_text(collector, &since, &corosync);
        self.alert = send_alert(&title, &text).await;
        self.alert_due = Instant::now() + RETRY_AFTER;
    }
}

/// Returns corosync's latest state, or an empty one if corosync does not answer.
fn latest_corosync_state(shared: &UplinkContext) -> Corosync {
    match shared
        .latest_facts
        .newest(Family::Corosync)
        .as_ref()
        .map(|read| &*read.fact)
    {
        Some(Fact::Corosync(corosync)) => corosync.known().cloned().unwrap_or_default(),
        _ => Corosync::default(),
    }
}

fn alert_text(collector: Option<&str>, since: &str, corosync: &Corosync) -> String {
    let place = collector
        .map(|address| format!(" on {address}"))
        .unwrap_or_default();
    let votes = match corosync.total_votes.zip(corosync.quorum) {
        Some((total, needed)) if total >= needed => {
            format!("The cluster runs: {total} votes, {needed} needed.")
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
    format!(
        "The cluster is not monitored: the collector{place} has not answered since \
         {since}.\n\n{votes}{qdevice}\n\nDo not reboot any node until it is back. On its machine: systemctl \
         status quorate-collector"
    )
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
        let mut corosync = Corosync {
            total_votes: Some(2),
            quorum: Some(2),
            qdevice: Some(qdevice),
            ..Corosync::default()
        };
        expect![[r#"
            The cluster is not monitored: the collector on qdevice-pi:7460 has not answered since 03:02 UTC.

            The cluster runs: 2 votes, 2 needed. The QDevice is gone, too.

            Do not reboot any node until it is back. On its machine: systemctl status quorate-collector"#]]
        .assert_eq(&alert_text(Some("qdevice-pi:7460"), "03:02 UTC", &corosync));
        (corosync.total_votes, corosync.qdevice) = (Some(1), None);
        expect!["The cluster has no quorum: 1 of the 2 votes that it needs."].assert_eq(
            alert_text(None, "03:02 UTC", &corosync)
                .lines()
                .nth(2)
                .unwrap(),
        );
    }
}
