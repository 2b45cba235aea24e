//! Prints answers and errors, and chooses the exit code.

use std::error::Error;
use std::io::ErrorKind;
use std::process::ExitCode;

use facts::text::error_chain;
use proto::json::error_line;
pub(crate) use proto::json::to_line;
use serde::Serialize;

use crate::exit;
use crate::render::terminal;

/// The option that selects the format of an answer.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct OutputArgs {
    /// Print one JSON object
    #[arg(long)]
    pub(crate) json: bool,
}

impl OutputArgs {
    /// Returns `value` as JSON with `--json`, and otherwise the text from `render`.
    pub(crate) fn format(&self, value: &impl Serialize, render: impl FnOnce() -> String) -> String {
        if self.json { to_line(value) } else { render() }
    }
}

/// Prints the answer and returns exit code 0. On an error, prints the error instead (also as JSON
/// if `is_json`) and returns exit code 3.
pub(crate) fn print(answer: Result<String, impl Error>, is_json: bool) -> ExitCode {
    match answer {
        Ok(text) if try_print(&text) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(exit::UNKNOWN),
        Err(error) => {
            let why = error_chain(&error);
            terminal::print_error(&why);
            if is_json {
                let _ = terminal::print(&error_line(&why));
            }
            ExitCode::from(exit::UNKNOWN)
        }
    }
}

/// Prints an answer that starts with a result word such as GO or DONE, and returns the exit code
/// that comes with it.
///
/// An error is printed in place of the answer, because monitoring plugins read only standard
/// output.
pub(crate) fn print_verdict_or_error(
    answer: Result<(u8, String), impl Error>,
    is_json: bool,
) -> ExitCode {
    match answer {
        Ok((code, text)) => print_with_code(code, &text),
        Err(error) => print_with_code(exit::UNKNOWN, &format_unknown(&error, is_json)),
    }
}

/// Formats an error as the line `UNKNOWN - ...`, or as a JSON object if `is_json`.
pub(crate) fn format_unknown(error: &dyn Error, is_json: bool) -> String {
    let why = terminal::escape(&error_chain(error));
    if is_json {
        return error_line(&why);
    }
    format!("UNKNOWN - {why}\n")
}

/// Prints `text` and returns `code` as the exit code. Returns 3 if printing fails, so that a script
/// does not proceed on an answer that nobody could read.
pub(crate) fn print_with_code(code: u8, text: &str) -> ExitCode {
    ExitCode::from(if try_print(text) { code } else { exit::UNKNOWN })
}

/// Prints `text` and returns whether that worked.
fn try_print(text: &str) -> bool {
    let Err(error) = terminal::print(text) else {
        return true;
    };

    // A closed pipe needs no error message.
    if error.kind() != ErrorKind::BrokenPipe {
        terminal::print_error(&format!("cannot write the output: {error}"));
    }
    false
}
