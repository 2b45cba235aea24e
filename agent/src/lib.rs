//! `quorate-agent`: runs on each node, reads its network and cluster state, and reports to a
//! collector.

#![cfg_attr(not(feature = "libcorosync"), allow(dead_code))]

mod capture;
mod clock;
mod config;
#[cfg_attr(not(feature = "libcorosync"), path = "corosync/unlinked.rs")]
mod corosync;
mod cost;
mod exit;
mod frame_tests;
mod guest_ports;
mod helper;
mod host;
mod identity;
mod join;
mod journal;
mod json_text;
mod last_working;
mod latest_facts;
mod leave;
mod lock;
mod log;
mod logins;
mod netlink;
mod network_test;
mod notify;
mod privilege;
mod probe;
mod run;
mod runtime;
mod secret;
mod snapshot;
mod source;

pub mod spool;
#[cfg(test)]
mod testing;
pub mod uplink;
mod wakes;

use std::panic::catch_unwind;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, Subcommand};

use exit::{NO_ANSWER, USAGE, print_error};

/// Reads a Proxmox VE node: bonds, links, VLANs, corosync, journal. It writes only its own files.
#[derive(Debug, Parser)]
#[command(name = "quorate-agent", version, after_help = exit::EXIT_CODES)]
#[command(disable_help_subcommand = true, propagate_version = true)]
struct AgentCli {
    #[command(subcommand)]
    command: AgentCommand,
}

#[derive(Debug, Subcommand)]
enum AgentCommand {
    Run(run::Args),
    Join(join::Args),
    Leave(leave::Args),
    Snapshot(snapshot::Args),
    Capture(capture::Args),
    FrameTests(frame_tests::Args),
}

/// Returns the command-line definition, for the manual.
pub fn command() -> clap::Command {
    AgentCli::command()
}

/// Runs the program.
pub fn main() -> ExitCode {
    if helper::is_called(host::reader::PROCESS_NAME) {
        return host::reader::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }

    if helper::is_called(guest_ports::counter::PROCESS_NAME) {
        return guest_ports::counter::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }

    // Silence the default panic message, which would corrupt the output. Panics are reported as
    // errors instead.
    std::panic::set_hook(Box::new(|_| {}));
    let cli = match AgentCli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return print_usage(&error),
    };
    let done = catch_unwind(|| match cli.command {
        AgentCommand::Run(args) => run::run(&args),
        AgentCommand::Join(args) => join::run(&args),
        AgentCommand::Leave(args) => leave::run(&args),
        AgentCommand::Snapshot(args) => snapshot::run(&args),
        AgentCommand::Capture(args) => capture::run(&args),
        AgentCommand::FrameTests(args) => frame_tests::run(&args),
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
