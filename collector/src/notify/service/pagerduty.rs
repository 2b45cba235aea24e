//! Sends alerts to PagerDuty with a service's integration key.
//!
//! Based on PagerDuty's page "Events API v2: Send an alert event" and its limits: 1,024 characters
//! for a summary, 255 for a `dedup_key`, and 512 KB for an event. An event with the key of an open
//! alert updates that alert and pages nobody. Resolving an alert that is not open does nothing.
//! PagerDuty replies 202 before it processes an event, so the final result is unknown here.

use alerts::alert::MessageKind;
use judge::finding::Severity;
use proto::hex::to_hex;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{parse_name, parse_web_address};
use crate::notify::parts::{
    PLAIN, PLAIN_BYTES, escape_to_fit, format_rfc3339, json_request, plain_lines, set_field,
    valid_link,
};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, outcome_by_status, retry_later,
};

const SUMMARY_CHARS: usize = 1_024;
const KEY_BYTES: usize = 255;
const DETAILS_BYTES: usize = 32_000;
const WORD_BYTES: usize = 512;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct PagerDutyRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    routing_key: Secret,
    /// For accounts in Europe, `https://events.eu.pagerduty.com`.
    #[serde(default = "default_api", deserialize_with = "parse_web_address")]
    api: String,
}

fn default_api() -> String {
    "https://events.pagerduty.com".to_owned()
}

#[derive(Debug)]
struct PagerDuty {
    api: String,
    routing_key: SecretText,
}

impl Receiver for PagerDutyRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        Ok(Box::new(PagerDuty {
            api: self.api.clone(),
            routing_key: self.routing_key.reveal(&self.name, "routing_key")?,
        }))
    }
}

impl Chat for PagerDuty {
    /// Builds the event that triggers or resolves the PagerDuty alert.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let message = sending.message;
        let is_end = match message.kind {
            // Skip these kinds: in PagerDuty they would only add a line to the alert's log.
            MessageKind::Changed | MessageKind::Weekly | MessageKind::Progress => return None,
            MessageKind::Over | MessageKind::Joined | MessageKind::Closed => true,
            MessageKind::Opened
            | MessageKind::Located
            | MessageKind::Worse
            | MessageKind::More
            | MessageKind::Again
            | MessageKind::Reminder => false,
        };

        let mut event = json!({
            "routing_key": self.routing_key.get(),
            "event_action": if is_end { "resolve" } else { "trigger" },
            "dedup_key": dedup_key(sending.thread),
        });
        if !is_end {
            set_field(&mut event, "client", json!("Quorate"));
            set_field(&mut event, "payload", event_payload(sending));
            if let Some(link) = valid_link(message) {
                set_field(&mut event, "client_url", json!(link));
                set_field(
                    &mut event,
                    "links",
                    json!([{"href": link, "text": "the problem"}]),
                );
            }
        }
        Some(json_request(
            "POST",
            format!("{}/v2/enqueue", self.api),
            Vec::new(),
            &event,
        ))
    }

    /// Maps PagerDuty's response to a delivery outcome.
    fn read(&self, _sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        match answer.status {
            // The routing key is in the body, so a wrong key also causes a 400.
            400 if answer.body.contains("routing_key") || answer.body.contains("routing key") => {
                retry_later(answer)
            }
            _ => outcome_by_status(answer),
        }
    }

    fn lists_open_problems(&self) -> bool {
        true
    }

    fn notifies_once_per_thread(&self) -> bool {
        true
    }

    fn secrets(&self) -> Vec<&str> {
        vec![self.routing_key.get()]
    }
}

/// Returns the thread key, or its digest if it is too long. Truncated keys could collide.
fn dedup_key(thread: &str) -> String {
    if thread.len() <= KEY_BYTES {
        return thread.to_owned();
    }
    let digest = ring::digest::digest(&ring::digest::SHA256, thread.as_bytes());
    to_hex(digest.as_ref())
}

fn event_payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let word = |text: &str| escape_to_fit(text, WORD_BYTES, PLAIN_BYTES);
    let lines = plain_lines(sending, DETAILS_BYTES, PLAIN_BYTES);

    // PagerDuty rejects an empty `source`, so use the cluster's id if it has no name.
    let source = if message.cluster.is_empty() {
        &message.cluster_id
    } else {
        &message.cluster
    };
    json!({
        "summary": escape_to_fit(&message.summary(), SUMMARY_CHARS, PLAIN),
        "source": word(source),
        "severity": match message.severity {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
            Severity::Info => "info",
        },
        "timestamp": format_rfc3339(message.at_unix_ms),
        "component": word(&message.subject),
        "group": word(&message.cluster),
        "class": word(&message.rule),
        "custom_details": { "text": lines },
    })
}

#[cfg(test)]
mod tests {
    use crate::notify::testing::{Try, is_later};

    use super::*;

    #[test]
    fn classifies_pagerduty_responses() {
        let ask = Try::<PagerDutyRow>::new("routing_key = '0123456789abcdef0123456789abcdef'");
        assert_eq!(
            ask.read(MessageKind::Opened, 202, "{}"),
            DeliveryOutcome::Delivered { receipt: None }
        );
        let key = r#"{"status":"invalid event","errors":["Length of 'routing_key' is incorrect"]}"#;
        assert!(is_later(&ask.read(MessageKind::Opened, 400, key)));
        let bad = r#"{"status":"invalid event","errors":["'payload.summary' is missing"]}"#;
        assert!(matches!(
            ask.read(MessageKind::Opened, 400, bad),
            DeliveryOutcome::Refused { .. }
        ));
        assert!(is_later(&ask.read(MessageKind::Opened, 429, "")));
    }

    #[test]
    fn long_dedup_keys_stay_distinct() {
        let (one, other) = ("k".repeat(300) + "1", "k".repeat(300) + "2");
        assert_eq!(dedup_key(&one).len(), 64);
        assert_ne!(dedup_key(&one), dedup_key(&other));
    }
}
