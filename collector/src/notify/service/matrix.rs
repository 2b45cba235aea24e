//! Sends alerts to a Matrix room with the access token of a room member.
//!
//! Based on the Matrix specification, "Client-Server API": sending events (the transaction id makes
//! retries idempotent), `m.room.message` with `org.matrix.custom.html`, event replacements, rich
//! replies, `m.mentions` (empty, so nobody is mentioned), and the limit of 65,536 bytes per event.
//! Encrypted rooms are not supported, because the collector has no keys.

use serde::{Deserialize, Deserializer};
use serde_json::{Value as Json, json};

use super::row::{parse_name, parse_web_address};
use crate::notify::parts::{
    HTML_BYTES, PLAIN_BYTES, SendMode, Tone, bearer_header, delivered_outcome, encode_path_segment,
    escape_to_fit, html_link, joined_lines, json_at, json_body, json_request, plain_lines,
    send_mode, set_field,
};
use crate::notify::setting::parse_text;
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, Receiver, Secret, SecretError,
    SecretText, outcome_by_status, retry_after, retry_later,
};

/// The size limit of the headline. It is low because an edit contains the text twice, and JSON
/// escaping can double its size.
const HEADLINE_BYTES: usize = 2_000;
const LINES_BYTES: usize = 4_000;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct MatrixRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(deserialize_with = "parse_web_address")]
    homeserver: String,
    token: Secret,
    /// `!id:server`, not an alias.
    #[serde(deserialize_with = "parse_room_id")]
    room_id: String,
}

fn parse_room_id<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    const ALLOWED: &str = "a room id in quotes, which begins with !, not an alias";
    parse_text(input, ALLOWED, |id| {
        id.starts_with('!').then(|| id.to_owned())
    })
}

#[derive(Debug)]
struct Matrix {
    row: MatrixRow,
    token: SecretText,
}

impl Receiver for MatrixRow {
    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let token = self.token.reveal(&self.name, "token")?;
        let row = self.clone();
        Ok(Box::new(Matrix { row, token }))
    }
}

impl Chat for Matrix {
    /// Builds the request that sends a room message: a new one, a reply, or an edit of the
    /// problem's first one.
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let mut content = event_content(sending);
        match (send_mode(sending)?, sending.first) {
            (SendMode::Edit(first), _) => {
                let new = content.clone();
                set_field(&mut content, "m.new_content", new);
                set_field(
                    &mut content,
                    "m.relates_to",
                    json!({"rel_type": "m.replace", "event_id": first}),
                );
            }
            (SendMode::New, Some(first)) => {
                set_field(
                    &mut content,
                    "m.relates_to",
                    json!({"m.in_reply_to": {"event_id": first}}),
                );
            }
            (SendMode::New, None) => {}
        }

        let url = format!(
            "{}/_matrix/client/v3/rooms/{}/send/m.room.message/{}",
            self.row.homeserver,
            encode_path_segment(&self.row.room_id),
            encode_path_segment(sending.key),
        );
        Some(json_request(
            "PUT",
            url,
            vec![bearer_header(&self.token)],
            &content,
        ))
    }

    /// Maps the homeserver's response to a delivery outcome.
    fn read(&self, sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        let reply = json_body(answer);
        match (
            answer.status,
            json_at(&reply, "/errcode").as_str().unwrap_or_default(),
        ) {
            (200..=299, _) => delivered_outcome(
                sending,
                json_at(&reply, "/event_id").as_str().map(str::to_owned),
            ),
            (_, "M_LIMIT_EXCEEDED") => {
                let delay_ms = json_at(&reply, "/retry_after_ms").as_u64();
                retry_after(answer, delay_ms.map(std::time::Duration::from_millis))
            }
            // Synapse returns this error for an unknown event.
            (400, "M_UNKNOWN") if sending.first.is_some() => DeliveryOutcome::FirstIsGone,
            // A problem with the room or the account, not with the message.
            (400, "M_INVALID_PARAM" | "M_UNKNOWN") => retry_later(answer),
            _ => outcome_by_status(answer),
        }
    }

    fn secrets(&self) -> Vec<&str> {
        vec![self.token.get()]
    }
}

fn event_content(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let headline = message.title();
    let html = format!(
        "<font color=\"{}\"><b>{}</b></font><br>{}",
        Tone::from_message(message).hex(),
        escape_to_fit(&headline, HEADLINE_BYTES, HTML_BYTES),
        joined_lines(sending, LINES_BYTES, HTML_BYTES, "<br>", html_link(message))
    );

    let body = format!(
        "{}\n{}",
        escape_to_fit(&headline, HEADLINE_BYTES, PLAIN_BYTES),
        plain_lines(sending, LINES_BYTES, PLAIN_BYTES)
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
