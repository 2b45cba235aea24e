//! `cargo xtask lab`: real kernels, systemds and packages.

use std::path::PathBuf;

pub const DEFAULT_NODES: u8 = 8;

#[derive(Debug, clap::Args)]
pub struct Lab {
    #[command(subcommand)]
    pub task: LabTask,
}

#[derive(Debug, clap::Subcommand)]
pub enum LabTask {
    /// Make the captures of crates/facts/fixtures/ anew: bonds in every state, and whole trees of a node.
    Captures {
        /// Where they go [default: crates/facts/fixtures]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    Agent(Agent),
    /// Reboot the machine below the agent: is it announced, and kept, before the agent is stopped?
    Shutdown,
    Packages(Packages),
    Power(Power),
    Stories(Stories),
    Units(Units),
}

/// Run agent and collector by the units that are shipped: does the agent see all that it sees without a sandbox?
#[derive(Debug, clap::Args)]
pub struct Units {
    /// On the emulated machine, with bonds and LACP: minutes instead of seconds
    #[arg(long)]
    pub emulated: bool,
}

/// Put the agent before real bonds, bridges, corosync and a journal, and look whether it sees what changes
#[derive(Debug, Default, clap::Args)]
pub struct Agent {
    /// Another binary than a debug build of this tree
    #[arg(long, value_name = "PATH")]
    pub agent: Option<PathBuf>,
    /// Where the snapshots of cases that were not seen go [default: target/lab]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

/// Install the packages on a whole site, let it fail, upgrade it in the middle, and purge it
#[derive(Debug, clap::Args)]
pub struct Packages {
    /// Nodes of the cluster, the collector's machine not counted
    #[arg(long, value_name = "N", default_value_t = DEFAULT_NODES, value_parser = clap::value_parser!(u8).range(3..=8))]
    pub nodes: u8,
    /// Keep the result in docs/measured/lab-packages.txt
    #[arg(long)]
    pub record: bool,
}

/// Cut the power of a machine with a collector, again and again, and look whether it kept what it promised
#[derive(Debug, clap::Args)]
pub struct Power {
    /// How often
    #[arg(long, default_value_t = 20)]
    pub cuts: u32,
    /// The same seed cuts after the same times
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Play failures on a cluster with real bonds, VLANs and corosyncs, and look whether each is told as one incident
#[derive(Debug, clap::Args)]
pub struct Stories {
    /// Other binaries than a debug build of this tree: a directory with all three
    #[arg(long, value_name = "DIR")]
    pub binaries: Option<PathBuf>,
    /// Where the incidents of stories that were told otherwise go [default: target/lab]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Keep the result in docs/measured/lab-stories.txt
    #[arg(long)]
    pub record: bool,
}
