//! Sends alerts to Slack with an app token or through an incoming webhook.
//!
//! Based on Slack's pages "chat.postMessage", "chat.update", "Sending messages using incoming
//! webhooks", "Block Kit: blocks" and "Rate limits". The limits are 150 characters for a header,
//! 3,000 for a section, 50 blocks per message, about 13,000 characters for all blocks
//! (`msg_blocks_too_long`), and one message per second and channel.
//!
//! `&`, `<` and `>` are escaped, and `verbatim` stops Slack from turning plain words into mentions
//! and links. A webhook returns no receipt, so its messages cannot be edited or threaded.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{SecretUrl, check_url_or_token, parse_name, parse_one_line, parse_web_address};
use crate::notify::parts::{
    Format, SendMode, Tone, bearer_header, delivered_outcome, escape_to_fit, is_worth_posting,
    joined_lines, json_at, json_body, json_request, send_mode, set_field, title_and_lead,
    utf16_len, valid_link,
};
use crate::notify::setting::KeyError;
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, outcome_by_status, refused, retry_later,
};

const HEADER_CHARS: usize = 150;
const SECTION_CHARS: usize = 3_000;
const FALLBACK_CHARS: usize = 1_000;

const MRKDWN: Format = Format {
    escape: |c| match c {
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    },
    size: utf16_len,
};

/// The format of `plain_text` fields. Slack does not parse them, but mentions are disabled anyway
/// in case that changes.
const PLAIN_TEXT: Format = Format {
    escape: |c| (c == '<').then_some("<\u{200b}"),
    size: utf16_len,
};

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct SlackRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    /// The URL of an incoming webhook.
    #[serde(default)]
    url: Secret,
    /// An app's token, `xoxb-…`, with the scope `chat:write`.
    #[serde(default)]
    token: Secret,
    #[serde(default, deserialize_with = "parse_one_line")]
    channel: String,
    #[serde(default = "default_api", deserialize_with = "parse_web_address")]
    api: String,
}

fn default_api() -> String {
    "https://slack.com/api".to_owned()
}

#[derive(Debug)]
enum Slack {
    Webhook(SecretUrl),
    App {
        api: String,
        token: SecretText,
        channel: String,
    },
}

impl Receiver for SlackRow {
    fn conflicts(&self) -> Vec<KeyError> {
        let mut found = check_url_or_token(&self.url, &self.token, &[("channel", &self.channel)]);
        if self.url.is_set() && !self.channel.is_empty() {
            let why = "conflicts with `url`: an incoming webhook has its own channel";
            found.push(KeyError::new("channel", why));
        }
        found
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        if self.url.is_set() {
            let url = SecretUrl::reveal(&self.url, &self.name)?;
            return Ok(Box::new(Slack::Webhook(url)));
        }
        Ok(Box::new(Slack::App {
            api: self.api.clone(),
            token: self.token.reveal(&self.name, "token")?,
            channel: self.channel.clone(),
        }))
    }
}

impl Chat for Slack {
    /// Builds the request that posts a message, or edits the problem's first one. A webhook cannot
    /// edit.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let mut payload = message_payload(sending);
        let (api, token, channel) = match self {
            Self::Webhook(url) => {
                let is_sent = is_worth_posting(sending.message);
                return is_sent
                    .then(|| json_request("POST", url.get().to_owned(), Vec::new(), &payload));
            }
            Self::App {
                api,
                token,
                channel,
            } => (api, token, channel),
        };

        let method = match (send_mode(sending)?, sending.first) {
            (SendMode::Edit(first), _) => {
                let (channel, ts) = first.split_once('/').unwrap_or((channel, first));
                set_field(&mut payload, "channel", json!(channel));
                set_field(&mut payload, "ts", json!(ts));
                "chat.update"
            }
            (SendMode::New, first) => {
                set_field(&mut payload, "channel", json!(channel));
                set_field(&mut payload, "unfurl_links", json!(false));
                if let Some((_, ts)) = first.and_then(|first| first.split_once('/')) {
                    set_field(&mut payload, "thread_ts", json!(ts));
                    // Without this, a reply notifies only the followers of the thread.
                    set_field(&mut payload, "reply_broadcast", json!(true));
                }
                "chat.postMessage"
            }
        };
        Some(json_request(
            "POST",
            format!("{api}/{method}"),
            vec![bearer_header(token)],
            &payload,
        ))
    }

    /// Maps Slack's response to a delivery outcome. The Web API reports most errors in the body of
    /// a 200 response.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        if matches!(self, Self::Webhook(_)) || answer.status != 200 {
            return match (answer.status, answer.body.trim()) {
                // A problem with the webhook, not with the message.
                (400, "user_not_found") => retry_later(answer),
                _ => outcome_by_status(answer),
            };
        }

        let reply = json_body(answer);
        if json_at(&reply, "/ok") == true {
            let receipt = json_at(&reply, "/channel")
                .as_str()
                .zip(json_at(&reply, "/ts").as_str());
            return delivered_outcome(
                sending,
                receipt.map(|(channel, ts)| format!("{channel}/{ts}")),
            );
        }
        match json_at(&reply, "/error").as_str().unwrap_or_default() {
            "message_not_found"
            | "thread_not_found"
            | "cant_update_message"
            | "edit_window_closed" => DeliveryOutcome::FirstIsGone,
            "msg_too_long"
            | "no_text"
            | "invalid_blocks"
            | "invalid_blocks_format"
            | "msg_blocks_too_long"
            | "invalid_attachments"
            | "too_many_attachments"
            | "invalid_arguments"
            | "invalid_json"
            | "json_not_object" => refused(answer),
            // A rate limit, a key or channel that a person must fix, a Slack outage, or an unknown
            // error.
            _ => retry_later(answer),
        }
    }

    fn min_request_interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Webhook(url) => url.secrets(),
            Self::App { token, .. } => vec![token.get()],
        }
    }
}

