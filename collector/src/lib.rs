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
use command::{
    ConfigArg, add, check_config, init, list, operator, receiver, remove, rename_cluster, run,
};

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
    /// Runs the collector until SIGTERM
    Run(ConfigArg),
    Init(init::Args),
    /// Adds a token for nodes, a person, an API key, a member or a receiver
    #[command(subcommand)]
    Add(add::AddCommand),
    List(list::Args),
    Remove(remove::Args),
    RenameCluster(rename_cluster::Args),
    Unbind(operator::UnbindOperator),
    Backup(command::backup::Backup),
    Restore(command::backup::Restore),
    /// Replaces a damaged or missing collector.db. Keeps nodes and people, and forgets the rest. First make sure that no node is in maintenance
    ResetLedger(ConfigArg),
    /// Replaces a stolen CA, and locks out all nodes and people until they get new certificates
    ///
    /// Stop the collector first. Afterwards, `quorate install` joins the nodes again. The history is kept.
    ReplaceCa(ConfigArg),
    Move(command::move_store::Args),
    /// Checks the configuration
    CheckConfig(ConfigArg),
    Replay(command::replay::Args),
    /// Prints the key of root on this machine, or `null` before `init`; `quorate` runs this itself
    RootIdentity(ConfigArg),
    /// Tests a receiver of the configuration on standard input; `add receiver` runs this itself
    #[command(hide = true)]
    ProbeReceiver {
        name: String,
    },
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
        CollectorCommand::Add(command) => add::run(command),
        CollectorCommand::List(args) => list::run(args),
        CollectorCommand::Remove(args) => remove::run(args),
        CollectorCommand::RenameCluster(args) => rename_cluster::run(args),
        CollectorCommand::Unbind(args) => operator::unbind(args),
        CollectorCommand::Backup(args) => command::backup::backup(args),
        CollectorCommand::Restore(args) => command::backup::restore(args),
        CollectorCommand::ResetLedger(args) => command::reset_ledger::run(args),
        CollectorCommand::ReplaceCa(args) => command::replace_ca::run(args),
        CollectorCommand::Move(args) => command::move_store::run(args),
        CollectorCommand::CheckConfig(args) => check_config::run(args),
        CollectorCommand::Replay(args) => command::replay::run(args),
        CollectorCommand::RootIdentity(args) => operator::print_root_identity(args),
        CollectorCommand::ProbeReceiver { name } => receiver::add::run_test_child(name),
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
