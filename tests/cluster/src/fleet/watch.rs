//! Polls a collector's saved problems, and prints all of them as one JSON line: at first, and
//! whenever they change.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use proto::v1;
use serde_json::{Value, json};
use v1::query_client::QueryClient;

use super::audit::connect;
use super::tally::print;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(file: &Path) -> Result<()> {
    let mut before = None;
    let mut query = QueryClient::new(connect(file).await?);
    loop {
        let asked = v1::GetStatusRequest {
            cluster: String::new(),
            with_closed_problems: true,
            with_overview: false,
        };
        let clusters = query.get_status(asked).await?.into_inner().clusters;
        let all: Vec<Value> = clusters
            .iter()
            .flat_map(|one| &one.problems)
            .map(line)
            .collect();
        // While the ledger is slow or unread, the collector shows problems that are not saved.
        let are_saved = clusters.iter().all(|one| one.ledger_error.is_none());
        if are_saved && before.as_ref() != Some(&all) {
            print(&json!({"event": "problems", "all": all}));
            before = Some(all);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns, as JSON, the fields of a problem that must survive a collector restart.
fn line(problem: &v1::Problem) -> Value {
    let lines = problem.history.iter();
    let lines = lines.map(|line| json!([line.at_unix_ms, line.sentence]));
    let mut findings = Vec::new();
    for finding in &problem.findings {
        for subject in &finding.subjects {
            findings.push(json!([finding.rule, subject.label]));
        }
    }

    json!({
        "findings": findings,
        "former": problem.former_numbers,
        "number": problem.number,
        "rule": problem.rule,
        "subject": problem.subject_label(),
        "opened": problem.opened_unix_ms,
        "closed": problem.closed_unix_ms,
        "returns": problem.recurrences,
        "lines": lines.collect::<Vec<_>>(),
    })
}

/// Parses the problems from a printed line. Returns `None` for other lines and truncated ones.
#[must_use]
pub fn read(text: &str) -> Option<Vec<v1::Problem>> {
    let json: Value = serde_json::from_str(text).ok()?;
    let is_look = json.get("event").is_some_and(|event| event == "problems");
    let all = json.get("all").filter(|_| is_look)?;
    all.as_array()?.iter().map(problem).collect()
}

fn problem(json: &Value) -> Option<v1::Problem> {
    let lines = json.get("lines")?.as_array()?.iter().map(|line| {
        Some(v1::ProblemUpdate {
            at_unix_ms: line.get(0)?.as_i64()?,
            sentence: line.get(1)?.as_str()?.to_owned(),
        })
    });

    let mut findings = Vec::new();
    for finding in json.get("findings")?.as_array()? {
        findings.push(v1::ProblemFinding {
            rule: finding.get(0)?.as_str()?.to_owned(),
            subjects: vec![v1::Subject {
                label: finding.get(1)?.as_str()?.to_owned(),
                kind: None,
            }],
            ..v1::ProblemFinding::default()
        });
    }

    Some(v1::Problem {
        findings,
        former_numbers: serde_json::from_value(json.get("former")?.clone()).ok()?,
        number: json.get("number")?.as_u64()?,
        rule: json.get("rule")?.as_str()?.to_owned(),
        subject: Some(v1::Subject {
            label: json.get("subject")?.as_str()?.to_owned(),
            kind: None,
        }),
        opened_unix_ms: json.get("opened")?.as_i64()?,
        closed_unix_ms: json.get("closed")?.as_i64(),
        recurrences: u32::try_from(json.get("returns")?.as_u64()?).ok()?,
        history: lines.collect::<Option<_>>()?,
        ..v1::Problem::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_problems_can_be_parsed_back() {
        let problem = v1::Problem {
            number: 3,
            rule: "bond-degraded".to_owned(),
            subject: Some(v1::Subject {
                label: "pve-01/bond0".to_owned(),
                kind: None,
            }),
            opened_unix_ms: 5,
            closed_unix_ms: Some(7),
            recurrences: 1,
            history: vec![v1::ProblemUpdate {
                at_unix_ms: 5,
                sentence: "it is wrong".to_owned(),
            }],
            ..v1::Problem::default()
        };
        let text = json!({"event": "problems", "all": [line(&problem)]}).to_string();
        assert_eq!(read(&text), Some(vec![problem]));
        assert_eq!(read(&text[..text.len() - 9]), None);
        assert_eq!(read(r#"{"event":"ack"}"#), None);
    }
}
