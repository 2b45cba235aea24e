//! Prints the outcome of a request that changes something: DONE, REFUSED or UNKNOWN.

use std::process::ExitCode;

use proto::v1;
use serde::Serialize;
use views::block::{self, HasBlock};

use crate::client::ClientError;
use crate::exit;
use crate::render::terminal::{BAD, GOOD, PLAIN};
use crate::render::{answer, terminal};

const REFUSED: u8 = 2;

/// A response that carries an outcome.
pub(crate) trait HasOutcome: Serialize {
    fn into_outcome(self) -> Option<v1::Outcome>;

    /// The lines that follow the outcome.
    fn details(&self, _width: Option<usize>) -> String {
        String::new()
    }
}

impl HasOutcome for v1::MuteResponse {
    fn into_outcome(self) -> Option<v1::Outcome> {
        self.outcome
    }
}

impl HasOutcome for v1::MaintenanceResponse {
    fn into_outcome(self) -> Option<v1::Outcome> {
        self.outcome
    }

    fn details(&self, width: Option<usize>) -> String {
        let ended = self
            .maintenance
            .iter()
            .filter(|maintenance| !maintenance.is_held());
        ended
            .map(|maintenance| render_differences(maintenance, width))
            .collect()
    }
}

impl HasOutcome for v1::ChangeRolloutResponse {
    fn into_outcome(self) -> Option<v1::Outcome> {
        self.outcome
    }
}

/// Prints the response, and returns exit code 0 for DONE, 2 for REFUSED or 3 for UNKNOWN.
pub(crate) fn print(response: Result<impl HasOutcome, ClientError>, is_json: bool) -> ExitCode {
    let coded = response.map(|response| {
        let json = is_json.then(|| answer::to_line(&response));
        let details = response.details(terminal::width());
        let outcome = response.into_outcome().unwrap_or_default();
        let text = json.unwrap_or_else(|| render(&outcome, terminal::width()) + &details);
        (exit_code(&outcome), text)
    });
    answer::print_verdict_or_error(coded, is_json)
}

fn exit_code(outcome: &v1::Outcome) -> u8 {
    match outcome.status() {
        v1::OutcomeStatus::Done => 0,
        v1::OutcomeStatus::Refused => REFUSED,
        v1::OutcomeStatus::Unknown | v1::OutcomeStatus::Unspecified => exit::UNKNOWN,
    }
}

pub(crate) fn render(outcome: &v1::Outcome, width: Option<usize>) -> String {
    let style = if outcome.is_done() { GOOD } else { BAD };
    let mut text = terminal::styled(style, &outcome.to_string(), 2, width);

    for reason in &outcome.reasons {
        text += &terminal::styled(PLAIN, &format!("  {}", reason.headline), 4, width);
        text += &block::to_text(&reason.rows(), 4, width);
    }
    text
}

/// Formats the comparison of a maintenance's nodes before and after.
pub(crate) fn render_differences(maintenance: &v1::Maintenance, width: Option<usize>) -> String {
    let mut text = String::new();
    for difference in &maintenance.differences {
        let word = if difference.is_loss {
            "lost"
        } else {
            "changed"
        };
        let line = format!("  {word} on {}: {}", difference.node, difference.sentence);
        text += &terminal::wrap(&terminal::escape(&line), 4, width);
    }
    text
}
