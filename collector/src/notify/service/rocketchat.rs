//! Sends alerts to Rocket.Chat with a user token or through an incoming webhook.
//!
//! Based on Rocket.Chat's pages "Post message", "Update message" and "Incoming webhooks", and the
//! grammar of its message parser. By default a message is limited to 5,000 characters.
//! `chat.update` accepts only text, so a message that may be edited later has no attachment and
//! thus no colour. A backslash escapes only a few characters; links and mentions are disabled with
//! a zero-width space.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{SecretUrl, check_url_or_token, parse_name, parse_one_line, parse_web_address};
use crate::notify::parts::{
    Format, SendMode, Tone, delivered_outcome, escape_to_fit, is_worth_posting, json_at, json_body,
    json_request, lead_line, plain_lines, send_mode, set_field, title_and_lead, utf16_len,
    valid_link,
};
use crate::notify::setting::KeyError;
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, refused, retry_later,
};

const HEADLINE_CHARS: usize = 1_000;
const TITLE_CHARS: usize = 300;
/// With the headline and a link, which is never shortened, that stays below the 5,000 of a message.
const LINES_CHARS: usize = 2_400;

const MARKUP: Format = Format {
    escape: |c| match c {
        '*' => Some("\\*"),
        '_' => Some("\\_"),
        '~' => Some("\\~"),
        '`' => Some("\\`"),
        '#' => Some("\\#"),
        ']' => Some("]\u{200b}"),
        '<' => Some("<\u{200b}"),
        '|' => Some("|\u{200b}"),
        '@' => Some("@\u{200b}"),
        '$' => Some("$\u{200b}"),
        _ => None,
    },
    size: utf16_len,
};

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct RocketChatRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    /// The URL of an incoming webhook.
    #[serde(default)]
    url: Secret,
    /// A user's token. Requires `user_id`, `server` and `channel`.
    #[serde(default)]
    token: Secret,
    #[serde(default, deserialize_with = "parse_one_line")]
    user_id: String,
    #[serde(default, deserialize_with = "parse_web_address")]
    server: String,
    #[serde(default, deserialize_with = "parse_one_line")]
    channel: String,
}

#[derive(Debug)]
enum RocketChat {
    Webhook(SecretUrl),
    User {
        server: String,
        token: SecretText,
        user_id: String,
        channel: String,
    },
}

impl Receiver for RocketChatRow {
    fn conflicts(&self) -> Vec<KeyError> {
        let with_token = [
            ("user_id", &*self.user_id),
            ("server", &self.server),
            ("channel", &self.channel),
        ];
        check_url_or_token(&self.url, &self.token, &with_token)
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        if self.url.is_set() {
            let url = SecretUrl::reveal(&self.url, &self.name)?;
            return Ok(Box::new(RocketChat::Webhook(url)));
        }
        Ok(Box::new(RocketChat::User {
            server: self.server.clone(),
            token: self.token.reveal(&self.name, "token")?,
            user_id: self.user_id.clone(),
            channel: self.channel.clone(),
        }))
    }
}

