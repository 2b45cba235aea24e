//! Sends alerts to Discord through a channel's webhook.
//!
//! Based on Discord's pages "Webhook resource" (Execute Webhook, Edit Webhook Message), "Message
//! resource" (embed limits) and "Rate limits". The limits in characters are: content 2,000, title
//! 256, description 4,096, 25 fields of 256 and 1,024, and 6,000 for all embeds together. With
//! `wait=true` the response contains the message id. A webhook cannot reply to a message.
//! `allowed_mentions` is empty, so nobody is mentioned.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{SecretUrl, parse_name};
use crate::notify::parts::{
    MARKDOWN, SendMode, Tone, delivered_outcome, encode_path_segment, escape_to_fit, joined_lines,
    json_at, json_body, json_request, json_seconds, send_mode, set_field, valid_link,
};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    outcome_by_status, retry_after, retry_later,
};

const CONTENT_CHARS: usize = 1_900;
/// The length limit for the embed's text. With the title, it must stay within Discord's 6,000
/// characters.
const LINES_CHARS: usize = 4_000;
const UNKNOWN_MESSAGE: u64 = 10_008;
/// The error codes for an archived thread and for a forum URL without a thread. Both are problems
/// of the URL, not of the message.
const THREAD_ERRORS: [u64; 2] = [50_083, 220_001];

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct DiscordRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    url: Secret,
}

#[derive(Debug)]
struct Discord {
    url: SecretUrl,
}

impl Receiver for DiscordRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let url = SecretUrl::reveal(&self.url, &self.name)?;
        Ok(Box::new(Discord { url }))
    }
}

impl Discord {
    /// Splits the URL into its base and its query, which can select a thread.
    fn split_url(&self) -> (&str, Option<&str>) {
        match self.url.get().split_once('?') {
            Some((url, query)) => (url, Some(query)),
            None => (self.url.get(), None),
        }
    }
}

impl Chat for Discord {
    /// Builds the request that posts a new message, or edits the problem's first one.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let (url, query) = self.split_url();
        let payload = message_payload(sending);
        Some(match send_mode(sending)? {
            SendMode::New => {
                let query = query.map_or(String::new(), |query| format!("&{query}"));
                json_request(
                    "POST",
                    format!("{url}?wait=true{query}"),
                    Vec::new(),
                    &payload,
                )
            }
            SendMode::Edit(first) => {
                let query = query.map_or(String::new(), |query| format!("?{query}"));
                let url = format!("{url}/messages/{}{query}", encode_path_segment(first));
                json_request("PATCH", url, Vec::new(), &payload)
            }
        })
    }

    /// Maps Discord's response to a delivery outcome.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = json_body(answer);
        let code = json_at(&reply, "/code").as_u64();
        match answer.status {
            200..=299 => {
                delivered_outcome(sending, json_at(&reply, "/id").as_str().map(str::to_owned))
            }
            404 if code == Some(UNKNOWN_MESSAGE) => DeliveryOutcome::FirstIsGone,
            400 if code.is_some_and(|code| THREAD_ERRORS.contains(&code)) => retry_later(answer),
            429 => retry_after(answer, rate_limit_delay(answer, &reply)),
            _ => outcome_by_status(answer),
        }
    }

    /// Returns the minimum time between requests. Discord allows five in two seconds per webhook.
    fn min_request_interval(&self) -> Duration {
        Duration::from_millis(500)
    }

    fn secrets(&self) -> Vec<&str> {
        let mut secrets = self.url.secrets();
        // Mask the base URL too, because the URL for editing a message starts with it.
        secrets.push(self.split_url().0);
        secrets
    }
}

/// Returns how long Discord asks to wait. The body takes precedence over the header.
fn rate_limit_delay(answer: &ChatAnswer, json: &Json) -> Option<Duration> {
    if let Some(delay) = json_seconds(json_at(json, "/retry_after")) {
        return Some(delay);
    }

    let header = answer.headers.get("x-ratelimit-reset-after")?;
    Duration::try_from_secs_f64(header.trim().parse().ok()?).ok()
}

fn message_payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let mut embed = json!({
        "title": format!("Problem {}", message.problem),
        "color": Tone::from_message(message).rgb(),
        "description": joined_lines(sending, LINES_CHARS, MARKDOWN, "\n", None),
    });
    if let Some(link) = valid_link(message) {
        set_field(&mut embed, "url", json!(link));
    }
    json!({
        // Set `content` because notifications show it. For an embed alone, some clients show
        // nothing.
        "content": escape_to_fit(&message.title(), CONTENT_CHARS, MARKDOWN),
        "embeds": [embed],
        "allowed_mentions": {"parse": []},
    })
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    const ROW: &str = "url = 'https://discord.com/api/webhooks/1/abcdefghij?thread_id=9'";

    #[test]
    fn classifies_discord_responses() {
        let ask = Try::<DiscordRow>::new(ROW);
        let receipt = Some("42".to_owned());
        assert_eq!(
            ask.read(MessageKind::Opened, 200, r#"{"id":"42"}"#),
            DeliveryOutcome::Delivered { receipt }
        );
        assert_eq!(
            ask.read(MessageKind::Over, 404, r#"{"code":10008}"#),
            DeliveryOutcome::FirstIsGone
        );
        assert!(is_later(&ask.read(
            MessageKind::Over,
            404,
            r#"{"code":10015}"#
        )));
        let limited = ask.read(
            MessageKind::Opened,
            429,
            r#"{"retry_after":0.75,"global":false}"#,
        );
        let DeliveryOutcome::Later { after, .. } = limited else {
            panic!("{limited:?}")
        };
        assert_eq!(after, Some(Duration::from_millis(750)));
        assert!(matches!(
            ask.read(MessageKind::Opened, 400, "{}"),
            DeliveryOutcome::Refused { .. }
        ));
    }

    #[test]
    fn thread_parameter_in_webhook_url_is_preserved() {
        let ask = Try::<DiscordRow>::new(ROW);
        let Some(ChatRequest::Http(new)) = ask.request(MessageKind::Opened, None) else {
            panic!()
        };
        assert!(
            new.url.ends_with("/abcdefghij?wait=true&thread_id=9"),
            "{}",
            new.url
        );
        let Some(ChatRequest::Http(edit)) = ask.request(MessageKind::Changed, Some("42")) else {
            panic!()
        };
        assert!(
            edit.url.ends_with("/abcdefghij/messages/42?thread_id=9"),
            "{}",
            edit.url
        );
    }
}
