//! The commands: one file each.

mod accept;
mod ack;
mod action;
mod check;
mod doctor;
mod events;
mod explain;
mod grid;
mod guard;
mod incidents;
mod install;
mod login;
mod maintenance;
mod network;
mod network_table;
mod node_table;
mod path;
mod rank;
mod replay;
mod risks;
mod rollout;
mod severity;
mod silence;
mod simulate;
mod status;
mod uninstall;
mod what_if;
mod why;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// What is wrong in a Proxmox VE cluster, what would happen if, and is it safe to reboot?
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    propagate_version = true,
    after_help = "\
Exit codes: 0 answered, 3 no answer, 64 wrong usage. Where 0 means GO, --help exits 3; `quorate help COMMAND` exits 0."
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// In the order in which people want them, which is that of the help.
#[derive(Debug, Subcommand)]
enum Command {
    Status(status::Args),
    Doctor(doctor::Args),
    Check(check::Args),
    Incidents(incidents::Args),
    Why(why::Args),
    Network(network::Args),
    Path(path::Args),
    Maintenance(maintenance::Args),
    Guard(guard::Args),
    Rollout(rollout::Args),
    Risks(risks::Args),
    WhatIf(what_if::Args),
    Ack(ack::Args),
    Silence(silence::Args),
    Accept(accept::Args),
    Events(events::Args),
    Explain(explain::Args),
    Replay(replay::Args),
    Login(login::Args),
    Simulate(simulate::Args),
    Install(install::Args),
    Uninstall(uninstall::Args),
}

impl Cli {
    pub(crate) fn run(self) -> ExitCode {
        match self.command {
            Command::Check(args) => check::run(args),
            Command::Maintenance(args) => maintenance::run(&args),
            Command::Guard(args) => guard::run(&args),
            Command::Rollout(args) => rollout::run(&args),
            Command::Accept(args) => accept::run(&args),
            Command::Silence(args) => silence::run(&args),
            Command::Ack(args) => ack::run(&args),
            Command::Replay(args) => replay::run(&args),
            Command::Status(args) => status::run(&args),
            Command::Doctor(args) => doctor::run(&args),
            Command::Incidents(args) => incidents::run(&args),
            Command::Events(args) => events::run(&args),
            Command::Why(args) => why::run(&args),
            Command::Network(args) => network::run(&args),
            Command::Path(args) => path::run(&args),
            Command::Risks(args) => risks::run(&args),
            Command::WhatIf(args) => what_if::run(&args),
            Command::Explain(args) => explain::run(&args),
            Command::Login(args) => login::run(&args),
            Command::Simulate(args) => simulate::run(&args),
            Command::Install(args) => install::run(&args),
            Command::Uninstall(args) => uninstall::run(&args),
        }
    }
}
