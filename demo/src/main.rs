//! `cargo xtask demo`: runs a local cluster with agents and a collector, and shows one problem
//! from start to end. All started processes end with this program.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this is a command-line tool"
)]

mod playground;
mod real;
mod screen;
mod simulated;
mod window;

use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser as _;
use quorate_tests::Rack;

use screen::Screen;
use xtask::command::demo::Demo;
use xtask::command::{self, Cli};

/// The cluster that the demo runs on.
trait DemoCluster {
    /// A `quorate` command with these arguments, run as the operator.
    fn ask(&self, words: &[&str]) -> Result<Command>;
    /// Translates the collector's page address into one that a local browser can reach.
    fn reachable(&self, address: &str) -> String {
        address.to_owned()
    }
    /// The chat's messages so far.
    fn chat(&self) -> Vec<String>;
    /// A shell that runs where `quorate` reaches the collector.
    fn shell(&self) -> Result<Command>;
}

fn main() -> ExitCode {
    let done = match &Cli::parse().command {
        command::Command::Demo(args) => run(args),
        other => xtask::run(other),
    };
    if let Err(error) = done {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(args: &Demo) -> Result<()> {
    if args.pictures {
        return simulated::take_pictures();
    }
    let screen = Screen::new(Duration::from_secs(args.pause));
    if !args.real {
        return simulated::play(&screen);
    }
    screen.narrate("Makes eight nodes, each with a real corosync, on this machine.");
    Rack::new(1, 1).context(
        "cannot make a node: --real needs root, and a container needs `--privileged`; the demo without --real needs neither",
    )?;
    real::play(&screen)
}
