//! Local experiments and measurements. `cargo xtask oracle`, `lab`, `bench` and
//! `pictures` build what this program needs and pass their arguments to it.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this is a command-line tool for developers"
)]

mod bench;
mod machine;
mod oracle;
mod pictures;

use std::process::ExitCode;

use clap::Parser as _;
use xtask::command::{Cli, Command};

fn main() -> ExitCode {
    let done = match &Cli::parse().command {
        Command::Oracle(args) => oracle::run(args),
        Command::Lab(args) => machine::run(args),
        Command::Bench(args) => bench::run(args),
        Command::Pictures(args) => pictures::run(args),
        other => xtask::run(other),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
