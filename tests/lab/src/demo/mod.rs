//! `cargo xtask demo`: runs a local cluster with agents and a collector, and shows one incident
//! from start to end. All started processes end with this program.

mod playground;
mod real;
mod recorded;
mod screen;
mod window;

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use quorate_tests::Rack;

use screen::Screen;
use xtask::command::demo::Demo;
use xtask::shell;

/// The cluster that the demo runs on.
trait DemoCluster {
    /// A `quorate` command with these arguments, run as the operator.
    fn ask(&self, words: &[&str]) -> Result<Command>;
    /// Translates the collector's page address into one that a local browser can reach.
    fn reachable(&self, address: &str) -> String {
        address.to_owned()
    }
    /// A shell that runs where `quorate` reaches the collector.
    fn shell(&self) -> Result<Command>;
}

pub(crate) fn run(args: &Demo) -> Result<()> {
    let screen = Screen::new(Duration::from_secs(args.pause));
    if !shell::is_root() {
        if !args.recorded {
            screen.narrate(
                "Real nodes need root or sudo, so these are recorded nodes, with a real collector.",
            );
        }
        return recorded::play(&screen);
    }
    if args.recorded {
        return recorded::play(&screen);
    }
    screen.narrate("Makes eight nodes, each with a real corosync, on this machine.");
    if let Err(error) = Rack::new(1, 1) {
        screen.narrate(&format!("No node can be made here: {error:#}. So these are recorded nodes, with a real collector. A container that may make network namespaces and mounts (`--privileged`) has real ones."));
        return recorded::play(&screen);
    }
    real::play(&screen)
}
