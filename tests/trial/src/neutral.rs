//! Neutral answers, for evidence that agents did not report yet when a trial was recorded.
//!
//! The product rightly treats a missing input as unknown, which would turn every older GO into
//! UNKNOWN. So the harness adds a reading that shows no fault, and says that it did.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

/// The name of a family of facts, and its neutral reading as JSON.
type NeutralAnswer = (&'static str, &'static str);

/// Add a row with each new family, and record again only the trials that are about it.
const ANSWERS: &[NeutralAnswer] = &[
    (
        "guest_traffic",
        r#"{"at": "2027-01-01T00:00:00Z", "known":
            {"cards": {}, "heard": {}, "flooded": [], "tunnel_peers": {}, "not_forwarding": []}}"#,
    ),
    (
        "filters",
        r#"{"at": "2027-01-01T00:00:00Z", "known": {"bridges": [], "routed": []}}"#,
    ),
];

/// Returns the recording with the answers that it lacks, and their families.
pub(crate) fn complete(recording: &str) -> Result<(String, Vec<&'static str>)> {
    let (mut completed, mut families) = (recording.to_owned(), Vec::new());
    for &(family, reading) in ANSWERS {
        if let Some(supplied) = supply(&completed, (family, reading))? {
            completed = supplied;
            families.push(family);
        }
    }
    Ok((completed, families))
}

/// Makes every agent report the answer. Returns `None` if the recording has real facts of its family.
fn supply(recording: &str, (family, reading): NeutralAnswer) -> Result<Option<String>> {
    let reading: Value = reading.parse()?;
    let mut supplied = String::new();
    for line in recording.lines() {
        let mut entry: Value = line.parse()?;
        if let Some(Value::Object(nodes)) = entry.pointer_mut("/input/start/cluster/nodes") {
            for seen in nodes.values_mut().filter_map(|node| node.get_mut("seen")) {
                let held =
                    json!({"fact": [family, reading], "read_at_ms": seen.get("heard_at_ms")});
                if let Some(Value::Object(facts)) = seen.get_mut("facts")
                    && !facts.is_empty()
                    && facts.insert(family.to_owned(), held).is_some()
                {
                    return Ok(None);
                }
            }
        }

        if let Some(message) = entry.pointer_mut("/input/message/message") {
            let now_ms = message
                .get("boottime_ms")
                .context("a message has no time")?
                .clone();
            let is_whole = message.pointer("/decoded/facts/is_whole") == Some(&Value::Bool(true));

            if let Some(Value::Array(facts)) = message.pointer_mut("/decoded/facts/facts") {
                if facts.iter().any(|fact| is_of(fact, family)) {
                    return Ok(None);
                }
                if is_whole {
                    facts.push(json!({
                        "fact": [family, reading],
                        "read_at_boottime_ms": now_ms,
                        "is_understood": true,
                        "bytes": 0,
                    }));
                }
            }

            // This keeps the fact fresh, but only while its agent reports.
            if let Some(Value::Array(ages_s)) = message.pointer_mut("/decoded/heartbeat/ages_s") {
                ages_s.push(json!([family, 0]));
            }
        }
        supplied += &format!("{entry}\n");
    }
    Ok(Some(supplied))
}

fn is_of(fact: &Value, family: &str) -> bool {
    fact.pointer("/fact/0").is_some_and(|name| name == family)
}

#[cfg(test)]
mod tests {
    use quorate_tests::collector_binary;

    use super::*;
    use crate::record::Answer;
    use crate::recordings;
    use crate::replay::Replay;

    const NO_CEPH: NeutralAnswer = ("ceph", r#""absent""#);

    fn answer(recording: &str) -> Answer {
        let replay = Replay::run(&collector_binary().unwrap(), recording).unwrap();
        replay.verdicts[0].1.answer
    }

    /// Removes the facts about Ceph, as if agents had not known it.
    fn without_ceph(value: &mut Value) {
        match value {
            Value::Array(items) => {
                items.retain(|item| !is_of(item, "ceph"));
                items.iter_mut().for_each(without_ceph);
            }
            Value::Object(fields) => {
                fields.retain(|_, field| !is_of(field, "ceph"));
                fields.values_mut().for_each(without_ceph);
            }
            _ => {}
        }
    }

    #[test]
    fn older_recordings_keep_their_go() {
        let moment = include_str!("../../../crates/judge/testdata/verdicts/healthy.jsonl");
        for real in [&recordings::read("stock-healthy").unwrap(), moment] {
            assert_eq!(supply(real, NO_CEPH).unwrap(), None);

            let mut older = String::new();
            for line in real.lines() {
                let mut entry: Value = line.parse().unwrap();
                without_ceph(&mut entry);
                older += &format!("{entry}\n");
            }
            assert_eq!(answer(&older), Answer::Unknown);
            assert_eq!(
                answer(&supply(&older, NO_CEPH).unwrap().unwrap()),
                Answer::Go
            );
        }
    }
}
