//! The entry point of `cargo xtask`.
#![allow(clippy::print_stderr, reason = "this is a command-line tool")]

use std::process::ExitCode;

use clap::Parser as _;
use xtask::command::Cli;

fn main() -> ExitCode {
    match xtask::run(&Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
