//! `quorate-agent`: runs on each node, reads its network and cluster state, and reports to a
//! collector.

#![cfg_attr(not(feature = "libcorosync"), allow(dead_code))]

mod config;
mod host;
mod identity;
mod probe;
mod source;

mod command;
mod daemon;
mod process;
pub mod spool;
#[cfg(test)]
mod testing;
pub mod uplink;

use std::panic::catch_unwind;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, Subcommand};

use process::exit::{NO_ANSWER, USAGE, print_error};

/// Reads a Proxmox VE node: bonds, links, VLANs, corosync, journal. It writes only its own files.
#[derive(Debug, Parser)]
#[command(name = "quorate-agent", version, after_help = process::exit::EXIT_CODES)]
#[command(disable_help_subcommand = true, propagate_version = true)]
struct AgentCli {
    #[command(subcommand)]
    command: AgentCommand,
}

#[derive(Debug, Subcommand)]
enum AgentCommand {
    Run(daemon::Args),
    Join(command::join::Args),
    Leave(command::leave::Args),
    Snapshot(command::snapshot::Args),
    Capture(command::capture::Args),
    FrameTests(command::frame_tests::Args),
}

/// Returns the command-line definition, for the manual.
pub fn command() -> clap::Command {
    AgentCli::command()
}

/// Runs the program.
pub fn main() -> ExitCode {
    if process::helper::is_called(host::reader::PROCESS_NAME) {
        return host::reader::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }

    if process::helper::is_called(probe::guest_ports::counter::PROCESS_NAME) {
        return probe::guest_ports::counter::serve()
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }

    // Silence the default panic message, which would corrupt the output. Panics are reported as
    // errors instead.
    std::panic::set_hook(Box::new(|_| {}));
    let cli = match AgentCli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return print_usage(&error),
    };
    let done = catch_unwind(|| match cli.command {
        AgentCommand::Run(args) => daemon::run(&args),
        AgentCommand::Join(args) => command::join::run(&args),
        AgentCommand::Leave(args) => command::leave::run(&args),
        AgentCommand::Snapshot(args) => command::snapshot::run(&args),
        AgentCommand::Capture(args) => command::capture::run(&args),
        AgentCommand::FrameTests(args) => command::frame_tests::run(&args),
    });
    done.unwrap_or_else(|_| {
        print_error("quorate-agent crashed; this is a bug, please report it");
        ExitCode::from(NO_ANSWER)
    })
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
