//! The JSON form of a message, which webhooks and commands receive.
//!
//! `docs/reference/alerts.md` documents the format. Fields can be added freely; `version` changes when a
//! field is removed or changes its meaning.

use serde_json::{Value as Json, json};

use crate::notify::OutgoingMessage;
use crate::notify::parts::{PLAIN_BYTES, escape_to_fit, format_rfc3339};

const VERSION: u32 = 2;
/// The limit for each text field, far above the length of any real sentence.
const TEXT_BYTES: usize = 16_000;
const MAX_TEXTS: usize = 32;

pub(crate) fn message_json(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let mut people = Vec::new();
    for person in message.news.people.iter().take(MAX_TEXTS) {
        people.push(json!({
            "action": person.action,
            "name": truncated_text(&person.name),
            "reason": truncated_text(&person.reason),
        }));
    }

    json!({
        "version": VERSION,
        "delivery": sending.key,
        "thread": sending.thread,
        "kind": message.kind.name(),
        "cluster": {"id": truncated_text(&message.cluster_id), "name": truncated_text(&message.cluster)},
        "problem": {
            "number": message.problem,
            "rule": truncated_text(&message.rule),
            "subject": truncated_text(&message.subject),
            "severity": message.severity.to_string(),
            "headline": truncated_text(&message.news.title()),
            "cause": truncated_text(&message.news.cause_line()),
            "step": truncated_text(&message.news.step_line()),
            "guests": views::convert::guests(&message.news.hurt),
            "people": people,
            "began": format_rfc3339(message.began_unix_ms),
            "at": format_rfc3339(message.at_unix_ms),
        },
        "summary": truncated_text(&message.summary()),
        "others": truncated_texts(&message.others),
        "link": truncated_text(&message.link),
        "recorded": sending.is_recorded,
    })
}

fn truncated_text(text: &str) -> String {
    escape_to_fit(text, TEXT_BYTES, PLAIN_BYTES)
}

fn truncated_texts(texts: &[String]) -> Vec<String> {
    texts
        .iter()
        .take(MAX_TEXTS)
        .map(|text| truncated_text(text))
        .collect()
}

#[cfg(test)]
mod tests {
    use alerts::alert::MessageKind;

    use crate::notify::testing::{message, sending};

    use super::*;

    /// Collects the paths of all fields in order, such as `a` and `a.b`.
    fn fields(of: &str, json: &Json, found: &mut Vec<String>) {
        for (name, value) in json.as_object().into_iter().flatten() {
            found.push(format!("{of}{name}"));
            fields(&format!("{of}{name}."), value, found);
        }
    }

    #[test]
    fn documentation_lists_every_field() {
        let page = include_str!("../../../../docs/reference/alerts.md");
        let shown = page.split("```json\n").nth(1).unwrap();
        let shown: Json = serde_json::from_str(shown.split("```").next().unwrap()).unwrap();
        let (mut on_the_page, mut told_here) = (Vec::new(), Vec::new());
        fields("", &shown, &mut on_the_page);
        fields(
            "",
            &message_json(&sending(&message(MessageKind::Opened), None)),
            &mut told_here,
        );
        assert_eq!(on_the_page, told_here);
    }
}
