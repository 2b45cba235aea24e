//! Sends alerts to Mattermost with a bot token or through an incoming webhook.
//!
//! Based on Mattermost's pages "Incoming webhooks" and "Message attachments", and its API reference
//! ("Create a post", "Patch a post"). A message is limited to 16,383 characters. Attachment text is
//! Markdown, where `@channel` notifies everybody: see [`MARKDOWN`]. With collapsed threads a reply
//! does not appear in the channel, so important updates are separate posts.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{SecretUrl, check_url_or_token, parse_name, parse_one_line, parse_web_address};
use crate::notify::parts::{
    MARKDOWN, NO_MENTIONS, SendMode, Tone, bearer_header, delivered_outcome, encode_path_segment,
    escape_to_fit, is_worth_posting, joined_lines, json_at, json_body, json_request, lead_line,
    send_mode, set_field, title_and_lead, valid_link,
};
use crate::notify::setting::KeyError;
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, outcome_by_status, retry_later,
};

const TITLE_CHARS: usize = 300;
const HEADLINE_CHARS: usize = 2_000;
const LINES_CHARS: usize = 8_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct MattermostRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    /// The URL of an incoming webhook.
    #[serde(default)]
    url: Secret,
    /// A bot's token. Requires `server` and `channel_id`.
    #[serde(default)]
    token: Secret,
    #[serde(default, deserialize_with = "parse_web_address")]
    server: String,
    #[serde(default, deserialize_with = "parse_one_line")]
    channel_id: String,
}

#[derive(Debug)]
enum Mattermost {
    Webhook(SecretUrl),
    Bot {
        server: String,
        token: SecretText,
        channel_id: String,
    },
}

impl Receiver for MattermostRow {
    fn conflicts(&self) -> Vec<KeyError> {
        let with_token = [("server", &*self.server), ("channel_id", &self.channel_id)];
        check_url_or_token(&self.url, &self.token, &with_token)
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        if self.url.is_set() {
            let url = SecretUrl::reveal(&self.url, &self.name)?;
            return Ok(Box::new(Mattermost::Webhook(url)));
        }
        Ok(Box::new(Mattermost::Bot {
            server: self.server.clone(),
            token: self.token.reveal(&self.name, "token")?,
            channel_id: self.channel_id.clone(),
        }))
    }
}

impl Chat for Mattermost {
    /// Builds the request that creates a post, or edits the problem's first one. A webhook cannot
    /// edit.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let attachments = attachments_json(sending);
        let (server, token, channel_id) = match self {
            Self::Webhook(url) => {
                let is_sent = is_worth_posting(sending.message);
                let payload = json!({"attachments": attachments});
                return is_sent
                    .then(|| json_request("POST", url.get().to_owned(), Vec::new(), &payload));
            }
            Self::Bot {
                server,
                token,
                channel_id,
            } => (server, token, channel_id),
        };

        let headers = vec![bearer_header(token)];
        Some(match send_mode(sending)? {
            SendMode::New => {
                let post = json!({"channel_id": channel_id, "message": "", "props": {"attachments": attachments}});
                json_request("POST", format!("{server}/api/v4/posts"), headers, &post)
            }
            SendMode::Edit(first) => {
                let patch = json!({"message": "", "props": {"attachments": attachments}});
                let url = format!("{server}/api/v4/posts/{}/patch", encode_path_segment(first));
                json_request("PUT", url, headers, &patch)
            }
        })
    }

    /// Maps Mattermost's response to a delivery outcome.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = json_body(answer);
        if matches!(self, Self::Bot { .. }) && (200..=299).contains(&answer.status) {
            return delivered_outcome(sending, json_at(&reply, "/id").as_str().map(str::to_owned));
        }

        let is_edit = matches!(self, Self::Bot { .. })
            && matches!(send_mode(sending), Some(SendMode::Edit(_)));
        let is_too_late =
            json_at(&reply, "/id") == "api.post.update_post.permissions_time_limit.app_error";
        if is_edit && (answer.status == 404 || is_too_late) {
            return DeliveryOutcome::FirstIsGone;
        }

        let error = json_at(&reply, "/id").as_str().unwrap_or_default();
        match error.strip_prefix("web.incoming_webhook.") {
            // A problem with the webhook or its channel, not with the message.
            Some(cause) if !cause.starts_with("text") && !cause.starts_with("parse") => {
                retry_later(answer)
            }
            _ => outcome_by_status(answer),
        }
    }

    fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Webhook(url) => url.secrets(),
            Self::Bot { token, .. } => vec![token.get()],
        }
    }
}

fn attachments_json(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let (title, lead) = title_and_lead(message, TITLE_CHARS, MARKDOWN);
    let mut text = lead_line(lead.as_deref(), HEADLINE_CHARS, MARKDOWN, "\n");
    // Two trailing spaces are a line break in Markdown.
    text.push_str(&joined_lines(sending, LINES_CHARS, MARKDOWN, "  \n", None));

    let mut attachment = json!({
        // The text of notifications. It is not parsed as Markdown.
        "fallback": escape_to_fit(&message.summary(), TITLE_CHARS, NO_MENTIONS),
        "color": Tone::from_message(message).hex(),
        "title": title,
        "text": text,
    });
    if let Some(link) = valid_link(message) {
        set_field(&mut attachment, "title_link", json!(link));
    }
    json!([attachment])
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    #[test]
    fn classifies_mattermost_responses() {
        let ask = Try::<MattermostRow>::new(
            "token = 's'\nserver = 'https://chat.example/'\nchannel_id = 'c1'",
        );
        let receipt = Some("p1".to_owned());
        assert_eq!(
            ask.read(MessageKind::Opened, 201, r#"{"id":"p1"}"#),
            DeliveryOutcome::Delivered { receipt }
        );
        let first = Some("first".to_owned());
        assert_eq!(
            ask.read(MessageKind::Changed, 200, r#"{"id":"p1"}"#),
            DeliveryOutcome::Delivered { receipt: first }
        );
        let gone = r#"{"id":"app.post.get.app_error","status_code":404}"#;
        assert_eq!(
            ask.read(MessageKind::Changed, 404, gone),
            DeliveryOutcome::FirstIsGone
        );
        assert!(is_later(&ask.read(MessageKind::Opened, 404, gone)));
        assert!(is_later(&ask.read(MessageKind::Opened, 401, "")));
        assert!(matches!(
            ask.read(MessageKind::Opened, 400, "{}"),
            DeliveryOutcome::Refused { .. }
        ));
    }
}
