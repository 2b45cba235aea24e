//! Says whether alerts reach anybody, for the page and the terminal.

use proto::v1::{Receiver, ReceiverTest, State};

/// Returns the state of one receiver, and a word for it. Only a delivery shows that it works.
pub fn receiver_state(receiver: &Receiver) -> (State, &'static str) {
    if receiver.failing_since_unix_ms.is_some() {
        (State::Broken, "fails")
    } else if receiver.last_delivered_unix_ms.is_some() {
        (State::Working, "ok")
    } else {
        (State::Assumed, "untested")
    }
}

/// Returns the state of all receivers, and the words that follow "Alerts".
pub fn summary(receivers: &[Receiver]) -> (State, String) {
    match names_in_state(receivers, State::Broken).as_slice() {
        [] => {}
        [name] => return (State::Broken, format!("{name} fails")),
        several => return (State::Broken, format!("{} receivers fail", several.len())),
    }

    let working = name_or_count(&names_in_state(receivers, State::Working));
    let untested = name_or_count(&names_in_state(receivers, State::Assumed));
    match (working, untested) {
        (None, None) => (State::Degraded, "go nowhere: no receiver".to_owned()),
        (None, Some(untested)) => (State::Degraded, format!("go nowhere: {untested} untested")),
        (Some(working), None) => (State::Working, format!("{working} ok")),
        (Some(working), Some(untested)) => {
            (State::Working, format!("{working} ok, {untested} untested"))
        }
    }
}

/// Like [`summary`], as a line of its own: `Alerts: telegram ok`.
pub fn headline(receivers: &[Receiver]) -> (State, String) {
    match summary(receivers) {
        (State::Degraded, words) => (State::Degraded, format!("Alerts {words}")),
        (state, words) => (state, format!("Alerts: {words}")),
    }
}

/// Says whether a test alert was delivered, and if not, why.
pub fn test_sentence(test: &ReceiverTest) -> String {
    if test.is_delivered {
        format!(
            "The test was delivered to {}. Check that it reached you.",
            test.name
        )
    } else {
        format!(
            "The test was not delivered to {}: {}",
            test.name,
            test.error()
        )
    }
}

fn names_in_state(receivers: &[Receiver], wanted: State) -> Vec<&str> {
    receivers
        .iter()
        .filter(|receiver| receiver_state(receiver).0 == wanted)
        .map(|receiver| receiver.name.as_str())
        .collect()
}

fn name_or_count(names: &[&str]) -> Option<String> {
    match names {
        [] => None,
        [name] => Some((*name).to_owned()),
        several => Some(format!("{} receivers", several.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alerts_go_nowhere_until_one_has_delivered() {
        let new = Receiver {
            name: "mail".to_owned(),
            ..Receiver::default()
        };
        let good = Receiver {
            name: "ntfy".to_owned(),
            last_delivered_unix_ms: Some(1),
            ..Receiver::default()
        };
        let bad = Receiver {
            failing_since_unix_ms: Some(2),
            ..good.clone()
        };

        for (receivers, state, words) in [
            (vec![], State::Degraded, "go nowhere: no receiver"),
            (
                vec![new.clone()],
                State::Degraded,
                "go nowhere: mail untested",
            ),
            (
                vec![new, good.clone()],
                State::Working,
                "ntfy ok, mail untested",
            ),
            (vec![good.clone(); 2], State::Working, "2 receivers ok"),
            (vec![good, bad.clone()], State::Broken, "ntfy fails"),
            (vec![bad; 2], State::Broken, "2 receivers fail"),
        ] {
            assert_eq!(summary(&receivers), (state, words.to_owned()));
        }
    }
}
