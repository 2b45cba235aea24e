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
    let (mut reached, mut reached_at) = (Instant::now(), Timestamp::now());
    let (mut collector, mut state) = (None, AlertState::Pending);
    let mut due = reached + GONE_AFTER;
    loop {
        sleep(POLL_INTERVAL).await;
        let status = locked(&shared.status).clone();
        let connected = status.connected_to;
        if connected.is_some() || !status.is_enrolled {
            if reached.elapsed() >= VOTES_AFTER {
                let (host, corosync) = (shared.host(), latest_corosync_state(&shared));
                spawn_blocking(move || withdraw(&host, &corosync));
            }
            if state == AlertState::Sent {
                let text = "The collector answers again. Monitoring has resumed.";
                send_alert("the collector is back", text).await;
            }
            (reached, reached_at) = (Instant::now(), Timestamp::now());
            (state, due) = (AlertState::Pending, reached + GONE_AFTER);
            collector = connected.or(collector);
            continue;
        }
        if reached.elapsed() < VOTES_AFTER {
            continue;
        }

        let (host, corosync) = (shared.host(), latest_corosync_state(&shared));
        let gone_for = reached.elapsed();
        let voted = spawn_blocking(move || {
            let is_own_turn = vote(&host, &corosync, state, gone_for, Timestamp::now());
            (is_own_turn, corosync)
        });
        if let Ok((true, corosync)) = voted.await
            && state != AlertState::Sent
            && Instant::now() >= due
        {
            let since = reached_at.strftime("%H:%M UTC").to_string();
            let title = format!("cluster not monitored: no collector since {since}");
            let text = alert_text(collector.as_deref(), &since, &corosync);
            state = send_alert(&title, &text).await;
            due = Instant::now() + RETRY_AFTER;
        }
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
