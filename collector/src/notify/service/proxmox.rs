//! Sends alerts to the targets in Proxmox VE's Datacenter → Notifications. A node of the alert's
//! cluster does that for the collector.

use std::time::Duration;

use facts::proxmox::notification::{
    MAX_TEXT_BYTES, MAX_TITLE_BYTES, Notification, NotificationSeverity,
};
use judge::finding::Severity;
use serde::Deserialize;

use super::row::parse_name;
use crate::notify::own::collector_watch::is_about_collector;
use crate::notify::parts::{PLAIN_BYTES, is_worth_posting, lead_line, plain_lines, title_and_lead};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, NodeCall, OutgoingMessage, Receiver,
    SecretError, sample,
};

/// The statuses of the answer to a [`NodeCall`]. They are modelled on HTTP.
pub(crate) const DELIVERED: u16 = 200;
pub(crate) const UNWANTED: u16 = 204;
pub(crate) const FAILED: u16 = 502;

const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = MAX_TEXT_BYTES - HEADLINE_BYTES - "\n\n".len();
/// The pause after a failure. Each attempt costs a node about a second of processor time.
const AFTER_FAILURE: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct ProxmoxRow {
    #[serde(default = "default_name", deserialize_with = "parse_name")]
    pub(crate) name: String,
}

fn default_name() -> String {
    "proxmox".to_owned()
}

impl Receiver for ProxmoxRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        Ok(Box::new(self.clone()))
    }
}

impl Chat for ProxmoxRow {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let message = sending.message;
        if !is_worth_posting(message) {
            return None;
        }

        let (title, lead) = title_and_lead(message, MAX_TITLE_BYTES, PLAIN_BYTES);
        let mut text = lead_line(lead.as_deref(), HEADLINE_BYTES, PLAIN_BYTES, "\n\n");
        text.push_str(&plain_lines(sending, LINES_BYTES, PLAIN_BYTES));

        // RESOLVED keeps the problem's severity, so that it reaches the same targets.
        let severity = match message.severity {
            Severity::Critical => NotificationSeverity::Error,
            Severity::Warning => NotificationSeverity::Warning,
            Severity::Info => NotificationSeverity::Info,
        };
        let has_cluster = !is_about_collector(message) && message.cluster_id != sample::CLUSTER_ID;
        Some(ChatRequest::Node(NodeCall {
            cluster_id: has_cluster.then(|| message.cluster_id.clone()),
            notification: Notification {
                severity,
                title,
                text,
            },
        }))
    }

    /// Maps the node's answer to a delivery outcome. A test fails if it missed any target.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let why = answer.body.clone();
        let is_test = sending.message.cluster_id == sample::CLUSTER_ID;
        match answer.status {
            DELIVERED if is_test && !why.is_empty() => DeliveryOutcome::Refused {
                why: format!("it reached only some targets: {why}"),
            },
            DELIVERED => DeliveryOutcome::Delivered { receipt: None },
            UNWANTED => DeliveryOutcome::Unwanted { why },
            _ => DeliveryOutcome::Later {
                after: Some(AFTER_FAILURE),
                why,
            },
        }
    }

    /// Returns the minimum time between requests, which stays within the agent's rate limit.
    fn min_request_interval(&self) -> Duration {
        Duration::from_secs(2)
    }

    fn secrets(&self) -> Vec<&str> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use alerts::alert::{Message, MessageKind};

    use super::*;
    use crate::notify::testing::{Try, is_later, message, sending};

    fn proxmox() -> ProxmoxRow {
        ProxmoxRow {
            name: default_name(),
        }
    }

    fn call(message: &Message) -> NodeCall {
        let Some(ChatRequest::Node(call)) = proxmox().request(&sending(message, None)) else {
            panic!("{message:?}");
        };
        call
    }

    #[test]
    fn alert_and_its_end_have_the_same_severity() {
        for kind in [MessageKind::Opened, MessageKind::Over] {
            for (severity, name) in [
                (Severity::Critical, "error"),
                (Severity::Warning, "warning"),
                (Severity::Info, "info"),
            ] {
                let message = Message {
                    severity,
                    ..message(kind)
                };
                assert_eq!(call(&message).notification.severity.name(), name);
            }
        }
    }

    #[test]
    fn alert_stays_in_its_cluster() {
        let mut message = message(MessageKind::Opened);
        assert_eq!(call(&message).cluster_id, None);

        message.cluster_id = "c".to_owned();
        assert_eq!(call(&message).cluster_id.as_deref(), Some("c"));
    }

    #[test]
    fn one_failing_target_fails_a_test_but_repeats_no_alert() {
        let answer = ChatAnswer {
            status: DELIVERED,
            body: "could not notify via target `hook`".to_owned(),
            ..ChatAnswer::default()
        };
        let mut message = message(MessageKind::Opened);
        let outcome = proxmox().read(&sending(&message, None), &answer);
        assert!(matches!(outcome, DeliveryOutcome::Refused { .. }));

        message.cluster_id = "c".to_owned();
        let outcome = proxmox().read(&sending(&message, None), &answer);
        assert_eq!(outcome, DeliveryOutcome::Delivered { receipt: None });
    }

    #[test]
    fn only_a_failure_is_retried() {
        let proxmox = Try::<ProxmoxRow>::new("");
        assert!(is_later(&proxmox.read(MessageKind::Opened, FAILED, "")));
        assert_eq!(
            proxmox.read(MessageKind::Opened, UNWANTED, ""),
            DeliveryOutcome::Unwanted { why: String::new() }
        );
    }
}
