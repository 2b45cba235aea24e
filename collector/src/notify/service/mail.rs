//! Sends alerts by mail, as plain text and HTML, with one thread per problem.
//!
//! Based on RFC 5321 (reply codes), RFC 5322 (`Message-ID`, `In-Reply-To`, `References`) and RFC
//! 3834 (`Auto-Submitted`, which prevents out-of-office replies). The `Message-ID` is derived from
//! the delivery key, so a retry counts as the same mail. All mails of a thread refer to an id
//! derived from the thread key. No mail has that id, but mail clients group them anyway.

use std::time::{Duration, UNIX_EPOCH};

use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Message as Email, MultiPart, SinglePart};
use proto::hex::to_hex;
use proto::token::fingerprint;

use serde::{Deserialize, Deserializer};

use super::row::{check_user_and_password, parse_name, parse_one_line};
use crate::notify::parts::{
    HTML_BYTES, PLAIN_BYTES, Tone, escape_to_fit, html_link, is_worth_posting, joined_lines,
    plain_lines,
};
use crate::notify::setting::{KeyError, must_be, parse_text};
use crate::notify::{
    Chat, ChatAnswer, ChatRequest, DeliveryOutcome, Mail, MailSecurity, MailServer,
    OutgoingMessage, Receiver, Secret, SecretError, refused, retry_after, retry_later,
};

/// The delay after a failed login, because mail servers lock accounts after many failures. A reload
/// with a new password skips it.
const AFTER_FAILED_LOGIN: Duration = Duration::from_secs(300);

/// The size limit of the subject. A header line allows 998 bytes, but phones show less.
const SUBJECT_BYTES: usize = 200;
const HEADLINE_BYTES: usize = 4_000;
const LINES_BYTES: usize = 32_000;
const MAX_TO: usize = 50;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct MailRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    #[serde(deserialize_with = "parse_one_line")]
    server: String,
    /// 0 selects 587, 465 or 25, depending on `security`.
    #[serde(default)]
    port: u16,
    #[serde(default)]
    security: MailSecurity,
    #[serde(default, deserialize_with = "parse_one_line")]
    user: String,
    #[serde(default)]
    password: Secret,
    #[serde(deserialize_with = "parse_sender")]
    from: Mailbox,
    #[serde(deserialize_with = "parse_recipients")]
    to: Vec<Mailbox>,
}

fn parse_sender<'de, D: Deserializer<'de>>(input: D) -> Result<Mailbox, D::Error> {
    const ALLOWED: &str =
        "an address in quotes, such as \"ops@example.com\" or \"Quorate <quorate@example.com>\"";
    parse_text(input, ALLOWED, parse_mailbox)
}

fn parse_recipients<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Mailbox>, D::Error> {
    const ALLOWED: &str = "a list of 1 to 50 addresses in quotes, such as [\"ops@example.com\"]";
    let mut boxes = Vec::new();
    for address in Vec::<String>::deserialize(input)? {
        boxes.push(parse_mailbox(&address).ok_or_else(|| must_be(ALLOWED))?);
    }
    if !(1..=MAX_TO).contains(&boxes.len()) {
        return Err(must_be(ALLOWED));
    }
    Ok(boxes)
}

fn parse_mailbox(text: &str) -> Option<Mailbox> {
    if text.chars().any(char::is_control) {
        return None;
    }
    text.parse().ok()
}

#[derive(Debug)]
struct MailChat {
    server: MailServer,
    from: Mailbox,
    to: Vec<Mailbox>,
}

impl Receiver for MailRow {
    fn conflicts(&self) -> Vec<KeyError> {
        let mut found = check_user_and_password(&self.user, &self.password);
        if self.security == MailSecurity::None && !self.user.is_empty() {
            let why = "is \"none\": a password would be sent in the clear; \"starttls\" and \"tls\" encrypt it";
            found.push(KeyError::new("security", why));
        }
        found
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let login = if self.user.is_empty() {
            None
        } else {
            Some((
                self.user.clone(),
                self.password.reveal(&self.name, "password")?,
            ))
        };
        let port = match (self.port, self.security) {
            (0, MailSecurity::StartTls) => 587,
            (0, MailSecurity::Tls) => 465,
            (0, MailSecurity::None) => 25,
            (port, _) => port,
        };

        let mail = MailChat {
            server: MailServer {
                host: self.server.clone(),
                port,
                security: self.security,
                login,
            },
            from: self.from.clone(),
            to: self.to.clone(),
        };
        Ok(Box::new(mail))
    }
}

