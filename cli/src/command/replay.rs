//! `quorate check --replay`: evaluates an earlier safety check again from the data saved with its verdict.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use jiff::Timestamp;
use judge::gate::Basis;
use judge::text::Text;
use proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use views::convert::FromModel;

use super::check::Args;
use crate::client::{Client, ClientError};
use crate::{answer, exit, terminal, verdict_output};

/// The exit code if this version's verdict differs from the saved one.
const OTHERWISE: u8 = 5;
/// The exit code of any other answer. It is not 0, which means GO on `check`.
const ANSWERED: u8 = 4;

#[derive(Debug, thiserror::Error)]
enum ReplayError {
    #[error(transparent)]
    NoAnswer(#[from] ClientError),
    #[error("{} cannot be read", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} cannot be written", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("this version cannot read the verdict")]
    NoVerdict(#[source] serde_json::Error),
}

/// A saved verdict. Another version may have written it, so the verdict stays plain JSON.
#[derive(Deserialize, Serialize)]
struct StoredVerdict {
    id: String,
    at_unix_ms: i64,
    asker: String,
    asked: String,
    version: String,
    revision: u64,
    epoch: u64,
    #[serde(skip_serializing)]
    basis: Value,
    verdict: Value,
}

/// A saved verdict, together with the verdict that this version computes from the same data.
#[derive(Serialize)]
struct Replay {
    #[serde(flatten)]
    stored: StoredVerdict,
    again: v1::Verdict,
    is_same: bool,
}

/// Replays the verdict with this id. An empty id lists the latest.
pub(super) fn run(args: &Args, id: &str) -> ExitCode {
    if !id.is_empty() {
        return answer::print_verdict_or_error(replay_verdict(args, id), args.output.json);
    }
    if args.save.is_some() {
        terminal::print_error(
            "--save needs the id of a verdict: `quorate check --replay` lists them",
        );
        return ExitCode::from(exit::USAGE);
    }
    answer::print_verdict_or_error(
        list_verdicts(args).map(|text| (ANSWERED, text)),
        args.output.json,
    )
}

fn list_verdicts(args: &Args) -> Result<String, ReplayError> {
    let list = Client::new(&args.client_args)?.list_verdicts(&args.cluster.name)?;
    if args.output.json {
        return Ok(answer::to_line(&list));
    }
    if list.verdicts.is_empty() {
        return Ok("no verdicts are saved\n".to_owned());
    }

    let mut text = String::new();
    for verdict in &list.verdicts {
        let time = format_utc_time(verdict.at_unix_ms);
        let line = format!(
            "{} {time} {}: {}",
            verdict.id, verdict.requested_by, verdict.sentence
        );
        text += &terminal::wrap(&terminal::escape(&line), 2, terminal::width());
    }
    Ok(text)
}

fn format_utc_time(unix_ms: i64) -> String {
    match Timestamp::from_millisecond(unix_ms) {
        Ok(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        Err(_) => "at an unknown time".to_owned(),
    }
}

/// Returns the JSON of a saved verdict. An id with a `/` is a file.
fn load_verdict_json(args: &Args, id: &str) -> Result<String, ReplayError> {
    if id.contains('/') {
        let path = PathBuf::from(id);
        return fs::read_to_string(&path).map_err(|source| ReplayError::Read { path, source });
    }

    let client = Client::new(&args.client_args)?;
    Ok(client.get_verdict(&args.cluster.name, id)?.record_json)
}

/// Judges a saved verdict's data with the current rules. Returns the exit code, which says if the
/// verdict is the same, and the output.
fn replay_verdict(args: &Args, id: &str) -> Result<(u8, String), ReplayError> {
    let json = load_verdict_json(args, id)?;
    if let Some(path) = &args.save {
        write_private_file(path, &json).map_err(|source| ReplayError::Write {
            path: path.clone(),
            source,
        })?;
    }

    let mut stored: StoredVerdict = serde_json::from_str(&json).map_err(ReplayError::NoVerdict)?;
    let basis = Basis::from_json(stored.basis.take()).map_err(ReplayError::NoVerdict)?;
    let again = v1::Verdict::from_model(basis.with_current_rules().judge());
    let is_same = serde_json::to_value(&again)
        .is_ok_and(|now| comparable_parts(&now) == comparable_parts(&stored.verdict));

    let replay = Replay {
        stored,
        again,
        is_same,
    };
    let text = args.output.format(&replay, || render_replay(&replay));
    Ok((if is_same { ANSWERED } else { OTHERWISE }, text))
}

/// Extracts the parts of a verdict that a replay compares: the answer, and each reason's kind,
/// answer and subject. The wording is left out.
fn comparable_parts(verdict: &Value) -> (&Value, Vec<[String; 3]>) {
    let mut reasons = Vec::new();
    for reason in verdict["reasons"].as_array().into_iter().flatten() {
        let mut subject = reason["subject"].clone();
        if let Some(fields) = subject.as_object_mut() {
            fields.remove("label");
        }
        reasons.push([&reason["kind"], &reason["answer"], &subject].map(ToString::to_string));
    }

    reasons.sort_unstable();
    (&verdict["answer"], reasons)
}

/// Saves to a new file that only its owner can read, because it contains the nodes' reports.
fn write_private_file(path: &PathBuf, text: &str) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn render_replay(replay: &Replay) -> String {
    let (stored, width) = (&replay.stored, terminal::width());
    let version = env!("CARGO_PKG_VERSION");
    let heading = format!(
        "{} to {} ({}), by version {}, revision {}, epoch {}",
        format_utc_time(stored.at_unix_ms),
        stored.asker,
        stored.asked,
        stored.version,
        stored.revision,
        stored.epoch
    );

    let mut text = terminal::wrap(&terminal::escape(&heading), 2, width);
    if replay.is_same {
        text.push_str(&format!("version {version} says the same:\n"));
    } else {
        text.push_str("it said:\n");
        text.push_str(&render_stored(&stored.verdict, width));
        text.push_str(&format!("version {version} says otherwise:\n"));
    }
    text + &verdict_output::render_replayed(&replay.again, width)
}

/// Formats the saved verdict, which can come from another version.
fn render_stored(verdict: &Value, width: Option<usize>) -> String {
    let mut text = terminal::wrap(
        &terminal::escape(&string_field(verdict, "sentence")),
        4,
        width,
    );
    for reason in verdict["reasons"].as_array().into_iter().flatten() {
        let words = Text::new(
            string_field(reason, "headline"),
            string_field(reason, "detail"),
        );
        let line = format!("  {}: {words}", string_field(reason, "answer"));
        text += &terminal::wrap(&terminal::escape(&line), 4, width);
    }
    text
}

/// Returns a string field of a JSON object. Empty if it is missing.
fn string_field(object: &Value, key: &str) -> String {
    object[key].as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn verdict_comparison_ignores_wording() {
        let reason = json!({"kind": "a", "answer": "GO", "subject": {"label": "b", "node": "b"}, "headline": "c"});
        let then = json!({"answer": "GO", "sentence": "d", "reasons": [reason]});
        for (changed, is_same) in [
            ("/sentence", true),
            ("/reasons/0/headline", true),
            ("/answer", false),
            ("/reasons/0/kind", false),
            ("/reasons/0/answer", false),
            ("/reasons/0/subject/label", true),
            ("/reasons/0/subject/node", false),
        ] {
            let mut now = then.clone();
            *now.pointer_mut(changed).unwrap() = json!("other");
            assert_eq!(
                comparable_parts(&now) == comparable_parts(&then),
                is_same,
                "{changed}"
            );
        }
    }
}
