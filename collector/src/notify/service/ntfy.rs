//! Sends alerts to ntfy, on ntfy.sh or self-hosted.
//!
//! Based on ntfy's pages "Publishing" (publish as JSON, priority, tags, click, authentication) and
//! "Configuration" (message size). A message over 4,096 bytes becomes an attachment, and the JSON
//! body can be twice that size. Text is plain unless Markdown is requested. Editing (ntfy 2.16) is
//! not used, because an older server silently posts a new message instead.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{parse_name, parse_web_address};
use crate::notify::parts::{
    PLAIN_BYTES, Tone, bearer_header, is_worth_posting, json_request, lead_line, plain_lines,
    set_field, title_and_lead, valid_link,
};
use crate::notify::{
    Chat, ChatRequest, OutgoingMessage, Receiver, Secret, SecretError, SecretText,
};

const TITLE_BYTES: usize = 250;
const HEADLINE_BYTES: usize = 1_000;
const LINES_BYTES: usize = 1_500;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct NtfyRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(default = "default_server", deserialize_with = "parse_web_address")]
    server: String,
    /// A secret, because anyone who knows the topic can read it.
    topic: Secret,
    /// The access token for a protected topic.
    #[serde(default)]
    token: Secret,
}

fn default_server() -> String {
    "https://ntfy.sh".to_owned()
}

#[derive(Debug)]
struct Ntfy {
    server: String,
    topic: SecretText,
    token: Option<SecretText>,
}

impl Receiver for NtfyRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let topic = self.topic.reveal(&self.name, "topic")?;
        let is_topic = topic.get().len() <= 64
            && topic
                .get()
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        if !is_topic {
            let why = "must be at most 64 letters, digits, _ and -";
            return Err(SecretError::wrong(&self.name, "topic", why));
        }

        let token = self.token.reveal_if_set(&self.name, "token")?;
        Ok(Box::new(Ntfy {
            server: self.server.clone(),
            topic,
            token,
        }))
    }
}

impl Chat for Ntfy {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let headers = self.token.iter().map(bearer_header).collect();
        let payload = self.message_payload(sending);
        is_worth_posting(sending.message)
            .then(|| json_request("POST", format!("{}/", self.server), headers, &payload))
    }

    fn secrets(&self) -> Vec<&str> {
        let token = self.token.as_ref().map(SecretText::get);
        token.into_iter().chain([self.topic.get()]).collect()
    }
}

impl Ntfy {
    fn message_payload(&self, sending: &OutgoingMessage<'_>) -> Json {
        let message = sending.message;
        let (title, lead) = title_and_lead(message, TITLE_BYTES, PLAIN_BYTES);
        let mut text = lead_line(lead.as_deref(), HEADLINE_BYTES, PLAIN_BYTES, "\n");
        text.push_str(&plain_lines(sending, LINES_BYTES, PLAIN_BYTES));

        let (priority, tag) = priority_and_tag(Tone::from_message(message));
        let mut payload = json!({
            "topic": self.topic.get(),
            "title": title,
            "message": text,
            "priority": priority,
            "tags": [tag],
        });
        if let Some(link) = valid_link(message) {
            set_field(&mut payload, "click", json!(link));
        }
        payload
    }
}

/// Returns ntfy's priority (1 to 5) and its name for the emoji shown before the title.
fn priority_and_tag(tone: Tone) -> (u8, &'static str) {
    match tone {
        Tone::Critical => (5, "red_circle"),
        Tone::Warning => (4, "orange_circle"),
        Tone::Info => (3, "large_blue_circle"),
        Tone::Over => (3, "green_circle"),
    }
}
