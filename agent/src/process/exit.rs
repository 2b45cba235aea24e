//! Exit codes and error output.

use std::any::Any;
use std::io::{self, Write as _};
use std::process::ExitCode;

use systemd_service::{Level, for_journal};

/// The exit code when a command cannot give a result. Equals UNKNOWN of monitoring plugins.
pub(crate) const NO_ANSWER: u8 = 3;
/// The exit code for invalid arguments (`EX_USAGE` in sysexits.h).
pub(crate) const USAGE: u8 = 64;

pub(crate) const EXIT_CODES: &str = "Exit codes:
   0  success; for snapshot and capture: something could be read
   3  failure: nothing could be read, DIR is missing or unusable, the output
      could not be written, or join, leave or frame-tests failed
  64  wrong usage";

/// Prints an error to standard error.
pub(crate) fn print_error(why: &str) {
    let line = format!("error: {why}");
    // If standard error is closed, the error cannot be reported.
    let _ = writeln!(anstream::stderr(), "{}", for_journal(Level::Error, line));
}

/// Returns the message of a panic that was caught.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    if let Some(message) = panic.downcast_ref::<String>() {
        return message;
    }
    panic
        .downcast_ref::<&str>()
        .copied()
        .unwrap_or("no message")
}

/// Reports a failure to write the output, except for a broken pipe (`| head -1`).
pub(crate) fn print_output_error(error: &io::Error) {
    if error.kind() != io::ErrorKind::BrokenPipe {
        print_error(&format!("cannot write the output: {error}"));
    }
}

/// Prints a command's result or error and returns the exit code.
pub(crate) fn print_result(done: anyhow::Result<Vec<String>>) -> ExitCode {
    match done {
        Ok(lines) => {
            let mut out = io::stdout().lock();
            for line in lines {
                if let Err(error) = writeln!(out, "{line}") {
                    print_output_error(&error);
                    return ExitCode::from(NO_ANSWER);
                }
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_error(&format!("{error:#}"));
            ExitCode::from(NO_ANSWER)
        }
    }
}
