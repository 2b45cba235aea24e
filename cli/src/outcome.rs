//! Formats the outcome of a request that changes something: DONE, REFUSED or UNKNOWN.

use proto::v1;
use views::block::{self, HasBlock};

use crate::exit;
use crate::render::terminal;
use crate::render::terminal::{BAD, GOOD, PLAIN};

const REFUSED: u8 = 2;

/// Returns the exit code, which is 0 for DONE, 2 for REFUSED or 3 for UNKNOWN, and the text.
pub(crate) fn code_and_text(outcome: Option<&v1::Outcome>) -> (u8, String) {
    let outcome = outcome.cloned().unwrap_or_default();
    let code = match outcome.status() {
        v1::OutcomeStatus::Done => 0,
        v1::OutcomeStatus::Refused => REFUSED,
        v1::OutcomeStatus::Unknown | v1::OutcomeStatus::Unspecified => exit::UNKNOWN,
    };
    (code, render(&outcome, terminal::width()))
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

/// Formats the comparison of before and after, if the response has a maintenance that is over.
pub(crate) fn render_ending(response: &v1::MaintenanceResponse) -> String {
    match &response.maintenance {
        Some(ended) if !ended.is_held() => render_differences(ended, terminal::width()),
        _ => String::new(),
    }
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
