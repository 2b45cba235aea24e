//! `cargo xtask lab`: tests against a real kernel, systemd and the Debian packages.

use std::path::PathBuf;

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
    Machine(Machine),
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

/// Change an emulated server, ask whether it will come back, boot it, and score the answer
#[derive(Debug, clap::Args)]
pub struct Machine {
    /// Cases from tests/machine [default: all that have no result in target/machine yet]
    #[arg(value_name = "CASE")]
    pub cases: Vec<String>,
    /// Write the results to docs/measured/machine.txt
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
