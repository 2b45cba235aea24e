//! Exit codes, and output to the terminal.

use std::fmt::Display;
use std::io::{self, Write as _};

use serde::Serialize;
use systemd_service::{Level, for_journal};

/// The exit code for a failure or no answer. Monitoring plugins use it for UNKNOWN.
pub(crate) const NO_ANSWER: u8 = 3;
/// The exit code for a usage error (`EX_USAGE` in sysexits.h).
pub(crate) const USAGE: u8 = 64;

pub(crate) const EXIT_CODES: &str = "Exit codes:
   0  success; for `run`: it was stopped by a signal
   3  failure, or no answer
  64  wrong usage";

/// Prints an error to standard error.
pub(crate) fn print_error(why: impl Display) {
    let line = format!("error: {why}");
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(anstream::stderr(), "{}", for_journal(Level::Error, line));
}

/// Prints a warning to standard error.
pub(crate) fn print_warning(what: impl Display) {
    note(for_journal(Level::Warning, format!("warning: {what}")));
}

/// Prints progress or a note to standard error.
pub(crate) fn note(what: impl Display) {
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(anstream::stderr(), "{what}");
}

/// Prints a line to standard output.
pub(crate) fn print(text: impl Display) -> anyhow::Result<()> {
    let mut out = anstream::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        // A closed pipe (`| head -1`) is not an error.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(anyhow::Error::new(error).context("cannot write the output"))
        }
        _ => Ok(()),
    }
}

pub(crate) fn print_json(value: &impl Serialize) -> anyhow::Result<()> {
    print(serde_json::to_string_pretty(value)?)
}
