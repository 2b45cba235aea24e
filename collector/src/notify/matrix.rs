//! Sends alerts to a Matrix room with the access token of a room member.
//!
//! Based on the Matrix specification, "Client-Server API": sending events (the transaction id makes
//! retries idempotent), `m.room.message` with `org.matrix.custom.html`, event replacements, rich
//! replies, `m.mentions` (empty, so nobody is mentioned), and the limit of 65,536 bytes per event.
//! Encrypted rooms are not supported, because the collector has no keys.

use serde_json::{Value as Json, json};

use alerts::alert::MessageLine;

use super::parts::{
    HTML_BYTES, PLAIN_BYTES, SendMode, Tone, at, bearer, body, delivered, fitted, fitted_lines,
    http, lines, link, path_segment, plain_lines, send_mode, set,
};
use super::row::{missing, name, web_address, word};
use super::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, by_status, later, secret, summary,
};

/// The size limit of the headline. It is low because an edit contains the text twice, and JSON
/// escaping can double its size.
const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = 4_000;

config_file::keys! {
    struct MatrixRow;
    check check_row;
    "name" => name: String = String::new(), name;
    "homeserver" => homeserver: String = String::new(), web_address, IfNeeded("Homeserver, as https://HOST");
    "token" => token: Secret = Secret::Unset, secret, IfNeeded("Access token");
    /// `!id:server`, not an alias.
    "room_id" => room_id: String = String::new(), word, IfNeeded("Room id, as !ID:SERVER");
}

fn check_row(row: &MatrixRow) -> Vec<config_file::KeyConflict> {
    let mut found = missing(&[
        ("name", !row.name.is_empty()),
        ("homeserver", !row.homeserver.is_empty()),
        ("token", row.token.is_set()),
        ("room_id", !row.room_id.is_empty()),
    ]);
    if !row.room_id.is_empty() && !row.room_id.starts_with('!') {
        let why = "must be a room id, which begins with !, not an alias";
        found.push(config_file::KeyConflict::new("room_id", why));
    }
    found
}

#[derive(Debug)]
struct Matrix {
    homeserver: String,
    token: SecretText,
    room_id: String,
}

impl Receiver for MatrixRow {
    fn name(&self) -> &str {
        &self.name
    }

    fn open(&self) -> Result<Box<dyn Chat>, SecretError> {
        Ok(Box::new(Matrix {
            homeserver: self.homeserver.clone(),
            token: self.token.reveal(&self.name, "token")?,
            room_id: self.room_id.clone(),
        }))
    }
}

impl Chat for Matrix {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let mut content = content(sending);
        match (send_mode(sending)?, sending.first) {
            (SendMode::Edit(first), _) => {
                let new = content.clone();
                set(&mut content, "m.new_content", new);
                set(
                    &mut content,
                    "m.relates_to",
                    json!({"rel_type": "m.replace", "event_id": first}),
                );
            }
            (SendMode::New, Some(first)) => {
                set(
                    &mut content,
                    "m.relates_to",
                    json!({"m.in_reply_to": {"event_id": first}}),
                );
            }
            (SendMode::New, None) => {}
        }

        let url = format!(
            "{}/_matrix/client/v3/rooms/{}/send/m.room.message/{}",
            self.homeserver,
            path_segment(&self.room_id),
            path_segment(sending.key),
        );
        Some(http("PUT", url, vec![bearer(&self.token)], &content))
    }

    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = body(answer);
        match (
            answer.status,
            at(&reply, "/errcode").as_str().unwrap_or_default(),
        ) {
            (200..=299, _) => {
                delivered(sending, at(&reply, "/event_id").as_str().map(str::to_owned))
            }
            (_, "M_LIMIT_EXCEEDED") => match at(&reply, "/retry_after_ms").as_u64() {
                Some(ms) => DeliveryOutcome::Later {
                    after: Some(std::time::Duration::from_millis(ms)),
                    why: summary(answer),
                },
                None => later(answer),
            },
            // Synapse returns this error for an unknown event.
            (400, "M_UNKNOWN") if sending.first.is_some() => DeliveryOutcome::FirstIsGone,
            // A problem with the room or the account, not with the message.
            (400, "M_INVALID_PARAM" | "M_UNKNOWN") => later(answer),
            _ => by_status(answer),
        }
    }

    fn secrets(&self) -> Vec<&str> {
        vec![self.token.get()]
    }
}

fn content(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let lines = lines(sending);
    let headline = message.summary();
    let mut html = format!(
        "<font color=\"{}\"><b>{}</b></font>",
        Tone::from_message(message).hex(),
        fitted(&headline, HEADLINE_BYTES, HTML_BYTES)
    );

    let link = link(message).filter(|link| link.len() <= LINES_BYTES / 4);
    for (label, words) in fitted_lines(&lines, LINES_BYTES, "<br><i>:</i> ".len(), HTML_BYTES) {
        let words = match link {
            Some(link) if label == MessageLine::LINK_LABEL => {
                let link = fitted(link, usize::MAX, HTML_BYTES);
                format!("<a href=\"{link}\">open the incident</a>")
            }
            _ => words.replace('\n', "<br>"),
        };
        html.push_str(&format!("<br><i>{label}:</i> {words}"));
    }

    let body = format!(
        "{}\n{}",
        fitted(&headline, HEADLINE_BYTES, PLAIN_BYTES),
        plain_lines(&lines, LINES_BYTES, PLAIN_BYTES)
    );
    json!({
        "msgtype": "m.text",
        "body": body,
        "format": "org.matrix.custom.html",
        "formatted_body": html,
        "m.mentions": {},
    })
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    #[test]
    fn classifies_homeserver_responses() {
        let ask = Try::<MatrixRow>::new(
            "homeserver = 'https://m.example'\ntoken = 't'\nroom_id = '!r:m.example'",
        );
        let receipt = Some("$e".to_owned());
        assert_eq!(
            ask.read(MessageKind::Opened, 200, r#"{"event_id":"$e"}"#),
            DeliveryOutcome::Delivered { receipt }
        );
        let first = Some("first".to_owned());
        assert_eq!(
            ask.read(MessageKind::Changed, 200, r#"{"event_id":"$e"}"#),
            DeliveryOutcome::Delivered { receipt: first }
        );
        assert!(is_later(&ask.read(
            MessageKind::Opened,
            401,
            r#"{"errcode":"M_UNKNOWN_TOKEN"}"#
        )));
        assert!(is_later(&ask.read(
            MessageKind::Opened,
            403,
            r#"{"errcode":"M_FORBIDDEN"}"#
        )));
        assert!(matches!(
            ask.read(MessageKind::Opened, 413, r#"{"errcode":"M_TOO_LARGE"}"#),
            DeliveryOutcome::Refused { .. }
        ));
        let often = r#"{"errcode":"M_LIMIT_EXCEEDED","retry_after_ms":2000}"#;
        let DeliveryOutcome::Later { after, .. } = ask.read(MessageKind::Opened, 429, often) else {
            panic!()
        };
        assert_eq!(after, Some(std::time::Duration::from_secs(2)));
    }
}
