//! Sends alerts to Gotify with an application token.
//!
//! Based on Gotify's pages "Push messages" and "Message extras", and its API reference (`POST
//! /message`). Gotify has no size limit; the limits here reflect what a phone can show. Messages
//! cannot be edited.

use serde_json::json;

use super::parts::{
    PLAIN_BYTES, Tone, http, is_news, lead_line, lines, link, plain_lines, set, title,
};
use super::row::{missing, name, web_address};
use super::{
    Chat, ChatRequest, OutgoingMessage, Receiver, Secret, SecretError, SecretText, secret,
};

const TITLE_BYTES: usize = 250;
const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = 8_000;

config_file::keys! {
    struct GotifyRow;
    check check_row;
    "name" => name: String = String::new(), name;
    "server" => server: String = String::new(), web_address, IfNeeded("Server, as https://HOST");
    "token" => token: Secret = Secret::Unset, secret, IfNeeded("Application token");
}

fn check_row(row: &GotifyRow) -> Vec<config_file::KeyConflict> {
    missing(&[
        ("name", !row.name.is_empty()),
        ("server", !row.server.is_empty()),
        ("token", row.token.is_set()),
    ])
}

#[derive(Debug)]
struct Gotify {
    server: String,
    token: SecretText,
}

impl Receiver for GotifyRow {
    fn name(&self) -> &str {
        &self.name
    }

    fn open(&self) -> Result<Box<dyn Chat>, SecretError> {
        Ok(Box::new(Gotify {
            server: self.server.clone(),
            token: self.token.reveal(&self.name, "token")?,
        }))
    }
}

impl Chat for Gotify {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let message = sending.message;
        if !is_news(message) {
            return None;
        }

        let (title, lead) = title(message, TITLE_BYTES, PLAIN_BYTES);
        let mut text = lead_line(lead.as_deref(), HEADLINE_BYTES, PLAIN_BYTES, "\n");
        text.push_str(&plain_lines(&lines(sending), LINES_BYTES, PLAIN_BYTES));

        let mut extras = json!({"client::display": {"contentType": "text/plain"}});
        if let Some(link) = link(message) {
            set(
                &mut extras,
                "client::notification",
                json!({"click": {"url": link}}),
            );
        }

        let payload = json!({
            "title": title,
            "message": text,
            "priority": priority(Tone::from_message(message)),
            "extras": extras,
        });
        let headers = vec![("x-gotify-key", self.token.get().to_owned())];
        Some(http(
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
fn priority(tone: Tone) -> u8 {
    match tone {
        Tone::Critical => 8,
        Tone::Warning => 5,
        Tone::Info => 3,
        Tone::Over => 4,
    }
}
