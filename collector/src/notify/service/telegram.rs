//! Sends alerts to Telegram through a bot.
//!
//! Based on Telegram's page "Bot API" (sendMessage, editMessageText, HTML style, Making requests)
//! and its FAQ on limits: 4,096 characters per message, one message per second in a chat, and 20
//! per minute in a group. The token is part of the URL.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{parse_name, parse_one_line, parse_web_address};
use crate::notify::parts::{
    HTML_NO_MENTIONS, SendMode, delivered_outcome, escape_to_fit, html_link, joined_lines, json_at,
    json_body, json_request, json_seconds, send_mode, set_field,
};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, refused, retry_after, retry_later,
};

const HEADLINE_CHARS: usize = 1_000;
/// The length limit for the detail lines. With headline and markup, they must stay within
/// Telegram's 4,096 characters.
const LINES_CHARS: usize = 3_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct TelegramRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    token: Secret,
    /// A number, or `@channel`.
    #[serde(deserialize_with = "parse_one_line")]
    pub(crate) chat_id: String,
    /// The topic, in a group that has topics. 0 means none.
    #[serde(default)]
    topic_id: u32,
    #[serde(default = "default_api", deserialize_with = "parse_web_address")]
    api: String,
}

fn default_api() -> String {
    "https://api.telegram.org".to_owned()
}

#[derive(Debug)]
struct Telegram {
    row: TelegramRow,
    token: SecretText,
}

impl Receiver for TelegramRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let token = self.token.reveal(&self.name, "token")?;
        let is_token = token
            .get()
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || ":_-".contains(c));
        if !is_token {
            let why = "is not a bot token, which looks like 123456:AbC-dEf";
            return Err(SecretError::wrong(&self.name, "token", why));
        }
        let row = self.clone();
        Ok(Box::new(Telegram { row, token }))
    }
}

impl Chat for Telegram {
    /// Builds the request that sends a message, or edits the problem's first one.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let mut payload = json!({
            "chat_id": self.row.chat_id,
            "text": message_html(sending),
            "parse_mode": "HTML",
            "link_preview_options": {"is_disabled": true},
        });
        let method = match send_mode(sending)? {
            SendMode::Edit(first) => {
                set_field(&mut payload, "message_id", message_id_json(first));
                "editMessageText"
            }
            SendMode::New => {
                if let topic @ 1.. = self.row.topic_id {
                    set_field(&mut payload, "message_thread_id", json!(topic));
                }
                if let Some(first) = sending.first {
                    set_field(
                        &mut payload,
                        "reply_parameters",
                        json!({"message_id": message_id_json(first), "allow_sending_without_reply": true}),
                    );
                }
                "sendMessage"
            }
        };

        let url = format!("{}/bot{}/{method}", self.row.api, self.token.get());
        Some(json_request("POST", url, Vec::new(), &payload))
    }

    /// Maps the Bot API's response to a delivery outcome.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = json_body(answer);
        if json_at(&reply, "/ok") == true {
            let id = json_at(&reply, "/result/message_id").as_i64();
            return delivered_outcome(sending, id.map(|id| id.to_string()));
        }
        if let Some(after) = json_seconds(json_at(&reply, "/parameters/retry_after")) {
            return retry_after(answer, Some(after));
        }

        let why = json_at(&reply, "/description")
            .as_str()
            .unwrap_or_default()
            .to_ascii_lowercase();
        match answer.status {
            400 if why.contains("message is not modified") => delivered_outcome(sending, None),
            400 if why.contains("message to edit not found")
                || why.contains("message can't be edited")
                || why.contains("message_id_invalid") =>
            {
                DeliveryOutcome::FirstIsGone
            }
            400 | 413
                if why.contains("can't parse entities")
                    || why.contains("too long")
                    || why.contains("text is empty")
                    || answer.status == 413 =>
            {
                refused(answer)
            }
            // A missing chat, a removed bot or a closed topic: a person must fix these.
            _ => retry_later(answer),
        }
    }

    fn min_request_interval(&self) -> Duration {
        Duration::from_secs(3)
    }

    fn secrets(&self) -> Vec<&str> {
        vec![self.token.get()]
    }
}

/// Converts a stored message id back to the number that Telegram expects.
fn message_id_json(receipt: &str) -> Json {
    receipt
        .parse::<i64>()
        .map_or_else(|_| json!(receipt), |id| json!(id))
}

fn message_html(sending: &OutgoingMessage<'_>) -> String {
    let headline = escape_to_fit(&sending.message.title(), HEADLINE_CHARS, HTML_NO_MENTIONS);
    let link = html_link(sending.message);
    let lines = joined_lines(sending, LINES_CHARS, HTML_NO_MENTIONS, "\n", link);
    format!("<b>{headline}</b>\n{lines}")
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    #[test]
    fn classifies_telegram_responses() {
        let ask = Try::<TelegramRow>::new("token = '1:a'\nchat_id = '-100'");
        let receipt = Some("5".to_owned());
        let ok = r#"{"ok":true,"result":{"message_id":5}}"#;
        assert_eq!(
            ask.read(MessageKind::Opened, 200, ok),
            DeliveryOutcome::Delivered { receipt }
        );
        let first = Some("first".to_owned());
        let error_body = |why: &str| {
            format!(r#"{{"ok":false,"error_code":400,"description":"Bad Request: {why}"}}"#)
        };
        assert_eq!(
            ask.read(
                MessageKind::Changed,
                400,
                &error_body("message is not modified: …")
            ),
            DeliveryOutcome::Delivered { receipt: first }
        );
        assert_eq!(
            ask.read(
                MessageKind::Changed,
                400,
                &error_body("message to edit not found")
            ),
            DeliveryOutcome::FirstIsGone
        );
        assert!(is_later(&ask.read(
            MessageKind::Opened,
            400,
            &error_body("chat not found")
        )));
        assert!(is_later(&ask.read(
            MessageKind::Opened,
            401,
            r#"{"ok":false,"description":"Unauthorized"}"#
        )));
        let refused = ask.read(MessageKind::Opened, 400, &error_body("message is too long"));
        assert!(
            matches!(refused, DeliveryOutcome::Refused { .. }),
            "{refused:?}"
        );
        let often = r#"{"ok":false,"error_code":429,"parameters":{"retry_after":35}}"#;
        let DeliveryOutcome::Later { after, .. } = ask.read(MessageKind::Opened, 429, often) else {
            panic!()
        };
        assert_eq!(after, Some(Duration::from_secs(35)));
    }
}
