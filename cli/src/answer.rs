//! How an answer goes out: on standard output, with its exit code; and what is said where there is none.

use std::error::Error;
use std::io::ErrorKind;
use std::process::ExitCode;

use facts::text::error_chain;
pub(crate) use proto::json::to_line;
use serde::Serialize;

use crate::{exit, terminal};

#[derive(Serialize)]
struct ErrorJson<'a> {
    error: &'a str,
}

/// Prints it and exits 0; without one says why, as JSON too if that was asked for, and exits 3.
pub(crate) fn give(answer: Result<String, impl Error>, is_json: bool) -> ExitCode {
    match answer {
        Ok(text) if printed(&text) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(exit::UNKNOWN),
        Err(error) => {
            let why = error_chain(&error);
            terminal::print_error(&why);
            if is_json {
                let _ = terminal::print(&to_line(&ErrorJson { error: &why }));
            }
            ExitCode::from(exit::UNKNOWN)
        }
    }
}

/// Prints it and exits with its code. A GO that nobody could read is none.
pub(crate) fn give_with(code: u8, text: &str) -> ExitCode {
    ExitCode::from(if printed(text) { code } else { exit::UNKNOWN })
}

/// Whether it went out; if not, that is said.
fn printed(text: &str) -> bool {
    let printed = terminal::print(text);
    if let Err(error) = &printed {
        // Whoever closed the pipe knows; everything else is worth a word.
        if error.kind() != ErrorKind::BrokenPipe {
            terminal::print_error(&format!("cannot write the output: {error}"));
        }
    }
    printed.is_ok()
}
