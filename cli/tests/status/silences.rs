//! End-to-end tests of silences, acknowledgements and receivers against a stub collector.

use std::path::Path;

use proto::v1::alerts_server::{Alerts, AlertsServer};

use super::*;

const HOUR_MS: i64 = 3_600_000;

/// A stub alerts service. Refuses requests for incident 404, fails to store those for incident 503,
/// and accepts the rest.
struct Words;

#[async_trait]
impl Alerts for Words {
    async fn silence(
        &self,
        request: Request<v1::SilenceRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let asked = request.into_inner();
        let hours =
            (asked.until_unix_ms - jiff::Timestamp::now().as_millisecond() + HOUR_MS / 2) / HOUR_MS;
        let printed = format!(
            "{} {} {:?} {hours} h {} {}",
            asked.rule, asked.subject, asked.incident, asked.reason, asked.cluster
        );
        answer(asked.incident.unwrap_or_default(), &printed)
    }

    async fn expire(
        &self,
        request: Request<v1::ExpireRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let id = request.into_inner().id;
        answer(id, &format!("silence {id} is over"))
    }

    async fn list_silences(
        &self,
        request: Request<v1::ListSilencesRequest>,
    ) -> Result<Response<v1::ListSilencesResponse>, Status> {
        if request.into_inner().cluster == "other" {
            return Err(Status::permission_denied("not this cluster"));
        }
        Ok(Response::new(v1::ListSilencesResponse {
            silences: vec![v1::Silence {
                id: 3,
                is_active: true,
                sentence: "silence 3: rule bond-*: until then".to_owned(),
                ..v1::Silence::default()
            }],
            acknowledgements: vec![v1::Acknowledgement {
                sentence: "#7 is known to anna".to_owned(),
                ..v1::Acknowledgement::default()
            }],
        }))
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<v1::AlertResponse>, Status> {
        let asked = request.into_inner();
        let printed = format!("#{} is known: {}", asked.incident, asked.reason);
        answer(asked.incident, &printed)
    }
}

fn answer(number: u64, sentence: &str) -> Result<Response<v1::AlertResponse>, Status> {
    let (status, sentence) = match number {
        404 => (v1::OutcomeStatus::Refused, "there is no such thing"),
        503 => (v1::OutcomeStatus::Unknown, "the ledger cannot be written"),
        _ => (v1::OutcomeStatus::Done, sentence),
    };
    Ok(Response::new(v1::AlertResponse {
        outcome: Some(v1::Outcome {
            status: status.into(),
            summary: sentence.to_owned(),
            reasons: Vec::new(),
        }),
        ..v1::AlertResponse::default()
    }))
}

fn ask_in(dir: &Path, words: &[&str]) -> Output {
    let ca = ca();
    let routes = Routes::new(QueryServer::new(Collector)).add_service(AlertsServer::new(Words));
    let address = serve_all(&ca, routes).to_string();
    let file = identity(dir, &[address], &ca, &ca);
    run(
        dir,
        &[words, &["--identity", file.to_str().unwrap()]].concat(),
    )
}

#[track_caller]
fn check(words: &[&str], code: i32, expected: &str) {
    let dir = tempfile::tempdir().unwrap();
    let output = ask_in(dir.path(), words);
    assert_eq!(
        (output.status.code(), text(&output.stdout).as_str()),
        (Some(code), expected),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn silence_can_be_added_listed_and_expired() {
    let add = ["silence", "add", "--reason", "new cables"];
    let of = |words: &[&'static str]| [&add[..], words].concat();
    check(
        &of(&[
            "--rule",
            "bond-*",
            "--subject",
            "pve-0[1-3]",
            "--until",
            "8h",
        ]),
        0,
        "DONE - bond-* pve-0[1-3] None 8 h new cables\n",
    );
    check(
        &of(&["--incident", "#7", "--until", "2w", "--cluster", "pve"]),
        0,
        "DONE -   Some(7) 336 h new cables pve\n",
    );
    check(
        &of(&["--incident", "404", "--until", "90m"]),
        2,
        "REFUSED - there is no such thing\n",
    );
    check(
        &of(&["--incident", "404", "--until", "90m", "--json"]),
        2,
        concat!(
            r#"{"outcome":{"status":"refused","summary":"there is no such thing","reasons":[]},"#,
            r#""silence":null,"acknowledgement":null}"#,
            "\n"
        ),
    );
    check(
        &["silence", "list"],
        0,
        "silence 3: rule bond-*: until then\n#7 is known to anna\n",
    );
    let dir = tempfile::tempdir().unwrap();
    let list = ask_in(dir.path(), &["silence", "list", "--json"]);
    let list: Value = serde_json::from_slice(&list.stdout).unwrap();
    assert_eq!(list["silences"][0]["is_active"], true, "{list}");
    check(&["silence", "expire", "3"], 0, "DONE - silence 3 is over\n");
    check(
        &["silence", "expire", "503"],
        3,
        "UNKNOWN - the ledger cannot be written\n",
    );
}

#[test]
fn ack_command_acknowledges_an_incident() {
    let ack = |number| ["ack", number, "--reason", "on it"];
    check(&ack("7"), 0, "DONE - #7 is known: on it\n");
    check(&ack("#7"), 0, "DONE - #7 is known: on it\n");
    check(&ack("404"), 2, "REFUSED - there is no such thing\n");
    check(&ack("503"), 3, "UNKNOWN - the ledger cannot be written\n");
}

#[test]
fn outcome_is_unknown_without_a_collector() {
    let dir = tempfile::tempdir().unwrap();
    for words in [
        &["ack", "7", "--reason", "x"][..],
        &["silence", "expire", "3"],
        &[
            "silence",
            "add",
            "--incident",
            "7",
            "--until",
            "8h",
            "--reason",
            "x",
        ],
    ] {
        let words = [words, &["--identity", "/nowhere.json"]].concat();
        let output = run(dir.path(), &words);
        assert_eq!(output.status.code(), Some(3), "{words:?}");
        let printed = text(&output.stdout);
        assert!(
            printed.starts_with("UNKNOWN - ") && printed.contains("/nowhere.json"),
            "{printed}"
        );
        let output = run(dir.path(), &[&words[..], &["--json"]].concat());
        assert_eq!(output.status.code(), Some(3), "{words:?}");
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(answer["error"].as_str().unwrap().contains("/nowhere.json"));
    }
    let list = ["silence", "list", "--identity", "/nowhere.json"];
    let printed = check_no_answer(&run(dir.path(), &list), &["/nowhere.json"]);
    expect!["error: there is no /nowhere.json: create it on the collector with `quorate-collector operator add NAME --out FILE`, then pass it with --identity"].assert_eq(&printed);
    let refused = ask_in(dir.path(), &["silence", "list", "--cluster", "other"]);
    check_no_answer(&refused, &["not this cluster"]);
}

#[test]
fn invalid_silence_and_ack_arguments_are_usage_errors() {
    let dir = tempfile::tempdir().unwrap();
    let add = ["silence", "add", "--reason", "x"];
    for words in [
        &["silence"][..],
        &["silence", "expire"],
        &["silence", "expire", "bond-*"],
        &["ack", "7"],
        &["ack", "bond-degraded", "--reason", "x"],
        &[&add[..], &["--until", "8h"]].concat(),
        &[&add[..], &["--rule", "bond-*"]].concat(),
        &[&add[..], &["--rule", "bond-[", "--until", "8h"]].concat(),
        &[&add[..], &["--subject", "", "--until", "8h"]].concat(),
        &[&add[..], &["--rule", "bond-*", "--until", "soon"]].concat(),
        &["silence", "add", "--rule", "bond-*", "--until", "8h"],
    ] {
        let output = run(dir.path(), words);
        assert_eq!(output.status.code(), Some(64), "{words:?}");
    }
    for words in [["silence", "--help"], ["ack", "--help"]] {
        assert_eq!(run(dir.path(), &words).status.code(), Some(0));
    }
}

#[test]
fn status_shows_failing_alert_receiver() {
    let dir = tempfile::tempdir().unwrap();
    let output = ask_in(dir.path(), &["status", "--cluster", "failing"]);
    let shown = text(&output.stdout);
    let (_, own) = shown.split_once("Quorate itself:").unwrap();
    assert!(
        own.contains("warning: alerts do not reach receiver ops-slack: answered 403"),
        "{shown}"
    );
    assert!(!own.contains('#'), "{shown}");

    let output = ask_in(dir.path(), &["status", "--cluster", "failing", "--json"]);
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    let cluster = &answer["clusters"][0];
    assert_eq!(
        cluster["receivers"],
        json!([
            {"name": "well", "kind": "slack", "pending": 3, "failing_since": null, "error": null},
            {"name": "ops-slack", "kind": "slack", "pending": 3, "failing_since": "1970-01-01T00:00:01Z",
             "error": "answered 403"},
        ])
    );
    assert_eq!(cluster["undelivered_alerts"], 2);
}
