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

use alerts::alert::MessageLine;
use config_file::KeyConflict;
use serde_json::{Value as Json, json};

use super::parts::{
    Format, SendMode, Tone, at, bearer, body, delivered, fitted, fitted_lines, http, is_news,
    lines, link, send_mode, set, title, utf16,
};
use super::row::{SecretUrl, missing, name, url_or_token, web_address, word};
use super::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, by_status, later, secret, summary,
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
    size: utf16,
};

/// The format of `plain_text` fields. Slack does not parse them, but mentions are disabled anyway
/// in case that changes.
const PLAIN_TEXT: Format = Format {
    escape: |c| (c == '<').then_some("<\u{200b}"),
    size: utf16,
};

config_file::keys! {
    struct SlackRow;
    check check_row;
    "name" => name: String = String::new(), name;
    /// The URL of an incoming webhook.
    "url" => url: Secret = Secret::Unset, secret, Optional("URL of an incoming webhook (Enter: use a token instead)");
    /// An app's token, `xoxb-…`, with the scope `chat:write`.
    "token" => token: Secret = Secret::Unset, secret, IfNeeded("App token with the scope chat:write (xoxb-...)");
    "channel" => channel: String = String::new(), word, IfNeeded("Channel, such as #alerts");
    "api" => api: String = "https://slack.com/api".to_owned(), web_address;
}

fn check_row(row: &SlackRow) -> Vec<KeyConflict> {
    let mut found = missing(&[("name", !row.name.is_empty())]);
    let with_token = &[("channel", !row.channel.is_empty())];
    found.extend(url_or_token(&row.url, &row.token, with_token));
    found.extend(missing(&[("api", !row.api.is_empty())]));
    if row.url.is_set() && !row.channel.is_empty() {
        let why = "conflicts with `url`: an incoming webhook has its own channel";
        found.push(KeyConflict::new("channel", why));
    }
    found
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
    fn name(&self) -> &str {
        &self.name
    }

    fn open(&self) -> Result<Box<dyn Chat>, SecretError> {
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
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let mut payload = payload(sending);
        let (api, token, channel) = match self {
            Self::Webhook(url) => {
                let is_sent = is_news(sending.message);
                return is_sent.then(|| http("POST", url.get().to_owned(), Vec::new(), &payload));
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
                set(&mut payload, "channel", json!(channel));
                set(&mut payload, "ts", json!(ts));
                "chat.update"
            }
            (SendMode::New, first) => {
                set(&mut payload, "channel", json!(channel));
                set(&mut payload, "unfurl_links", json!(false));
                if let Some((_, ts)) = first.and_then(|first| first.split_once('/')) {
                    set(&mut payload, "thread_ts", json!(ts));
                    // Without this, a reply notifies only the followers of the thread.
                    set(&mut payload, "reply_broadcast", json!(true));
                }
                "chat.postMessage"
            }
        };
        Some(http(
            "POST",
            format!("{api}/{method}"),
            vec![bearer(token)],
            &payload,
        ))
    }

    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        if matches!(self, Self::Webhook(_)) || answer.status != 200 {
            return match (answer.status, answer.body.trim()) {
                // A problem with the webhook, not with the message.
                (400, "user_not_found") => later(answer),
                _ => by_status(answer),
            };
        }

        let reply = body(answer);
        if at(&reply, "/ok") == true {
            let receipt = at(&reply, "/channel")
                .as_str()
                .zip(at(&reply, "/ts").as_str());
            return delivered(
                sending,
                receipt.map(|(channel, ts)| format!("{channel}/{ts}")),
            );
        }
        match at(&reply, "/error").as_str().unwrap_or_default() {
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
            | "json_not_object" => DeliveryOutcome::Refused {
                why: summary(answer),
            },
            // A rate limit, a key or channel that a person must fix, a Slack outage, or an unknown
            // error.
            _ => later(answer),
        }
    }

    fn pause(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Webhook(url) => url.secrets(),
            Self::App { token, .. } => vec![token.get()],
        }
    }
}

fn payload(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let (header, lead) = title(message, HEADER_CHARS, PLAIN_TEXT);
    let mut blocks = Vec::new();
    if let Some(lead) = lead {
        let text = fitted(&lead, SECTION_CHARS, PLAIN_TEXT);
        blocks.push(json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}}));
    }

    let lines = lines(sending);
    blocks.push(json!({"type": "section", "text": {"type": "mrkdwn", "text": markdown_lines(&lines, link(message)), "verbatim": true}}));
    json!({
        // The text of notifications. In a message with blocks it appears nowhere else.
        "text": fitted(&message.summary(), FALLBACK_CHARS, MRKDWN),
        "blocks": [{"type": "header", "text": {"type": "plain_text", "text": header, "emoji": false}}],
        "attachments": [{"color": Tone::from_message(message).hex(), "blocks": blocks}],
    })
}

/// Formats the lines with bold labels, and the incident's page as a link.
fn markdown_lines(lines: &[MessageLine], link: Option<&str>) -> String {
    let link_size = link.map_or(0, |link| utf16(link) + "<|open>".len());
    let room = SECTION_CHARS - link_size;
    let rendered = fitted_lines(lines, room, "*:* \n".len(), MRKDWN);
    let rendered = rendered.into_iter().map(|(label, words)| match link {
        // A link is Slack markup, so it is not escaped like text.
        Some(link) if label == MessageLine::LINK_LABEL => {
            format!("*page:* <{}|open>", link.replace('&', "&amp;"))
        }
        _ => format!("*{label}:* {words}"),
    });
    rendered.collect::<Vec<_>>().join("\n")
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
