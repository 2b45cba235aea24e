//! Sends alerts to Microsoft Teams through a webhook of the Workflows app ("Post to a channel when
//! a webhook request is received").
//!
//! Based on Microsoft's pages "Create incoming webhooks with Workflows", "Format cards in Microsoft
//! Teams" and "Adaptive Cards 1.4". A message is limited to 28 KB, and counts double if no charset
//! is given. Text goes into text runs, which do not parse Markdown. Messages cannot be edited. A
//! phone notification only shows that there is a card, not its text.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::row::{SecretUrl, parse_name};
use crate::notify::parts::{
    PLAIN_BYTES, Tone, escape_lines_to_fit, escape_to_fit, is_worth_posting, json_at, json_body,
    json_request, message_lines, set_field, valid_link,
};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    outcome_by_status, retry_later,
};

/// The size limit of the headline before JSON escaping, which at most doubles it.
const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = 8_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct TeamsRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    url: Secret,
}

#[derive(Debug)]
struct Teams {
    url: SecretUrl,
}

impl Receiver for TeamsRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let url = SecretUrl::reveal(&self.url, &self.name)?;
        Ok(Box::new(Teams { url }))
    }
}

impl Chat for Teams {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        if !is_worth_posting(sending.message) {
            return None;
        }
        let url = self.url.get().to_owned();
        Some(json_request(
            "POST",
            url,
            Vec::new(),
            &card_payload(sending),
        ))
    }

    /// Maps the workflow's response to a delivery outcome.
    fn read(&self, _sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        match json_at(&json_body(answer), "/error/code").as_str() {
            // A problem with the flow (disabled or deleted), not with the message.
            Some(code) if code.starts_with("Workflow") => retry_later(answer),
            _ => outcome_by_status(answer),
        }
    }

    /// Returns the minimum time between requests. A Teams workflow accepts 100 per minute.
    fn min_request_interval(&self) -> std::time::Duration {
        std::time::Duration::from_secs(1)
    }

    fn secrets(&self) -> Vec<&str> {
        self.url.secrets()
    }
}

fn card_payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let headline = escape_to_fit(&message.title(), HEADLINE_BYTES, PLAIN_BYTES);

    let run = json!({"type": "TextRun", "text": headline, "weight": "bolder", "size": "medium"});
    let mut card_body = vec![json!({
        "type": "Container",
        "style": container_style(Tone::from_message(message)),
        "bleed": true,
        "items": [rich_text(&[run])],
    })];
    for words in escape_lines_to_fit(&message_lines(sending), LINES_BYTES, 0, PLAIN_BYTES) {
        card_body.push(rich_text(&[json!({"type": "TextRun", "text": words})]));
    }

    let mut card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.4",
        "fallbackText": headline,
        "msteams": {"width": "Full"},
        "body": card_body,
    });
    if let Some(link) = valid_link(message) {
        set_field(
            &mut card,
            "actions",
            json!([{"type": "Action.OpenUrl", "title": "Open the problem", "url": link}]),
        );
    }
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": card,
        }],
    })
}

fn rich_text(runs: &[Json]) -> Json {
    json!({"type": "RichTextBlock", "inlines": runs})
}

/// Returns the container style for Teams' own red, amber, blue or green.
fn container_style(tone: Tone) -> &'static str {
    match tone {
        Tone::Critical => "attention",
        Tone::Warning => "warning",
        Tone::Info => "accent",
        Tone::Over => "good",
    }
}
