//! End-to-end tests of mutes and receivers against a stub collector.

use std::path::Path;

use proto::v1::alerts_server::{Alerts, AlertsServer};

use super::*;

const HOUR_MS: i64 = 3_600_000;

/// A stub alerts service. Refuses requests for problem 404, fails to store those for problem 503,
/// and accepts the rest.
struct Words;

#[async_trait]
impl Alerts for Words {
    async fn mute(
        &self,
        request: Request<v1::MuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let asked = request.into_inner();
        let hours =
            (asked.until_unix_ms - jiff::Timestamp::now().as_millisecond() + HOUR_MS / 2) / HOUR_MS;
        let printed = format!(
            "#{} {hours} h {} {}",
            asked.problem, asked.accept, asked.reason
        );
        answer(asked.problem, &printed)
    }

    async fn unmute(
        &self,
        request: Request<v1::UnmuteRequest>,
    ) -> Result<Response<v1::MuteResponse>, Status> {
        let id = request.into_inner().problem;
        answer(id, &format!("mute {id} is over"))
    }

    async fn list_mutes(
        &self,
        request: Request<v1::ListMutesRequest>,
    ) -> Result<Response<v1::ListMutesResponse>, Status> {
        if request.into_inner().cluster == "other" {
            return Err(Status::permission_denied("not this cluster"));
        }
        Ok(Response::new(v1::ListMutesResponse {
            mutes: vec![v1::Mute {
                problem: 7,
                headline: "cable\u{1b}".to_owned(),
                by: "anna".to_owned(),
                ..v1::Mute::default()
            }],
        }))
    }
}

fn answer(number: u64, sentence: &str) -> Result<Response<v1::MuteResponse>, Status> {
    let (status, sentence) = match number {
        404 => (v1::OutcomeStatus::Refused, "there is no such thing"),
        503 => (v1::OutcomeStatus::Unknown, "the ledger cannot be written"),
        _ => (v1::OutcomeStatus::Done, sentence),
    };
    Ok(Response::new(v1::MuteResponse {
        outcome: Some(v1::Outcome {
            status: status.into(),
            summary: sentence.to_owned(),
            reasons: Vec::new(),
        }),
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
fn mute_is_begun_listed_and_ended() {
    check(&["mute", "#7", "--for", "2h"], 0, "DONE - #7 2 h false\n");
    check(
        &[
            "mute",
            "--accept",
            "problem:7",
            "--for",
            "2w",
            "--reason",
            "x",
        ],
        0,
        "DONE - #7 336 h true x\n",
    );
    check(
        &["mute"],
        0,
        "#7 cable\\u{1b}\n  muted until 1970-01-01 00:00:00 UTC by anna\n",
    );
    check(&["mute", "7", "--end"], 0, "DONE - mute 7 is over\n");
}

#[test]
fn failures_have_their_exit_codes() {
    check(
        &["mute", "404", "--for", "2h"],
        2,
        "REFUSED - there is no such thing\n",
    );
    check(
        &["mute", "503", "--end"],
        3,
        "UNKNOWN - the ledger cannot be written\n",
    );
    check(&["mute", "--cluster", "other"], 3, "");

    let json =
        r#"{"outcome":{"status":"refused","summary":"there is no such thing","reasons":[]}}"#;
    check(&["mute", "404", "--end", "--json"], 2, &format!("{json}\n"));
}

#[test]
fn status_shows_failing_alert_receiver() {
    let dir = tempfile::tempdir().unwrap();
    let output = ask_in(dir.path(), &["status", "--cluster", "failing"]);
    let shown = text(&output.stdout);
    let (_, own) = shown.split_once("Quorate itself:").unwrap();
    assert!(
        own.contains("warning: alerts do not reach receiver ops-slack\n    Cause: it answered 403"),
        "{shown}"
    );
    assert!(!own.contains('#'), "{shown}");

    let output = ask_in(dir.path(), &["status", "--cluster", "failing", "--json"]);
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    let cluster = &answer["clusters"][0];
    assert_eq!(
        cluster["receivers"],
        json!([
            {"name": "well", "kind": "slack", "pending": 3, "last_delivered": "1970-01-01T00:00:00.5Z",
             "failing_since": null, "error": null},
            {"name": "ops-slack", "kind": "slack", "pending": 3, "last_delivered": "1970-01-01T00:00:00.5Z",
             "failing_since": "1970-01-01T00:00:01Z", "error": "answered 403"},
        ])
    );
    assert_eq!(cluster["undelivered_alerts"], 2);
}
