//! How the program ends: exit codes, and errors in words.

use std::io::{self, Write as _};
use std::process::ExitCode;

use settings::systemd::{Level, for_journal};

/// The exit code where there is no answer: as monitoring plugins say UNKNOWN.
pub(crate) const NO_ANSWER: u8 = 3;
/// The exit code of wrong flags (sysexits.h: EX_USAGE).
pub(crate) const USAGE: u8 = 64;

pub(crate) const EXIT_CODES: &str = "Exit codes:
   0  success; for snapshot and capture: something could be read
   3  failure: nothing could be read, DIR is missing or unusable, the output
      could not be written, or join, leave or guard-reboot failed
  64  wrong usage";

/// Says an error on standard error.
pub(crate) fn print_error(why: &str) {
    let line = format!("error: {why}");
    // Where standard error is closed there is nobody to tell.
    let _ = writeln!(anstream::stderr(), "{}", for_journal(Level::Error, line));
}

/// Says why the output could not be written; a reader that has gone (`| head -1`) knows.
pub(crate) fn complain_of_output(error: &io::Error) {
    if error.kind() != io::ErrorKind::BrokenPipe {
        print_error(&format!("cannot write the output: {error}"));
    }
}

/// Says what is so now, or why not.
pub(crate) fn finish(done: anyhow::Result<Vec<String>>) -> ExitCode {
    match done {
        Ok(lines) => {
            let mut out = io::stdout().lock();
            for line in lines {
                if let Err(error) = writeln!(out, "{line}") {
                    complain_of_output(&error);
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
