//! What became of a silence or an acknowledgement at the terminal: its exit code and its words.

use std::process::ExitCode;

use facts::text::error_chain;
use proto::v1;
use serde::Serialize;

use crate::client::ClientError;
use crate::terminal::{BAD, GOOD};
use crate::{answer, exit, terminal};

/// It is not done, and would not be if it were asked for again.
const REFUSED: u8 = 2;

/// As the collector writes it.
#[derive(Serialize)]
struct UnknownOutcomeJson<'a> {
    outcome: &'static str,
    sentence: &'a str,
    silence: Option<()>,
    acknowledgement: Option<()>,
}

pub(crate) fn give(asked: Result<v1::AlertAnswer, ClientError>, is_json: bool) -> ExitCode {
    let (code, text) = match asked {
        Ok(answer) if is_json => (code(&answer), answer.json + "\n"),
        Ok(answer) => (code(&answer), render(&answer, terminal::width())),
        Err(error) => (exit::UNKNOWN, unknown(&error, is_json)),
    };
    answer::give_with(code, &text)
}

/// Whatever is not one of the other two is UNKNOWN.
fn code(answer: &v1::AlertAnswer) -> u8 {
    match answer.outcome() {
        v1::Outcome::Done => 0,
        v1::Outcome::Refused => REFUSED,
        v1::Outcome::Unknown | v1::Outcome::Unspecified => exit::UNKNOWN,
    }
}

fn render(answer: &v1::AlertAnswer, width: Option<usize>) -> String {
    let (word, style) = match answer.outcome() {
        v1::Outcome::Done => ("DONE", GOOD),
        v1::Outcome::Refused => ("REFUSED", BAD),
        v1::Outcome::Unknown | v1::Outcome::Unspecified => ("UNKNOWN", BAD),
    };
    let line = format!("{word} - {}", terminal::foreign(&answer.sentence));
    let wrapped = terminal::wrap(&line, 2, width);
    format!("{style}{}{style:#}\n", wrapped.trim_end())
}

fn unknown(error: &ClientError, is_json: bool) -> String {
    let why = terminal::foreign(&error_chain(error));
    if is_json {
        return answer::to_line(&UnknownOutcomeJson {
            outcome: "unknown",
            sentence: &why,
            silence: None,
            acknowledgement: None,
        });
    }
    format!("UNKNOWN - {why}\n")
}
