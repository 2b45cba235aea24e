//! The `quorate` command line: shows problems, simulates failures and checks actions.

mod client;
mod command;
mod direct;
mod exit;
mod outcome;
mod render;
mod setup;
mod ssh;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

/// The clap definition of all commands, for the manual.
pub fn command() -> clap::Command {
    command::clap_definition()
}

/// Creates a runtime for one piece of asynchronous work. The commands themselves are synchronous.
fn new_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Runs the program.
pub fn main() -> ExitCode {
    exit::install_panic_hook();
    health::words::set_time_zone(jiff::tz::TimeZone::system());
    let args: Vec<std::ffi::OsString> = std::env::args_os().collect();
    let run = || match command::parse(&args) {
        Ok(cli) => cli.run(),
        Err(error) => exit::report_parse_error(&error, &command(), &args),
    };
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(ExitCode::from(exit::UNKNOWN))
}
