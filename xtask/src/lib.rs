//! `cargo xtask`: development commands, such as `cargo xtask test`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this is a command-line tool"
)]

mod apt;
pub mod command;
mod cycles;

mod programs;
pub mod record;
pub mod release;
pub mod shell;

pub mod deb;
mod docs;
mod fuzz;
mod gather;
mod hand_over;
mod lint;
pub mod next_version;
mod test;
mod tidy;

use anyhow::Result;
use command::Command;

/// Runs one xtask command. Commands that need Quorate's binaries build them and then execute
/// `quorate-lab`.
pub fn run(command: &Command) -> Result<()> {
    match command {
        Command::Test(args) => test::run(args),
        Command::Lint => lint::run(),
        Command::Gen => programs::generate(&[]),
        Command::Fuzz(args) => fuzz::run(args),
        Command::Deb(args) => deb::run(args),
        Command::Release(args) => deb::publish::run(args),
        Command::Gather(args) => gather::run(args),
        Command::Demo(_)
        | Command::Oracle(_)
        | Command::Trial(_)
        | Command::Lab(_)
        | Command::Bench(_)
        | Command::Pictures(_) => hand_over::to_lab(command),
    }
}
