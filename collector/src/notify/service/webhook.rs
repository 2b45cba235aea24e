//! Sends alerts to a generic webhook, as the documented JSON or through a template.
//!
//! The signature is a version prefix and a hexadecimal HMAC-SHA256 (RFC 2104) of `TIMESTAMP.BODY`.
//! With the key, the receiver can verify the sender, the content and the time of signing. A retry
//! has the same `Quorate-Delivery` header.

use std::path::PathBuf;

use alerts::alert::MessageKind;
use proto::hex::to_hex;
use ring::hmac;
use serde::{Deserialize, Deserializer};

use super::message_json::message_json;
use super::row::{SecretUrl, parse_name};
use super::template::Template;
use crate::notify::setting::{KeyError, parse_optional_path, parse_text};
use crate::notify::{
    Chat, ChatRequest, HttpRequest, OutgoingMessage, Receiver, Secret, SecretError, SecretText,
};

const MIN_KEY_BYTES: usize = 16;
const JSON: &str = "application/json; charset=utf-8";

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct WebhookRow {
    #[serde(deserialize_with = "parse_name")]
    pub(crate) name: String,
    url: Secret,
    /// The signing key. If unset, requests are not signed.
    #[serde(default)]
    key: Secret,
    /// Whether to send a message when the description of an open problem changes.
    #[serde(default)]
    changes: bool,
    /// The template for the body. `None` sends the documented JSON.
    #[serde(default, deserialize_with = "parse_optional_path")]
    template: Option<PathBuf>,
    /// The media type of the template's output.
    #[serde(
        default = "default_content_type",
        deserialize_with = "parse_content_type"
    )]
    content_type: String,
}

fn default_content_type() -> String {
    JSON.to_owned()
}

fn parse_content_type<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    const ALLOWED: &str = "a media type in quotes, such as \"text/plain; charset=utf-8\"";
    parse_text(input, ALLOWED, |text| {
        let is_printable = text.chars().all(|c| c.is_ascii_graphic() || c == ' ');
        (is_printable && text.contains('/')).then(|| text.to_owned())
    })
}

#[derive(Debug)]
struct Webhook {
    url: SecretUrl,
    key: Option<SecretText>,
    changes: bool,
    template: Option<Template>,
    content_type: String,
}

impl Receiver for WebhookRow {
    fn conflicts(&self) -> Vec<KeyError> {
        if self.template.is_none() && self.content_type != JSON {
            let why = "needs `template`: set that, or remove this key";
            return vec![KeyError::new("content_type", why)];
        }
        Vec::new()
    }

    fn build_client(&self) -> Result<Box<dyn Chat>, SecretError> {
        let key = self.key.reveal_if_set(&self.name, "key")?;
        if let Some(key) = &key
            && key.get().len() < MIN_KEY_BYTES
        {
            let why = "must have at least 16 characters: `openssl rand -hex 32` makes one";
            return Err(SecretError::wrong(&self.name, "key", why));
        }

        let template = self.template.as_ref();
        let template = template.map(|path| Template::read(path, &self.content_type, &self.name));
        Ok(Box::new(Webhook {
            url: SecretUrl::reveal(&self.url, &self.name)?,
            key,
            changes: self.changes,
            template: template.transpose()?,
            content_type: self.content_type.clone(),
        }))
    }
}

impl Chat for Webhook {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        if sending.message.kind == MessageKind::Changed && !self.changes {
            return None;
        }

        let (content_type, body) = self.content_type_and_body(sending);
        let timestamp = sending.now_unix_ms.div_euclid(1_000).to_string();
        let mut headers = vec![
            ("content-type", content_type.to_owned()),
            ("quorate-delivery", sanitize_header_value(sending.key)),
            ("quorate-timestamp", timestamp.clone()),
        ];
        if let Some(key) = &self.key {
            headers.push(("quorate-signature", hmac_signature(key, &timestamp, &body)));
        }
        Some(ChatRequest::Http(HttpRequest {
            method: "POST",
            url: self.url.get().to_owned(),
            headers,
            body,
        }))
    }

    fn secrets(&self) -> Vec<&str> {
        let key = self.key.as_ref().map(SecretText::get);
        self.url.secrets().into_iter().chain(key).collect()
    }
}

impl Webhook {
    /// Returns the content type and body. If the template fails, falls back to the documented JSON
    /// so that the message is not lost.
    fn content_type_and_body(&self, sending: &OutgoingMessage<'_>) -> (&str, String) {
        let fields = message_json(sending);
        let Some(template) = &self.template else {
            return (JSON, fields.to_string());
        };
        match template.render_body(&fields) {
            Ok(body) => (&self.content_type, body),
            Err(why) => {
                tracing::warn!("the template failed, sending plain JSON: {why}");
                (JSON, fields.to_string())
            }
        }
    }
}

fn hmac_signature(key: &SecretText, timestamp: &str, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.get().as_bytes());
    let tag = hmac::sign(&key, format!("{timestamp}.{body}").as_bytes());
    format!("v1={}", to_hex(tag.as_ref()))
}

/// Replaces the characters that are not safe in a header value.
fn sanitize_header_value(key: &str) -> String {
    key.chars()
        .map(|c| if c.is_ascii_graphic() { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::notify::testing::{BodyOf as _, Try};

    use super::*;

    const ROW: &str = "url = 'https://ops.example/hook/abcdefgh'";

    #[test]
    fn changes_are_sent_only_if_enabled() {
        assert_eq!(
            Try::<WebhookRow>::new(ROW).request(MessageKind::Changed, None),
            None
        );
        let ask = Try::<WebhookRow>::new(&format!("{ROW}\nchanges = true"));
        assert!(ask.request(MessageKind::Changed, None).is_some());
    }

    #[test]
    fn documented_template_renders_custom_body() {
        let page = include_str!("../../../../docs/reference/alerts.md");
        let template = page.split("```jinja\n").nth(1).unwrap();
        let template = template.split("```").next().unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), template).unwrap();
        let row = format!("{ROW}\ntemplate = '{}'", file.path().display());
        let ask = Try::<WebhookRow>::new(&row);
        let body = ask.request(MessageKind::Opened, None).unwrap().json();
        assert_eq!(body["to"], "+43123456789");
        assert_eq!(body["urgent"], true);
        let text = body["text"].as_str().unwrap();
        expect!["CRITICAL test: this is a test: pve-01..03 lost corosync link 1: switch sw-b is down. Check the power of switch sw-b."].assert_eq(text);
    }

    #[test]
    fn signature_matches_openssl() {
        // printf '1795356202.{}' | openssl dgst -sha256 -hmac 0123456789abcdef
        let signature = hmac_signature(&SecretText::new("0123456789abcdef"), "1795356202", "{}");
        assert_eq!(
            signature,
            "v1=3e9a1ee36f996d1ae9940ab9caccd4235569332ea620cc89002848ed5ff6db81"
        );
    }
}
