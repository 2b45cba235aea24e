//! The JSON form of a message, which webhooks and commands receive.
//!
//! `docs/reference/alerts.md` documents the format. Fields can be added freely; `version` changes when a
//! field is removed or changes its meaning.

use serde_json::{Value as Json, json};

use super::OutgoingMessage;
use super::parts::{PLAIN_BYTES, fitted, rfc3339};

const VERSION: u32 = 1;
/// The limit for each text field, far above the length of any real sentence.
const TEXT_BYTES: usize = 16_000;
const MAX_TEXTS: usize = 32;

pub(super) fn message_json(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let mut people = Vec::new();
    for person in message.text.people.iter().take(MAX_TEXTS) {
        people.push(json!({
            "action": person.action,
            "name": limited(&person.name),
            "reason": limited(&person.reason),
        }));
    }

    json!({
        "version": VERSION,
        "delivery": sending.key,
        "thread": sending.thread,
        "kind": message.kind.name(),
        "cluster": {"id": limited(&message.cluster_id), "name": limited(&message.cluster)},
        "incident": {
            "number": message.incident,
            "rule": limited(&message.rule),
            "subject": limited(&message.subject),
            "severity": message.severity.to_string(),
            "headline": limited(&message.text.title()),
            "detail": limited(&message.text.details()),
            "guests": views::convert::guests(&message.text),
            "people": people,
            "began": rfc3339(message.began_unix_ms),
            "at": rfc3339(message.at_unix_ms),
            "explains": message.explains,
        },
        "summary": limited(&message.summary()),
        "quorum": limited(&message.quorum),
        "evidence": limited_list(&message.evidence),
        "others": limited_list(&message.others),
        "remedy": limited_list(&message.remedy),
        "link": limited(&message.link),
        "recorded": sending.is_recorded,
    })
}

fn limited(text: &str) -> String {
    fitted(text, TEXT_BYTES, PLAIN_BYTES)
}

fn limited_list(texts: &[String]) -> Vec<String> {
    texts
        .iter()
        .take(MAX_TEXTS)
        .map(|text| limited(text))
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
        let page = include_str!("../../../docs/reference/alerts.md");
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