impl Chat for RocketChat {
    /// Builds the request that posts a message, or edits the problem's first one. A webhook cannot
    /// edit.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let (server, token, user_id, channel) = match self {
            Self::Webhook(url) => {
                let is_sent = is_worth_posting(sending.message);
                let url = url.get().to_owned();
                return is_sent
                    .then(|| json_request("POST", url, Vec::new(), &attachment_payload(sending)));
            }
            Self::User {
                server,
                token,
                user_id,
                channel,
            } => (server, token, user_id, channel),
        };

        let headers = vec![
            ("x-auth-token", token.get().to_owned()),
            ("x-user-id", user_id.clone()),
        ];
        let text = message_text(sending);
        let (method, payload) = match send_mode(sending)? {
            SendMode::Edit(first) => {
                let (room, id) = first.split_once('/').unwrap_or(("", first));
                (
                    "chat.update",
                    json!({"roomId": room, "msgId": id, "text": text}),
                )
            }
            SendMode::New => {
                let mut post = json!({"channel": channel, "text": text, "parseUrls": false});
                if let Some((_, id)) = sending.first.and_then(|first| first.split_once('/')) {
                    set_field(&mut post, "tmid", json!(id));
                    // Also show the reply in the channel.
                    set_field(&mut post, "tshow", json!(true));
                }
                ("chat.postMessage", post)
            }
        };
        Some(json_request(
            "POST",
            format!("{server}/api/v1/{method}"),
            headers,
            &payload,
        ))
    }

    /// Maps Rocket.Chat's response to a delivery outcome.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = json_body(answer);
        let error = json_at(&reply, "/error").as_str().unwrap_or_default();
        let ids = json_at(&reply, "/message/rid")
            .as_str()
            .zip(json_at(&reply, "/message/_id").as_str());
        let is_hook = matches!(self, Self::Webhook(_));

        match answer.status {
            200..=299 if is_hook => DeliveryOutcome::Delivered { receipt: None },
            200 if *json_at(&reply, "/success") == true => {
                delivered_outcome(sending, ids.map(|(room, id)| format!("{room}/{id}")))
            }
            _ if error.contains("error-message-size-exceeded") => refused(answer),
            // Rocket.Chat returns 400 for most errors, including wrong rooms and users. If the
            // first message is the cause, a new message succeeds. Otherwise the new message fails
            // in the same way.
            400 if !is_hook && sending.first.is_some() => DeliveryOutcome::FirstIsGone,
            _ => retry_later(answer),
        }
    }

    fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Webhook(url) => url.secrets(),
            Self::User { token, .. } => vec![token.get()],
        }
    }
}

/// Builds a message with a coloured attachment, for messages that are never edited.
fn attachment_payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let (title, lead) = title_and_lead(message, TITLE_CHARS, MARKUP);
    let mut text = lead_line(lead.as_deref(), HEADLINE_CHARS, MARKUP, "\n");
    text.push_str(&markdown_lines(sending));

    let mut attachment =
        json!({"color": Tone::from_message(message).hex(), "title": title, "text": text});
    if let Some(link) = valid_link(message) {
        set_field(&mut attachment, "title_link", json!(link));
    }
    json!({"attachments": [attachment]})
}

/// Builds the message text. The headline has no markup, because phones would show it literally.
fn message_text(sending: &OutgoingMessage<'_>) -> String {
    let headline = escape_to_fit(&sending.message.title(), HEADLINE_CHARS, MARKUP);
    format!("{headline}\n{}", markdown_lines(sending))
}

fn markdown_lines(sending: &OutgoingMessage<'_>) -> String {
    // Rocket.Chat links a URL automatically if it is not escaped.
    plain_lines(sending, LINES_CHARS, MARKUP)
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    #[test]
    fn classifies_rocket_chat_responses() {
        let ask = Try::<RocketChatRow>::new(
            "token = 's'\nuser_id = 'u1'\nserver = 'https://chat.example'\nchannel = '#alerts'",
        );
        let ok = r#"{"success":true,"message":{"_id":"m1","rid":"r1"}}"#;
        let receipt = Some("r1/m1".to_owned());
        assert_eq!(
            ask.read(MessageKind::Opened, 200, ok),
            DeliveryOutcome::Delivered { receipt }
        );
        let gone = r#"{"success":false,"error":"No message found with the id of \"m1\"."}"#;
        assert_eq!(
            ask.read(MessageKind::Over, 400, gone),
            DeliveryOutcome::FirstIsGone
        );
        let channel = r#"{"success":false,"error":"[invalid-channel]"}"#;
        let hook = Try::<RocketChatRow>::new("url = 'https://chat.example/hooks/1/abcdefgh'");
        assert!(is_later(&hook.read(MessageKind::Opened, 400, channel)));
        let long =
            r#"{"success":false,"error":"Message size exceeds … [error-message-size-exceeded]"}"#;
        assert!(matches!(
            ask.read(MessageKind::Opened, 400, long),
            DeliveryOutcome::Refused { .. }
        ));
    }
}
