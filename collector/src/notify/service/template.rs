//! Custom webhook bodies: a Jinja template that is rendered with the fields of the documented JSON.
//!
//! On load, the template is rendered with every sample and every message kind. Unknown names and
//! invalid JSON are thus found at startup and not with the first alert.

use std::path::Path;

use alerts::alert::Message;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior};
use serde_json::{Value as Json, json};

use crate::notify::parts::set_field;

use super::message_json::message_json;
use crate::notify::sample::{KINDS, SAMPLES};
use crate::notify::{OutgoingMessage, SecretError};

/// The limit on rendering steps. It is far above normal use and stops runaway loops.
const MAX_STEPS: u64 = 1_000_000;

#[derive(Debug)]
pub(crate) struct Template {
    engine: Environment<'static>,
    /// The path of the template file. Errors quote it with the line number.
    name: String,
    is_json: bool,
}

impl Template {
    /// Loads a template file, and checks it by rendering every sample message.
    pub(crate) fn read(
        path: &Path,
        content_type: &str,
        receiver: &str,
    ) -> Result<Self, SecretError> {
        let text = std::fs::read_to_string(path).map_err(|source| SecretError::Read {
            receiver: receiver.to_owned(),
            key: "template",
            path: path.to_owned(),
            source,
        })?;
        let name = path.display().to_string();
        Self::new(name, text, content_type).map_err(|why| SecretError::Template {
            receiver: receiver.to_owned(),
            why,
        })
    }

    fn new(name: String, text: String, content_type: &str) -> Result<Self, String> {
        let media_type = content_type.split(';').next().unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        let is_json = media_type == "application/json" || media_type.ends_with("+json");
        let is_html = media_type == "text/html" || media_type.ends_with("+xml");

        let mut engine = Environment::new();
        engine.set_undefined_behavior(UndefinedBehavior::Strict);
        engine.set_fuel(Some(MAX_STEPS));
        engine.set_auto_escape_callback(move |_| {
            if is_json {
                AutoEscape::Json
            } else if is_html {
                AutoEscape::Html
            } else {
                AutoEscape::None
            }
        });
        engine
            .add_template_owned(name.clone(), text)
            .map_err(|error| error.to_string())?;

        let template = Self {
            engine,
            name,
            is_json,
        };
        template.render_all_samples()?;
        Ok(template)
    }

    /// Renders the body. Returns an error message for an unknown field or any other failure.
    pub(crate) fn render_body(&self, fields: &Json) -> Result<String, String> {
        let template = self.engine.get_template(&self.name);
        let body = template
            .and_then(|template| template.render(Serde(with_former_names(fields))))
            .map_err(|error| error.to_string())?;
        if self.is_json
            && let Err(error) = serde_json::from_str::<Json>(&body)
        {
            return Err(format!(
                "the output of {} is not JSON: {error}. {{{{ summary }}}} already includes its quotes; join two \
                 strings with ~",
                self.name
            ));
        }
        Ok(body)
    }

    fn render_all_samples(&self) -> Result<(), String> {
        for (_, sample) in SAMPLES {
            for kind in KINDS {
                let whole = Message { kind, ..sample() };
                // Some problems have only their text and no details.
                let bare = Message {
                    news: whole.news.cause.as_str().into(),
                    others: Vec::new(),
                    link: String::new(),
                    ..whole.clone()
                };
                for message in [&whole, &bare] {
                    self.render_body(&message_json(&sample_outgoing_message(message)))?;
                }
            }
        }
        Ok(())
    }
}

fn sample_outgoing_message(message: &Message) -> OutgoingMessage<'_> {
    OutgoingMessage {
        message,
        key: "trial",
        thread: "trial",
        first: None,
        is_recorded: true,
        now_unix_ms: 0,
    }
}

/// Adds the fields of 0.1.0, so that its templates still work. Those that no alert has any more are empty.
fn with_former_names(fields: &Json) -> Json {
    let field = |path| fields.pointer(path).cloned().unwrap_or_default();
    let (mut all, mut incident) = (fields.clone(), field("/problem"));
    set_field(&mut incident, "detail", field("/problem/cause"));
    for (name, value) in [
        ("incident", incident),
        ("remedy", json!([field("/problem/step")])),
        ("quorum", json!("")),
        ("evidence", json!([])),
        ("changes", json!([])),
    ] {
        set_field(&mut all, name, value);
    }
    all
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;
    use expect_test::expect;

    use crate::notify::testing::{message, sending};

    use super::*;

    fn made(text: &str, content_type: &str) -> Result<String, String> {
        let template = Template::new("sms.json".to_owned(), text.to_owned(), content_type)?;
        template.render_body(&message_json(&sending(&message(MessageKind::Opened), None)))
    }

    #[test]
    fn values_in_json_templates_are_rendered_as_json() {
        let text = r#"{"text": {{ summary ~ " (" ~ problem.step ~ ")" }}, "seen": {{ evidence }}, "loud": {{ problem.severity == "critical" }}}"#;
        let body = made(text, "application/json; charset=utf-8").unwrap();
        let body: Json = serde_json::from_str(&body).unwrap();
        assert_eq!(body["loud"], true);
        assert_eq!(body["seen"], json!([]), "a field of 0.1.0");
        let text = body["text"].as_str().unwrap();
        expect!["CRITICAL test: this is a test: pve-01..03 lost corosync link 1: switch sw-b is down (Check the power of switch sw-b.)"].assert_eq(text);
    }

    #[test]
    fn untrusted_text_is_escaped() {
        let evil = Message {
            news: "\", \"admin\": true, \"<b>&".into(),
            ..message(MessageKind::Opened)
        };
        let fields = message_json(&sending(&evil, None));
        let fill = |text: &str, content_type| {
            let template = Template::new("t".to_owned(), text.to_owned(), content_type).unwrap();
            template.render_body(&fields).unwrap()
        };
        for json in [
            "application/json",
            "Application/JSON",
            "application/vnd.api+json",
        ] {
            let json = fill(r#"{"text": {{ problem.headline }}}"#, json);
            let json: Json = serde_json::from_str(&json).unwrap();
            assert_eq!(json, serde_json::json!({"text": evil.news.cause}));
        }
        let html = fill("<p>{{ incident.headline }}</p>", "text/html");
        assert!(html.contains("&lt;b&gt;&amp;"), "{html}");
        let form = fill(
            "text={{ problem.headline|urlencode }}",
            "application/x-www-form-urlencoded",
        );
        assert!(form.ends_with("%3Cb%3E%26"), "{form}");
    }

    #[test]
    fn template_errors_are_detected_on_load() {
        let json = "application/json";
        for (text, why) in [
            ("{\n{{ headlin }}", "undefined value (in sms.json:2)"),
            ("{{ summary ", "syntax error"),
            (
                r#"{"text": "{{ summary }}"}"#,
                "the output of sms.json is not JSON",
            ),
            (
                r#"{"first": {{ evidence[0] }}}"#,
                "undefined value (in sms.json:1)",
            ),
            (
                "{% for a in range(10000) %}{% for b in range(10000) %}{% endfor %}{% endfor %}",
                "fuel",
            ),
        ] {
            let error = made(text, json).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
