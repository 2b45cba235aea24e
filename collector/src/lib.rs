//! `quorate-collector`: compares the reports of all nodes in each of its clusters.

pub mod access;
pub mod api;
pub mod cluster;
pub mod command;
mod config;
pub mod listen;
mod metrics;
mod notify;
mod process;
mod replay;
#[cfg(test)]
mod simulation;
pub mod store;
mod web;

use std::panic::catch_unwind;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, Subcommand};
use facts::text::error_chain;

use command::exit::{NO_ANSWER, USAGE, print_error};
use command::{check_config, init, key, node, operator, receiver, run, token};

pub use command::run::{RELOADED, TRENDS_NOT_SAVED};
pub use listen::revocations::CONNECTION_CLOSED;

/// Collects the reports of Proxmox VE nodes, sends alerts, and answers `quorate`.
#[derive(Debug, Parser)]
#[command(name = "quorate-collector", version, after_help = command::exit::EXIT_CODES)]
#[command(disable_help_subcommand = true, propagate_version = true)]
struct CollectorCli {
    #[command(subcommand)]
    command: CollectorCommand,
}

#[derive(Debug, Subcommand)]
enum CollectorCommand {
    Run(run::Args),
    Init(init::Args),
    /// Tokens that let nodes join
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Certificates for operators and viewers
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Keys that let programs read the JSON API
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Enrolled nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    Backup(command::backup::Backup),
    Restore(command::backup::Restore),
    ResetLedger(command::reset_ledger::Args),
    ReplaceCa(command::replace_ca::Args),
    Move(command::move_store::Args),
    /// Several collectors that share one PostgreSQL database
    #[command(subcommand)]
    Member(command::member::MemberCommand),
    CheckConfig(check_config::Args),
    Replay(command::replay::Args),
    /// Receivers of alerts; `quorate alerts` runs this itself
    #[command(subcommand, hide = true)]
    Receiver(receiver::ReceiverCommand),
}

/// Returns the command-line definition, for the manual.
pub fn command() -> clap::Command {
    CollectorCli::command()
}

/// Runs the program.
pub fn main() -> ExitCode {
    health::words::set_time_zone(jiff::tz::TimeZone::system());
    let cli = match CollectorCli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return print_usage(&error),
    };
    if !matches!(cli.command, CollectorCommand::Run(_)) {
        process::log::init_for_command();
    }

    let done = catch_unwind(|| match &cli.command {
        CollectorCommand::Run(args) => run::run(args),
        CollectorCommand::Init(args) => init::run(args),
        CollectorCommand::Token(command) => token::run(command),
        CollectorCommand::Operator(command) => operator::run(command),
        CollectorCommand::Key(command) => key::run(command),
        CollectorCommand::Node(command) => node::run(command),
        CollectorCommand::Backup(args) => command::backup::backup(args),
        CollectorCommand::Restore(args) => command::backup::restore(args),
        CollectorCommand::ResetLedger(args) => command::reset_ledger::run(args),
        CollectorCommand::ReplaceCa(args) => command::replace_ca::run(args),
        CollectorCommand::Move(args) => command::move_store::run(args),
        CollectorCommand::Member(command) => command::member::run(command),
        CollectorCommand::CheckConfig(args) => check_config::run(args),
        CollectorCommand::Replay(args) => command::replay::run(args),
        CollectorCommand::Receiver(command) => receiver::run(command),
    });
    match done {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            print_error(error_chain(error.as_ref()));
            ExitCode::from(NO_ANSWER)
        }
        Err(_) => {
            print_error("quorate-collector crashed; this is a bug, please report it");
            ExitCode::from(NO_ANSWER)
        }
    }
}

/// Prints help, the version or a usage error, and returns the exit code for it.
fn print_usage(error: &clap::Error) -> ExitCode {
    // If printing fails, the exit code still reports the result.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
        _ => ExitCode::from(USAGE),
    }
}
