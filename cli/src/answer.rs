//! Prints answers and errors, and chooses the exit code.

use std::error::Error;
use std::io::ErrorKind;
use std::process::ExitCode;

use facts::text::error_chain;
use proto::json::error_line;
pub(crate) use proto::json::to_line;

use crate::{exit, terminal};

/// Prints the answer and exits 0. On an error, prints that (also as JSON, if requested) and exits
/// 3.
pub(crate) fn give(answer: Result<String, impl Error>, is_json: bool) -> ExitCode {
    match answer {
        Ok(text) if printed(&text) => ExitCode::SUCCESS,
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

/// Prints the answer of a command whose first line is a verdict or an outcome, and exits with its code.
///
/// An error takes the place of that line, because monitoring plugins read only standard output.
pub(crate) fn give_coded(answer: Result<(u8, String), impl Error>, is_json: bool) -> ExitCode {
    match answer {
        Ok((code, text)) => give_with(code, &text),
        Err(error) => give_with(exit::UNKNOWN, &unknown(&error, is_json)),
    }
}

/// Formats an error as `UNKNOWN - ...`, or as the error object.
pub(crate) fn unknown(error: &dyn Error, is_json: bool) -> String {
    let why = terminal::foreign(&error_chain(error));
    if is_json {
        return error_line(&why);
    }
    format!("UNKNOWN - {why}\n")
}

/// Prints `text` and exits with `code`, or with 3 if printing fails. An unread GO is not a GO.
pub(crate) fn give_with(code: u8, text: &str) -> ExitCode {
    ExitCode::from(if printed(text) { code } else { exit::UNKNOWN })
}

/// Prints `text` and returns whether that worked.
fn printed(text: &str) -> bool {
    let printed = terminal::print(text);
    if let Err(error) = &printed {
        // A closed pipe needs no error message.
        if error.kind() != ErrorKind::BrokenPipe {
            terminal::print_error(&format!("cannot write the output: {error}"));
        }
    }
    printed.is_ok()
}
