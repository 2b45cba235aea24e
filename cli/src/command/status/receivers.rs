//! Formats the alert receivers to which delivery fails. Working receivers are not shown.

use jiff::Timestamp;
use proto::v1;

use crate::terminal;

/// One line for each failing receiver.
pub(super) fn failing(receivers: &[v1::Receiver], now: Timestamp) -> Vec<String> {
    let line = |one: &v1::Receiver| Some(line(one, one.failing_since_unix_ms?, now));
    receivers.iter().filter_map(line).collect()
}

/// Formats one failing receiver: `receiver ops-slack (slack): nothing has arrived for 12 min, 3
/// messages wait: answered 403`.
fn line(one: &v1::Receiver, since_unix_ms: i64, now: Timestamp) -> String {
    // The collector's clock can be ahead of this one: a start in the future counts as now.
    let ms = now.as_millisecond().saturating_sub(since_unix_ms);
    let age = terminal::age(u64::try_from(ms).unwrap_or_default());
    let wait = match one.pending {
        None => "an unknown number of messages waits".to_owned(),
        Some(0) => "no message waits".to_owned(),
        Some(1) => "1 message waits".to_owned(),
        Some(many) => format!("{many} messages wait"),
    };
    let line = format!(
        "receiver {} ({}): nothing has arrived for {age}, {wait}",
        one.name, one.kind
    );
    let why = match &one.error {
        None => String::new(),
        Some(why) => format!(": {why}"),
    };
    terminal::foreign(&(line + &why))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn only_failing_receivers_are_shown() {
        let receiver =
            |name: &str, failing_since_unix_ms, pending, error: Option<&str>| v1::Receiver {
                name: name.to_owned(),
                kind: "slack".to_owned(),
                pending,
                failing_since_unix_ms,
                error: error.map(str::to_owned),
            };
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let since = now.as_millisecond() - 12 * 60_000;
        let receivers = [
            receiver("well", None, Some(3), None),
            receiver("ops-slack", Some(since), Some(3), Some("answered 403")),
            receiver("other", Some(since), Some(1), None),
            receiver("ahead", Some(i64::MAX), None, Some("a\nb")),
        ];
        expect![[r#"
            receiver ops-slack (slack): nothing has arrived for 12 min, 3 messages wait: answered 403
            receiver other (slack): nothing has arrived for 12 min, 1 message waits
            receiver ahead (slack): nothing has arrived for 0 s, an unknown number of messages waits: a\nb"#]].assert_eq(&failing(&receivers, now).join("\n"));
    }
}