fn message_payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let (header, lead) = title_and_lead(message, HEADER_CHARS, PLAIN_TEXT);
    let mut blocks = Vec::new();
    if let Some(lead) = lead {
        let text = escape_to_fit(&lead, SECTION_CHARS, PLAIN_TEXT);
        blocks.push(json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}}));
    }

    // A link is Slack markup, so it is not escaped like text.
    let link = valid_link(message).map(|link| format!("<{}|open>", link.replace('&', "&amp;")));
    let lines = joined_lines(sending, SECTION_CHARS, MRKDWN, "\n", link);
    blocks.push(
        json!({"type": "section", "text": {"type": "mrkdwn", "text": lines, "verbatim": true}}),
    );
    json!({
        // The text of notifications. In a message with blocks it appears nowhere else.
        "text": escape_to_fit(&message.summary(), FALLBACK_CHARS, MRKDWN),
        "blocks": [{"type": "header", "text": {"type": "plain_text", "text": header, "emoji": false}}],
        "attachments": [{"color": Tone::from_message(message).hex(), "blocks": blocks}],
    })
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    const APP: &str = "token = 'xoxb-1-secret'\nchannel = '#alerts'";

    #[test]
    fn classifies_slack_responses() {
        let ask = Try::<SlackRow>::new(APP);
        let ok = r#"{"ok":true,"channel":"C1","ts":"1503435956.000247"}"#;
        let receipt = Some("C1/1503435956.000247".to_owned());
        assert_eq!(
            ask.read(MessageKind::Opened, 200, ok),
            DeliveryOutcome::Delivered { receipt }
        );
        for gone in ["message_not_found", "thread_not_found"] {
            let error_body = format!(r#"{{"ok":false,"error":"{gone}"}}"#);
            assert_eq!(
                ask.read(MessageKind::Over, 200, &error_body),
                DeliveryOutcome::FirstIsGone
            );
        }
        for person in [
            "ratelimited",
            "invalid_auth",
            "channel_not_found",
            "not_in_channel",
            "new",
        ] {
            let error_body = format!(r#"{{"ok":false,"error":"{person}"}}"#);
            assert!(
                is_later(&ask.read(MessageKind::Opened, 200, &error_body)),
                "{person}"
            );
        }
        let refused = ask.read(
            MessageKind::Opened,
            200,
            r#"{"ok":false,"error":"msg_too_long"}"#,
        );
        assert!(
            matches!(refused, DeliveryOutcome::Refused { .. }),
            "{refused:?}"
        );
        let hook = Try::<SlackRow>::new("url = 'https://hooks.slack.com/services/T0/B0/abcdefgh'");
        assert_eq!(
            hook.read(MessageKind::Opened, 200, "ok"),
            DeliveryOutcome::Delivered { receipt: None }
        );
        assert!(is_later(&hook.read(MessageKind::Opened, 404, "no_service")));
        assert!(is_later(&hook.read(
            MessageKind::Opened,
            410,
            "channel_is_archived"
        )));
        let refused = hook.read(MessageKind::Opened, 400, "invalid_blocks");
        assert!(
            matches!(refused, DeliveryOutcome::Refused { .. }),
            "{refused:?}"
        );
    }

    #[test]
    fn incoming_webhook_does_not_get_minor_updates() {
        let hook = Try::<SlackRow>::new("url = 'https://hooks.slack.com/services/T0/B0/abcdefgh'");
        assert_eq!(hook.request(MessageKind::Changed, None), None);
        assert_eq!(hook.request(MessageKind::Joined, None), None);
        assert!(hook.request(MessageKind::Over, None).is_some());
    }
}
