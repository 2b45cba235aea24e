//! Sends alerts to Gotify with an application token.
//!
//! Based on Gotify's pages "Push messages" and "Message extras", and its API reference (`POST
//! /message`). Gotify has no size limit; the limits here reflect what a phone can show. Messages
//! cannot be edited.

use serde::Deserialize;
use serde_json::json;

use super::row::{parse_name, parse_web_address};
use crate::notify::parts::{
    PLAIN_BYTES, Tone, is_worth_posting, json_request, lead_line, plain_lines, set_field,
    title_and_lead, valid_link,
};
use crate::notify::{
    Chat, ChatRequest, OutgoingMessage, Receiver, Secret, SecretError, SecretText,
};

const TITLE_BYTES: usize = 250;
const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = 8_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct GotifyRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(deserialize_with = "parse_web_address")]
    server: String,
    token: Secret,
}

#[derive(Debug)]
struct Gotify {
    server: String,
    token: SecretText,
}

impl Receiver for GotifyRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        Ok(Box::new(Gotify {
            server: self.server.clone(),
            token: self.token.reveal(&self.name, "token")?,
        }))
    }
}

impl Chat for Gotify {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let message = sending.message;
        if !is_worth_posting(message) {
            return None;
        }

        let (title, lead) = title_and_lead(message, TITLE_BYTES, PLAIN_BYTES);
        let mut text = lead_line(lead.as_deref(), HEADLINE_BYTES, PLAIN_BYTES, "\n");
        text.push_str(&plain_lines(sending, LINES_BYTES, PLAIN_BYTES));

        let mut extras = json!({"client::display": {"contentType": "text/plain"}});
        if let Some(link) = valid_link(message) {
            set_field(
                &mut extras,
                "client::notification",
                json!({"click": {"url": link}}),
            );
        }

        let payload = json!({
            "title": title,
            "message": text,
            "priority": priority_for_tone(Tone::from_message(message)),
            "extras": extras,
        });
        let headers = vec![("x-gotify-key", self.token.get().to_owned())];
        Some(json_request(
            "POST",
            format!("{}/message", self.server),
            headers,
            &payload,
        ))
    }

    fn secrets(&self) -> Vec<&str> {
        vec![self.token.get()]
    }
}

/// Returns a priority from 0 to 10. Android plays a sound from 4 and is more insistent from 8.
fn priority_for_tone(tone: Tone) -> u8 {
    match tone {
        Tone::Critical => 8,
        Tone::Warning => 5,
        Tone::Info => 3,
        Tone::Over => 4,
    }
}
