//! The JSON form of a message, which webhooks and commands receive.
//!
//! `docs/reference/alerts.md` documents the format. Fields can be added freely; `version` changes when a
//! field is removed or changes its meaning.

use jiff::Timestamp;
use serde_json::{Value as Json, json};

use super::OutgoingMessage;
use super::parts::{PLAIN_BYTES, fitted};

const VERSION: u32 = 1;
/// The limit for each text field, far above the length of any real sentence.
const TEXT_BYTES: usize = 16_000;
const MAX_TEXTS: usize = 32;

pub(super) fn message_json(sending: &OutgoingMessage<'_>) -> Json {
    let message = sending.message;
    let text = |text: &str| fitted(text, TEXT_BYTES, PLAIN_BYTES);
    let texts = |texts: &[String]| -> Vec<String> {
        texts.iter().take(MAX_TEXTS).map(|one| text(one)).collect()
    };
    let people = message.text.people.iter().take(MAX_TEXTS).map(
        |one| json!({"action": one.action, "name": text(&one.name), "reason": text(&one.reason)}),
    );
    json!({
        "version": VERSION,
        "delivery": sending.key,
        "thread": sending.thread,
        "kind": message.kind.name(),
        "cluster": {"id": text(&message.cluster_id), "name": text(&message.cluster)},
        "incident": {
            "number": message.incident,
            "rule": text(&message.rule),
            "subject": text(&message.subject),
            "severity": message.severity.to_string(),
            "headline": text(&message.text.title()),
            "detail": text(&message.text.details()),
            "guests": views::convert::guests(&message.text),
            "people": Vec::from_iter(people),
            "began": moment(message.began_unix_ms),
            "at": moment(message.at_unix_ms),
            "explains": message.explains,
        },
        "summary": text(&message.summary()),
        "quorum": text(&message.quorum),
        "evidence": texts(&message.evidence),
        "others": texts(&message.others),
        "remedy": texts(&message.remedy),
        "link": text(&message.link),
        "recorded": sending.is_recorded,
    })
}

fn moment(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms)
        .unwrap_or(Timestamp::UNIX_EPOCH)
        .to_string()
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
