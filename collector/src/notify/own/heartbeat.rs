//! The dead man's switch: a URL that is requested periodically while the collector is healthy.
//!
//! The service at that URL raises an alarm when the requests stop, which a dead collector cannot
//! do.

use std::time::Duration;

use facts::text::error_chain;
use health::cluster::ConnectionState;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::self_check::SelfCheck;
use crate::cluster::keeper::view::ClusterView;
use crate::notify::{ChatRequest, HttpRequest, Secret, SecretError, SecretText, Transport};
use crate::process::systemd::check_responsive;

/// The URL and interval of the heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct Heartbeat {
    pub(crate) url: Secret,
    pub(crate) every: Duration,
}

impl Heartbeat {
    pub(crate) fn reveal_url(&self) -> Result<SecretText, SecretError> {
        self.url.reveal("alerts", "heartbeat_url")
    }

    /// Sends heartbeats until the future is dropped.
    pub(crate) async fn run(self, check: &SelfCheck, transport: &Transport) {
        let mut pace = interval(self.every);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut logged_reason = None;
        loop {
            pace.tick().await;
            let why = match reason_to_pause(check).await {
                Some(why) => Some(format!("heartbeat paused: {why}")),
                None => {
                    let failure = self.send_heartbeat(transport).await.err();
                    failure.map(|why| format!("heartbeat failed: {why}"))
                }
            };
            if why != logged_reason {
                match &why {
                    Some(why) => tracing::error!("{why}"),
                    None => tracing::info!("heartbeat resumed"),
                }
            }
            logged_reason = why;
        }
    }

    async fn send_heartbeat(&self, transport: &Transport) -> Result<(), String> {
        // The URL is read for each call, so an unreadable one stops only the heartbeat.
        let heartbeat = self.clone();
        let url = spawn_blocking(move || heartbeat.reveal_url()).await;
        let url = url.map_err(|error| error.to_string())?;
        let url = url.map_err(|error| error_chain(&error))?;
        let request = ChatRequest::Http(HttpRequest {
            method: "GET",
            url: url.get().to_owned(),
            headers: Vec::new(),
            body: String::new(),
        });
        match transport.send(&request).await?.status {
            200..300 => Ok(()),
            status => Err(format!("answered {status}")),
        }
    }
}

/// Returns the reason why a critical fault might not be reported, if there is one.
async fn reason_to_pause(check: &SelfCheck) -> Option<String> {
    let (views, policy) = (check.keepers.views().await, check.policy());
    if let Some(why) = check.store_error(&views) {
        return Some(format!("cannot use the store: {why}"));
    }
    if policy.receivers.is_empty() {
        return Some("no receiver is configured".to_owned());
    }
    for (name, failure) in check.health.failures() {
        if failure.is_lasting() {
            return Some(format!("alerts do not reach receiver {name}"));
        }
    }
    if let Err(hang) = check_responsive(check.keepers.all().await).await {
        return Some(hang.to_string());
    }

    for view in &views {
        let name = &view.name;
        if !view.sends_alerts() {
            return Some(format!("another collector has taken over cluster {name}"));
        }
        if !policy.routes_quorum_loss([name, view.cluster.as_str()]) {
            return Some(format!("no route sends a loss of quorum in cluster {name}"));
        }
        if has_no_connected_node(view) {
            return Some(format!("no agent of cluster {name} reports"));
        }
    }
    None
}

/// Whether the cluster has enrolled nodes but none of them is connected.
fn has_no_connected_node(view: &ClusterView) -> bool {
    let enrolled: Vec<ConnectionState> = view
        .nodes
        .values()
        .map(|node| node.connection)
        .filter(|connection| *connection != ConnectionState::Revoked)
        .collect();
    !enrolled.is_empty() && !enrolled.contains(&ConnectionState::Connected)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use alerts::alert::Policy;
    use facts::name::identity::ClusterId;
    use health::element::pattern::Pattern;
    use tokio::sync::watch;

    use super::*;
    use crate::cluster::keeper::CollectorRole;
    use crate::cluster::registry::keepers::Keepers;
    use crate::notify::health::RECEIVER_RESTART;
    use crate::notify::testing::policy;
    use crate::store::ledger::testing::Memory;

    #[tokio::test(start_paused = true)]
    async fn pauses_whenever_alerts_cannot_be_sent() {
        let role = CollectorRole {
            collector: "collector".to_owned(),
            epoch: 1,
            member_epoch: None,
        };
        let (can_write, routes) = (watch::Sender::new(true), watch::Sender::default());
        let check = SelfCheck {
            keepers: Arc::new(Keepers::new(Arc::new(Memory::new()), "0", 7, role)),
            health: Arc::default(),
            can_write: can_write.subscribe(),
            has_reload_failed: watch::channel(false).1,
            has_ignored_settings: false,
            policy: routes.subscribe(),
        };
        let cluster = ClusterId::new("00000000-0000-4000-8000-000000000001").unwrap();
        let keeper = check.keepers.keeper(&cluster).await.unwrap();
        keeper.set_name("pve".to_owned()).await;
        let reason = async || reason_to_pause(&check).await.unwrap_or_default();
        let set = |policy: Policy| routes.send_replace(Arc::new(policy));
        assert_eq!(reason().await, "no receiver is configured");
        set(policy(&["ops"]));
        check.health.set_receivers([("ops", "webhook")]);
        assert_eq!(reason().await, "");

        check.health.record_disabled("ops", "no secret");
        assert_eq!(reason().await, "alerts do not reach receiver ops");
        check.health.record_opened("ops");
        check.health.record_failure("ops", "answered 503", false);
        assert_eq!(reason().await, "");
        // Only the monotonic clock advances here.
        tokio::time::sleep(RECEIVER_RESTART).await;
        assert_eq!(reason().await, "alerts do not reach receiver ops");
        check.health.record_delivery("ops");

        let mut misspelt = policy(&["ops"]);
        misspelt.routes[0].clusters = vec![Pattern::new("pev").unwrap()];
        set(misspelt);
        assert!(reason().await.starts_with("no route sends"));
        set(policy(&["ops"]));

        can_write.send_replace(false);
        assert!(reason().await.starts_with("cannot use the store"));
        can_write.send_replace(true);
        assert_eq!(reason().await, "");
    }
}
