//! The dead man's switch: an address that is called while all is well. Whoever answers there says so when the calls stop: a
//! collector that is dead cannot.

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

/// A receiver may be away for so long: its service was restarted.
const RECEIVER_MAY_FAIL_MS: i64 = 600_000;

/// The address of the heartbeat, and its pace.
#[derive(Debug, Clone)]
pub(crate) struct Heartbeat {
    pub(crate) url: SecretText,
    pub(crate) every: Duration,
}

/// The things that must be well for a heartbeat.
pub(super) struct HeartbeatConditions {
    pub(super) keepers: Arc<Keepers>,
    pub(super) transport: Transport,
    pub(super) health: Arc<DeliveryHealth>,
    /// Whether the ledger can be written.
    pub(super) can_write: watch::Receiver<bool>,
}

impl HeartbeatConditions {
    /// Until it is dropped.
    pub(super) async fn beat(self, heartbeat: Heartbeat) {
        let mut pace = interval(heartbeat.every);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let request = ChatRequest::Http(HttpRequest {
            method: "GET",
            url: heartbeat.url.get().to_owned(),
            headers: Vec::new(),
            body: String::new(),
        });
        let mut said = None;
        loop {
            pace.tick().await;
            let why = match self.ailment().await {
                Some(why) => Some(format!("heartbeat paused: {why}")),
                None => self
                    .call(&request)
                    .await
                    .map(|why| format!("heartbeat failed: {why}")),
            };
            if why != said {
                match &why {
                    Some(why) => tracing::error!("{why}"),
                    None => tracing::info!("heartbeat resumed"),
                }
            }
            said = why;
        }
    }

    async fn call(&self, request: &ChatRequest) -> Option<String> {
        match self.transport.carry(request).await {
            Ok(answer) if (200..300).contains(&answer.status) => None,
            Ok(answer) => Some(format!("answered {}", answer.status)),
            Err(why) => Some(why),
        }
    }

    /// Why not all is well.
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
        let silent = views.find(|view| is_out_of_sight(view))?;
        Some(format!("no agent of cluster {} reports", silent.name))
    }
}

/// There are nodes, and none of them is heard.
fn is_out_of_sight(view: &ClusterView) -> bool {
    let nodes = view.nodes.values();
    let enrolled: Vec<Hearing> = nodes
        .map(|node| node.hearing)
        .filter(|hearing| *hearing != Hearing::Revoked)
        .collect();
    !enrolled.is_empty() && !enrolled.contains(&Hearing::Connected)
}
