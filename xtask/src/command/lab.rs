//! `cargo xtask lab`: tests against a real kernel, systemd and the Debian packages.

use std::path::PathBuf;

pub const DEFAULT_NODES: u8 = 8;

#[derive(Debug, clap::Args)]
pub struct Lab {
    #[command(subcommand)]
    pub task: LabTask,
}

#[derive(Debug, clap::Subcommand)]
pub enum LabTask {
    /// Capture the bonding and node fixtures in crates/facts/fixtures again
    Captures {
        /// Output directory [default: crates/facts/fixtures]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    Agent(Agent),
    Packages(Packages),
    Power(Power),
    Units(Units),
}

/// Run the shipped systemd units, and check that the sandbox hides nothing from the agent
#[derive(Debug, clap::Args)]
pub struct Units {
    /// Use the emulated machine, which has bonds and LACP but takes minutes
    #[arg(long)]
    pub emulated: bool,
}

/// Change real bonds, bridges, corosync and the journal, and check that the agent reports it
#[derive(Debug, Default, clap::Args)]
pub struct Agent {
    /// The agent binary to test, instead of a debug build of this tree
    #[arg(long, value_name = "PATH")]
    pub agent: Option<PathBuf>,
    /// Directory for the snapshots of failed cases [default: target/lab]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

/// Install the packages on a cluster, inject failures, upgrade and purge
#[derive(Debug, clap::Args)]
pub struct Packages {
    /// Number of nodes, not counting the collector's machine
    #[arg(long, value_name = "N", default_value_t = DEFAULT_NODES, value_parser = clap::value_parser!(u8).range(3..=8))]
    pub nodes: u8,
    /// Write the result to docs/measured/lab-packages.txt
    #[arg(long)]
    pub record: bool,
}

/// Cut a collector's power repeatedly, and check that no acknowledged data is lost
#[derive(Debug, clap::Args)]
pub struct Power {
    /// Number of power cuts
    #[arg(long, default_value_t = 20)]
    pub cuts: u32,
    /// Seed for the timing of the cuts
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}