impl Chat for MailChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        if !is_worth_posting(sending.message) {
            return None;
        }
        // This cannot fail: addresses and headers were validated earlier.
        let email = self.build_email(sending).ok()?;
        Some(ChatRequest::Mail(Box::new(Mail {
            server: self.server.clone(),
            from: self.from.email.clone(),
            to: self.to.iter().map(|to| to.email.clone()).collect(),
            formatted: email.formatted(),
        })))
    }

    /// Maps the SMTP reply code to a delivery outcome.
    fn read(&self, _sending: &OutgoingMessage<'_>, answer: &ChatAnswer) -> DeliveryOutcome {
        match answer.status {
            200..=299 => DeliveryOutcome::Delivered { receipt: None },
            530 | 534 | 535 | 538 => retry_after(answer, Some(AFTER_FAILED_LOGIN)),
            500..=599 => refused(answer),
            _ => retry_later(answer),
        }
    }

    fn min_request_interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn secrets(&self) -> Vec<&str> {
        match &self.server.login {
            Some((_, password)) => vec![password.get()],
            None => Vec::new(),
        }
    }
}

impl MailChat {
    fn build_email(&self, sending: &OutgoingMessage<'_>) -> Result<Email, lettre::error::Error> {
        let message = sending.message;
        let at = Duration::from_millis(u64::try_from(sending.now_unix_ms).unwrap_or_default());
        let thread = self.message_id("thread", sending.thread);
        let mut builder = Email::builder()
            .from(self.from.clone())
            .date(UNIX_EPOCH + at)
            .subject(
                escape_to_fit(&message.summary(), SUBJECT_BYTES, PLAIN_BYTES).replace('\n', " "),
            )
            .message_id(Some(self.message_id("message", sending.key)))
            .in_reply_to(thread.clone())
            .references(thread)
            .raw_header(raw_header("Auto-Submitted", "auto-generated"))
            .raw_header(raw_header("X-Quorate-Kind", message.kind.name()));
        for to in &self.to {
            builder = builder.to(to.clone());
        }

        let boundary = format!("quorate-{}", mime_safe_key(sending.key));
        let parts = MultiPart::alternative()
            .boundary(boundary)
            .singlepart(
                SinglePart::builder()
                    .header(ContentType::TEXT_PLAIN)
                    .body(plain_body(sending)),
            )
            .singlepart(
                SinglePart::builder()
                    .header(ContentType::TEXT_HTML)
                    .body(html_body(sending)),
            );
        builder.multipart(parts)
    }

    /// Builds a message id of the form `<quorate.WHAT.KEY@DOMAIN>`.
    fn message_id(&self, what: &str, of: &str) -> String {
        format!(
            "<quorate.{what}.{}@{}>",
            mime_safe_key(of),
            self.from.email.domain()
        )
    }
}

fn raw_header(name: &'static str, value: &str) -> HeaderValue {
    HeaderValue::new(HeaderName::new_from_ascii_str(name), value.to_owned())
}

/// Converts a key to at most 60 characters that are valid in an id and in a MIME boundary.
/// Different keys give different results.
fn mime_safe_key(key: &str) -> String {
    let is_safe = key.len() <= 60
        && key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_safe && !key.is_empty() {
        return key.to_owned();
    }

    to_hex(&fingerprint(key.as_bytes())[..20])
}

fn plain_body(sending: &OutgoingMessage<'_>) -> String {
    let headline = escape_to_fit(&sending.message.title(), HEADLINE_BYTES, PLAIN_BYTES);
    let below = plain_lines(sending, LINES_BYTES, PLAIN_BYTES);
    format!("{headline}\n\n{below}\n")
}

fn html_body(sending: &OutgoingMessage<'_>) -> String {
    let message = sending.message;
    let headline = escape_to_fit(&message.title(), HEADLINE_BYTES, HTML_BYTES);
    let colour = Tone::from_message(message).hex();
    let lines = joined_lines(
        sending,
        LINES_BYTES,
        HTML_BYTES,
        "<br>\n",
        html_link(message),
    );
    format!(
        "<!DOCTYPE html>\n<html><body style=\"font-family: sans-serif\">\n\
         <p style=\"border-left: 6px solid {colour}; padding-left: 10px\"><b>{headline}</b></p>\n\
         <p>{lines}</p>\n</body></html>\n"
    )
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{Try, is_later};

    use super::*;

    const ROW: &str =
        "server = 'mail.example'\nfrom = 'Quorate <q@example.com>'\nto = ['ops@example.com']";

    #[test]
    fn classifies_smtp_replies() {
        let ask = Try::<MailRow>::new(ROW);
        assert_eq!(
            ask.read(MessageKind::Opened, 250, "queued"),
            DeliveryOutcome::Delivered { receipt: None }
        );
        assert!(is_later(&ask.read(MessageKind::Opened, 451, "greylisted")));
        assert!(matches!(
            ask.read(MessageKind::Opened, 535, "authentication failed"),
            DeliveryOutcome::Later {
                after: Some(AFTER_FAILED_LOGIN),
                ..
            }
        ));
        assert!(matches!(
            ask.read(MessageKind::Opened, 550, "no such user"),
            DeliveryOutcome::Refused { .. }
        ));
    }

    #[test]
    fn unsafe_keys_are_hashed_to_distinct_ids() {
        assert_eq!(mime_safe_key("a-1"), "a-1");
        let (one, other) = (
            mime_safe_key("a@b>\r\nBcc: x"),
            mime_safe_key("a@b>\r\nBcc: y"),
        );
        assert_eq!((one.len(), one == other), (40, false));
    }
}
