//! Chats at which alerts do not arrive, and what is not known of it. Where all is well nothing is said.

use jiff::Timestamp;
use proto::v1;

use crate::client::{ReceiverStates, StatusAnswer};
use crate::terminal;

/// What was said of this cluster's.
pub(super) fn receivers_of<'a>(
    answered: &'a StatusAnswer,
    status: &v1::ClusterStatus,
) -> Option<&'a ReceiverStates> {
    let cluster = status.cluster.as_ref()?;
    answered.receivers.get(&cluster.id)
}

/// The same, where it is known.
pub(super) fn told<'a>(
    answered: &'a StatusAnswer,
    status: &v1::ClusterStatus,
) -> Option<&'a v1::ListReceiversResponse> {
    match receivers_of(answered, status)? {
        ReceiverStates::Told(told) => Some(told),
        ReceiverStates::NotTold | ReceiverStates::Unknown { .. } => None,
    }
}

/// A line for each that is failing.
pub(super) fn failing(receivers: Option<&ReceiverStates>, now: Timestamp) -> Vec<String> {
    match receivers {
        None | Some(ReceiverStates::NotTold) => Vec::new(),
        Some(ReceiverStates::Unknown { why }) => {
            let line = format!(
                "cannot tell if alerts are delivered: {}",
                terminal::foreign(why)
            );
            vec![line]
        }
        Some(ReceiverStates::Told(told)) => {
            let failing = told.receivers.iter();
            let failing = failing.filter(|one| one.failing_since_unix_ms.is_some());
            failing.map(|one| line(one, now)).collect()
        }
    }
}

/// `receiver ops-slack (slack): nothing has arrived for 12 min, 3 messages wait: answered 403`
fn line(one: &v1::Receiver, now: Timestamp) -> String {
    // The clocks of two machines: what begins in the future begins now.
    let ms = now
        .as_millisecond()
        .saturating_sub(one.failing_since_unix_ms());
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
    let why = match one.last_error() {
        "" => String::new(),
        why => format!(": {why}"),
    };
    terminal::foreign(&(line + &why))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn only_what_fails_is_told() {
        let receiver = |name: &str, since_unix_ms: i64, pending, why: &str| v1::Receiver {
            name: name.to_owned(),
            kind: "slack".to_owned(),
            pending,
            failing_since_unix_ms: Some(since_unix_ms).filter(|since| *since != 0),
            last_error: Some(why.to_owned()).filter(|why| !why.is_empty()),
        };
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let since = now.as_millisecond() - 12 * 60_000;
        let told = ReceiverStates::Told(v1::ListReceiversResponse {
            receivers: vec![
                receiver("well", 0, Some(3), ""),
                receiver("ops-slack", since, Some(3), "answered 403"),
                receiver("other", since, Some(1), ""),
                receiver("ahead", i64::MAX, None, "a\nb"),
            ],
            given_up: Some(0),
        });
        expect![[r#"
            receiver ops-slack (slack): nothing has arrived for 12 min, 3 messages wait: answered 403
            receiver other (slack): nothing has arrived for 12 min, 1 message waits
            receiver ahead (slack): nothing has arrived for 0 s, an unknown number of messages waits: a\nb"#]].assert_eq(&failing(Some(&told), now).join("\n"));
        assert_eq!(failing(Some(&ReceiverStates::NotTold), now), [""; 0]);
        assert_eq!(failing(None, now), [""; 0]);
        let why = "it ended".to_owned();
        let lines = failing(Some(&ReceiverStates::Unknown { why }), now);
        expect!["cannot tell if alerts are delivered: it ended"].assert_eq(&lines.join("\n"));
    }
}
