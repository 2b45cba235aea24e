//! The dead man's switch: a URL that is requested periodically while the collector is healthy.
//!
//! The service at that URL raises an alarm when the requests stop, which a dead collector cannot
//! do.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use model::fleet::Hearing;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::health::DeliveryHealth;
use super::{ChatRequest, HttpRequest, SecretText, Transport};
use crate::clusters::keepers::Keepers;
use crate::keeper::view::ClusterView;

/// How long a receiver can fail before the heartbeat stops. Allows for a restart of its service.
const RECEIVER_MAY_FAIL_MS: i64 = 600_000;

/// The URL and interval of the heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct Heartbeat {
    pub(crate) url: SecretText,
    pub(crate) every: Duration,
}

/// The components that must be healthy for a heartbeat to be sent.
pub(super) struct HeartbeatConditions {
    pub(super) keepers: Arc<Keepers>,
    pub(super) transport: Transport,
    pub(super) health: Arc<DeliveryHealth>,
    /// Whether the ledger can be written.
    pub(super) can_write: watch::Receiver<bool>,
}

impl HeartbeatConditions {
    /// Sends heartbeats until the future is dropped.
    pub(super) async fn beat(self, heartbeat: Heartbeat) {
        let mut pace = interval(heartbeat.every);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let request = ChatRequest::Http(HttpRequest {
            method: "GET",
            url: heartbeat.url.get().to_owned(),
            headers: Vec::new(),
            body: String::new(),
        });
        let mut logged_reason = None;
        loop {
            pace.tick().await;
            let why = match self.ailment().await {
                Some(why) => Some(format!("heartbeat paused: {why}")),
                None => self
                    .call(&request)
                    .await
                    .map(|why| format!("heartbeat failed: {why}")),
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

    async fn call(&self, request: &ChatRequest) -> Option<String> {
        match self.transport.carry(request).await {
            Ok(answer) if (200..300).contains(&answer.status) => None,
            Ok(answer) => Some(format!("answered {}", answer.status)),
            Err(why) => Some(why),
        }
    }

    /// Returns the reason to pause the heartbeat, if there is one.
    async fn ailment(&self) -> Option<String> {
        if !*self.can_write.borrow() {
            return Some("cannot write the ledger".to_owned());
        }
        let oldest = Timestamp::now().as_millisecond() - RECEIVER_MAY_FAIL_MS;
        let fails = self
            .health
            .all()
            .into_iter()
            .find(|receiver| (1..oldest).contains(&receiver.failing_since_unix_ms));
        if let Some(receiver) = fails {
            return Some(format!("delivery to receiver {} fails", receiver.name));
        }
        let keepers = self.keepers.all().await;
        let mut views = keepers.iter().map(|(_, keeper)| keeper.view());
        let silent = views.find(|view| has_no_connected_node(view))?;
        Some(format!("no agent of cluster {} reports", silent.name))
    }
}

/// Whether the cluster has enrolled nodes but none of them is connected.
fn has_no_connected_node(view: &ClusterView) -> bool {
    let nodes = view.nodes.values();
    let enrolled: Vec<Hearing> = nodes
        .map(|node| node.hearing)
        .filter(|hearing| *hearing != Hearing::Revoked)
        .collect();
    !enrolled.is_empty() && !enrolled.contains(&Hearing::Connected)
}
