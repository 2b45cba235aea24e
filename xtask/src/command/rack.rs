//! `cargo xtask rack`: failures on a rack of real corosyncs.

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

/// Asks what-if about failures, does them to real clusters, and compares
#[derive(Debug, clap::Args)]
pub struct Truth {
    #[arg(long, default_value_t = 300)]
    pub failures: usize,
    /// Draws the failures; random if it is not named
    #[arg(long)]
    pub seed: Option<u64>,
    /// Racks that stand at the same time; a core carries about eight nodes
    #[arg(long, default_value_t = 2)]
    pub racks: usize,
}

/// Asks the gate in random situations, then stops the node, and looks whether the others stay quorate
#[derive(Debug, clap::Args)]
pub struct Gate {
    #[arg(long, default_value_t = 60)]
    pub situations: usize,
    /// Draws the situations; random if it is not named
    #[arg(long)]
    pub seed: Option<u64>,
}

/// Plays each kind of failure on real clusters, and shows what people are told: when, how often, and in which words
#[derive(Debug, clap::Args)]
pub struct Messages {
    /// So many drawn failures in the place of one of each kind
    #[arg(long, default_value_t = 0)]
    pub drawn: usize,
    /// Draws the failures; random if it is not named
    #[arg(long)]
    pub seed: Option<u64>,
    /// Clusters of four nodes that stand at the same time
    #[arg(long, default_value_t = 4)]
    pub racks: usize,
    /// Keeps the result in docs/measured
    #[arg(long)]
    pub record: bool,
}
