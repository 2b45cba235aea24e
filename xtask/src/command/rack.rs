//! `cargo xtask rack`: injects failures into real corosync clusters.

#[derive(Debug, clap::Args)]
pub struct Rack {
    #[command(subcommand)]
    pub task: RackTask,
}

#[derive(Debug, clap::Subcommand)]
pub enum RackTask {
    Truth(Truth),
    Gate(Gate),
    Messages(Messages),
}

/// Compare what-if predictions with real failures
#[derive(Debug, clap::Args)]
pub struct Truth {
    #[arg(long, default_value_t = 300)]
    pub failures: usize,
    /// Seed for the failures [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
    /// Number of clusters to run in parallel; allow one core per eight nodes
    #[arg(long, default_value_t = 2)]
    pub racks: usize,
}

/// Request verdicts in random situations, then stop the node and check quorum
#[derive(Debug, clap::Args)]
pub struct Gate {
    #[arg(long, default_value_t = 60)]
    pub situations: usize,
    /// Seed for the situations [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
}

/// Inject each kind of failure, and show the timing, number and text of the alerts
#[derive(Debug, clap::Args)]
pub struct Messages {
    /// Inject this many random failures instead of one of each kind
    #[arg(long, default_value_t = 0)]
    pub drawn: usize,
    /// Seed for the failures [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
    /// Number of four-node clusters to run in parallel
    #[arg(long, default_value_t = 4)]
    pub racks: usize,
    /// Write the result to docs/measured
    #[arg(long)]
    pub record: bool,
}
